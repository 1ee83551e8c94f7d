# SPDX-License-Identifier: MIT
"""Shows the loss of each backward pass of a micro-batch to `Divisors`.

A script need not give its loss to `run.step`, and by then autograd has freed what the loss was divided by. PyTorch has
no hook for the start of a backward pass, so `torch.autograd.backward`, which `Tensor.backward` calls, is wrapped.

A loss on a device also begins its download there. Reading it then waits only for the forward pass, and the device has
the backward pass to work on while the optimizer's kernels and the next micro-batch are queued.
"""

import contextlib
import threading
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

import torch
from torch import Tensor, nn

from .._divisor import Divisor, Divisors, Weighting
from .._internals import never_compiled, uses_compiler, version_of
from .._scalars import Scalar, is_number_on_device
from ._checks._batch_statistics import BatchStatistics
from ._checks._graphs import refuse_capture


def find_weighted_loss(model: nn.Module) -> str | None:
    """Returns the name of a loss module with class weights. A trial may miss them if its samples have one class."""
    for name, module in model.named_modules():
        if isinstance(module, nn.CrossEntropyLoss | nn.NLLLoss) and module.weight is not None:
            return name
    return None


class _EarlyLoss(NamedTuple):
    loss: Tensor
    version: int
    value: Scalar

    def is_value_of(self, other: Tensor) -> bool:
        has_same_memory = (other.device, other.data_ptr()) == (self.loss.device, self.loss.data_ptr())
        is_unchanged = version_of(self.loss) == self.version
        return has_same_memory and is_unchanged and (other.dtype, other.numel()) == (self.loss.dtype, 1)


@never_compiled
class Passes:
    def __init__(self, *, has_loss_scale: bool) -> None:
        self._has_loss_scale = has_loss_scale
        self._original = torch.autograd.backward
        self._parameters: Sequence[Tensor] = ()
        self._had_gradient = False  # after the latest pass that was read
        self._thread: int | None = None  # whose passes are read
        self.downloads_loss = False  # until `stop`
        self._is_loss_read = True  # The script gave the latest micro-batch a loss on a device.
        self._early: _EarlyLoss | None = None  # of the latest pass
        self._statistics: BatchStatistics | None = None  # while it follows the script's operations
        self.needs_statistics = False  # for the count of each micro-batch
        self.begin_loop(has_costs=False)

    @contextlib.contextmanager
    def installed(self, parameters: Sequence[Tensor]) -> Iterator[None]:
        self._original, self._parameters = torch.autograd.backward, parameters
        torch.autograd.backward = self._backward
        try:
            yield
        finally:
            torch.autograd.backward = self._original
            self.end_body()

    def _has_gradient(self) -> bool:
        return any(parameter.grad is not None for parameter in self._parameters)

    def _forget_passes(self) -> None:
        self._reading.forget_passes()
        if self._statistics:
            self._statistics.discard_read_sums()

    def _read(self, losses: Sequence[Tensor]) -> None:
        if self._reading.passes and self._had_gradient and not self._has_gradient():
            self._forget_passes()  # The script has discarded those, as before it repeats a micro-batch.
        if self._statistics:
            self._reading.uses_statistics |= self._statistics.are_used
            self._reading.normalized_sums = self._statistics.normalized_sums()
        for loss in losses:
            self._reading.add(loss, has_loss_scale=self._has_loss_scale)

    def _backward(self, tensors: Any, *arguments: Any, **options: Any) -> None:
        roots = tensors if isinstance(tensors, list | tuple) else [tensors]
        losses = [root for root in roots if isinstance(root, Tensor)]
        refuse_capture(losses)
        is_watched = self._thread == threading.get_ident()
        if is_watched:
            self._read(losses)
        if self.downloads_loss and self._is_loss_read and is_number_on_device(tensors):
            loss = tensors.detach()
            self._early = _EarlyLoss(loss, version_of(loss), Scalar(loss))  # after its divisors, to wait only for it
        if not is_watched:
            self._original(tensors, *arguments, **options)
            return
        thread, self._thread = self._thread, None  # Reentrant checkpointing runs further passes within this one.
        try:
            self._original(tensors, *arguments, **options)
            self._had_gradient = self._has_gradient()
        except Exception:
            self._forget_passes()  # The gradients are incomplete, so the script must discard them.
            raise
        finally:
            self._thread = thread

    def begin_loop(self, *, has_costs: bool) -> None:
        self._of_loop = self._reading = Divisors()
        self._has_costs, self._is_first = has_costs, True

    def watch(self, samples: int, batch: int, reading: Divisors | None = None) -> None:
        """A trial brings its own `reading`, so that the loop's does not learn from it."""
        self.end_body()
        self._reading = reading or self._of_loop
        self._reading.begin(samples, batch)
        self._thread = threading.get_ident()
        # Compiled code would be compiled once with and once without that mode. A trial compiles nothing.
        if reading or self.needs_statistics or (self._is_first and not uses_compiler()):
            self._statistics = BatchStatistics(samples)

    def end_body(self) -> None:
        """Call it before any work on the script's gradients. The reading stays."""
        if self._statistics:
            self._statistics.stop()
            self._statistics = None
            self._is_first &= not self.has_read

    def stop(self) -> None:
        self.end_body()
        self._thread = self._early = None
        self.downloads_loss = False

    def download(self, loss: Any) -> Scalar | None:
        """Returns None unless the loss is on a device. Its download has begun if a backward pass started from it."""
        early, self._is_loss_read = self._early, is_number_on_device(loss)
        if not self._is_loss_read:
            return None
        return early.value if early and early.is_value_of(loss) else Scalar(loss)

    @property
    def has_read(self) -> bool:
        return self._thread is not None and self._reading.passes > 0

    @property
    def doubt(self) -> frozenset[str]:
        """Identifies the micro-batch's loss if only a trial can tell its weighting, and is empty otherwise."""
        return self._reading.doubt if self.has_read else frozenset()

    def divisor(self, weighting: Weighting | None, device: torch.device | None) -> Divisor:
        """Without a device to leave the count on, it waits for the forward pass. The backward pass is queued."""
        if self._thread is None:
            return Divisor()
        return self._reading.result(weighting, passes_are_parts=self._has_costs, device=device)
