# SPDX-License-Identifier: MIT
"""Watches a few values of one parameter in every micro-batch, for what a script begins late or does only rarely.

Clipping by norm and scaling change every gradient, so any parameter shows them at once. A new one is drawn each
time, so a change of only some shows sooner or later. Values are compared, since version counters miss `.grad.data`,
and would count a clipping that only measures the norm.
"""

import random
import time
from typing import NamedTuple

import torch
from torch import Tensor
from torch.utils.hooks import RemovableHandle

from .._common._console import Warnings
from ._fingerprints import is_plain, on_host
from ._weights import Weights

_VALUES = 256  # roughly
_WEIGHTS_EVERY = 7  # micro-batches; a script that changes weights there does so regularly
# A check takes about 0.1 ms, so after this many, very short micro-batches are checked only at this interval.
_UNLIMITED_CHECKS, _INTERVAL_S = 512, 0.005
_PENDING_MAX = 64  # A device is waited for only once in so many checks.

CHANGED_GRADIENT = (
    "the gradient of {} was changed before run.step(), so for each micro-batch by itself. Unless the change is linear, "
    "as a mask is, use clip=, or make it in optimizer.register_step_pre_hook, which sees the step's gradient"
)
_CHANGED_WEIGHTS = (
    "parameter {} is changed during or between a micro-batch's backward passes, as by SAM or an optimizer in a hook. "
    "That sees only the micro-batch's gradient, so the result depends on how a step is divided"
)


class _Check(NamedTuple):
    topic: str
    warning: str
    has_failed: Tensor


def _sample(tensor: Tensor) -> Tensor:
    """Returns a view of evenly spaced values. With an unusual layout, they are from the first column."""
    values = tensor.detach() if tensor.requires_grad else tensor
    while not values.is_contiguous():
        values = values[..., 0]
    stride = values.numel() // _VALUES | 1
    return values.as_strided([values.numel() // stride], [stride]) if stride > 1 else values


class SpotChecks:
    def __init__(self, weights: Weights, warnings: Warnings) -> None:
        self._weights = weights
        self._warnings = warnings
        # Most of a table's gradient is zero, and with max_norm its forward pass changes it.
        self._tables = set(map(id, weights.tables))
        usable = [each for each in weights.parameters if is_plain(each) and each.is_leaf and each.numel()]
        self._candidates = [each for each in usable if id(each) not in self._tables] or usable
        self._generator = random.Random(0)
        self._micro_batches = 0  # that have been watched
        self._due = 0.0
        self._pending: list[_Check] = []

        # The rest describes the current micro-batch.
        self._watched: tuple[Tensor, RemovableHandle] | None = None
        self._values: Tensor | None = None  # of the parameter, at its latest accumulation
        self._gradient: Tensor | None = None

    def start_micro_batch(self) -> None:
        self._release()
        now = time.monotonic()
        if not self._candidates or (self._micro_batches >= _UNLIMITED_CHECKS and now < self._due):
            return
        self._due = now + _INTERVAL_S
        parameter = self._generator.choice(self._candidates)
        if not parameter.requires_grad:
            parameter = next((each for each in self._candidates if each.requires_grad), parameter)
        if parameter.requires_grad:
            self._watched = parameter, parameter.register_post_accumulate_grad_hook(self._on_gradient)
            if self._micro_batches % _WEIGHTS_EVERY == 0 and id(parameter) not in self._tables:
                self._values = _sample(parameter).clone()
        self._micro_batches += 1

    def _compare(self, parameter: Tensor, before: Tensor, now: Tensor, topic: str, warning: str) -> None:
        """A mask, and the replacement of values that are not finite, do not count."""
        if before.shape != now.shape or before.device != now.device or (now.is_cpu and torch.equal(before, now)):
            return
        has_failed = ((before != now) & (now != 0) & (before - before == 0)).any().view(1)
        self._pending.append(_Check(topic, warning.format(self._weights.name_of(parameter)), has_failed))

    def _on_gradient(self, parameter: Tensor) -> None:
        gradient = parameter.grad
        if self._values is not None:
            before, self._values = self._values, _sample(parameter).clone()
            # A constraint before the first pass is harmless, and an optimizer in a hook takes the gradient away.
            if self._gradient is not None or gradient is None:
                self._compare(parameter, before, self._values, "edited", _CHANGED_WEIGHTS)
        self._gradient = _sample(gradient).clone() if gradient is not None and is_plain(gradient) else None

    def end_micro_batch(self) -> None:
        if self._watched and self._gradient is not None:
            parameter = self._watched[0]
            if parameter.grad is not None and is_plain(parameter.grad):
                self._compare(parameter, self._gradient, _sample(parameter.grad), "gradient", CHANGED_GRADIENT)
        self._release()
        if len(self._pending) >= _PENDING_MAX or (self._pending and self._pending[-1].has_failed.is_cpu):
            self.finish()

    def _release(self) -> None:
        if self._watched:
            self._watched[1].remove()
        self._watched = self._values = self._gradient = None

    def finish(self) -> None:
        """Stops watching, and warns of all that has been found."""
        self._release()
        checks, self._pending = self._pending, []
        for check, has_failed in zip(checks, on_host([each.has_failed for each in checks]), strict=True):
            if has_failed:
                self._warnings.once(check.topic, check.warning)
