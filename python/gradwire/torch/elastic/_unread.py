# SPDX-License-Identifier: MIT
"""Micro-batches whose loss and count are still on a device. The host reads them together, so that it waits only once.

DESIGN: such a micro-batch is added to the step's sum at once, and a count that only the device has weights it there.
All that the host does with its numbers is put off until a later micro-batch, at most until the sum is complete. The
library meanwhile gets a count of 0, and then the totals. A synchronous sum has the same bits either way.
"""

import math
from collections.abc import Callable, Sequence
from typing import NamedTuple

import torch
from torch import Tensor

from .._staging import has_streams
from .._weighting import Divisor

Read = Callable[[], tuple[float | None, Divisor]]  # returns a micro-batch's loss and divisor, and may wait for them


def can_count(device: torch.device) -> bool:
    """Counts need float64, which some of Intel's GPUs lack."""
    return has_streams(device) and (device.type != "xpu" or torch.xpu.get_device_properties(device).has_fp64)


class DeviceWeight(NamedTuple):
    """A gradient's weight that the host does not know yet."""

    value: Tensor  # in float64
    is_zero: Tensor  # The gradient may then be NaN, as that of a mean over nothing, and must be left out.

    def on(self, device: torch.device, dtype: torch.dtype) -> "DeviceWeight":
        return DeviceWeight(self.value.to(device, dtype), self.is_zero.to(device))


class Leaf(NamedTuple):
    """What is needed of a micro-batch's task and gradient, besides its loss and divisor, to add it to the tally."""

    weight: float  # This and the next two are the task's.
    samples: float
    adds: int
    factor: float  # of its gradient, if it has a count
    has_gradient: bool
    is_gradient_zero: Callable[[], bool]  # It is asked only if the loss is not finite.


class Outcome(NamedTuple):
    """What the library is told about one or more micro-batches."""

    loss: float  # NaN if it is not known, and infinity if it has diverged
    counted: float


def combined(outcomes: Sequence[Outcome]) -> Outcome:
    """As the library does, this leaves out an unknown loss, and weights the others by their counts, rounded up."""
    known = [(loss, math.ceil(count)) for loss, count in outcomes if count and not math.isnan(loss)]
    mean = sum(loss * weight for loss, weight in known) / sum(weight for _, weight in known) if known else math.nan
    return Outcome(mean, sum(count for _, count in outcomes))


class EvenTimes:
    """Spreads the time of the micro-batch that waits for a whole step over the following ones.

    The library would take one long micro-batch among short ones for a pause, and the member for too fast.
    """

    def __init__(self) -> None:
        self._unstated_s = 0.0
        self._in_this_step = 0
        self._in_last_step = 1

    def stated(self, seconds: float, overhead_s: float, *, is_first: bool) -> float:
        """Takes what a micro-batch took on the host. Its overhead stays with it, since the library subtracts that."""
        if is_first:
            self._in_last_step, self._in_this_step = max(self._in_this_step, 1), 0
        self._in_this_step += 1
        self._unstated_s += seconds - overhead_s
        computed_s = self._unstated_s / self._in_last_step
        self._unstated_s -= computed_s
        return computed_s + overhead_s
