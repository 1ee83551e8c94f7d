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

from .._fingerprints import is_plain, on_host
from .._weights import Weights

_VALUES = 256  # roughly
_WEIGHTS_EVERY = 7  # micro-batches; a script that changes weights there does so regularly
# A check takes about 0.1 ms, so after this many, very short micro-batches are checked only at this interval.
_UNLIMITED_CHECKS, _INTERVAL_S = 512, 0.005
_PENDING_MAX = 64  # A device is waited for only once in so many checks.

_ROUNDING = 8  # times the precision of a gradient's type
_RANKED_MIN = 16  # So many values on either side of a threshold are no chance.

CHANGED_GRADIENT = (
    "the gradient of {} was clipped, rescaled or changed before run.step(), so for each micro-batch by itself. Remove "
    "that line: clip= limits the norm of the step's gradient, scaler= unscales it, and "
    "optimizer.register_step_pre_hook can do anything else to it"
)
_CHANGED_WEIGHTS = (
    "parameter {} is changed during or between a micro-batch's backward passes, as by SAM or an optimizer in a hook. "
    "That sees only the micro-batch's gradient, so the result would depend on how a step is divided; leave out "
    "micro_batch"
)


class _Check(NamedTuple):
    problem: str
    has_failed: Tensor


def is_inexact(before: Tensor, now: Tensor, weights: Tensor | None) -> Tensor:
    """Returns whether a change of some values of each micro-batch's gradient differs from that change of their mean.

    A mask is exact, unless it follows the values' sizes. So is adding a multiple of the `weights` or of their signs.
    Values that were not finite may be replaced. This does not wait for a device.
    """
    precision = max(torch.finfo(before.dtype).eps, torch.finfo(torch.float32).eps)
    before, now = (each.real.flatten().float() for each in (before, now))
    is_finite = before - before == 0
    is_masked, is_kept = is_finite & (now == 0) & (before != 0), is_finite & (now != 0)
    sizes = before.abs()
    is_ranked = (sizes.where(is_masked, 0).max() <= sizes.where(is_kept, torch.inf).min()) & (
        is_masked.sum().minimum(is_kept.sum()) >= _RANKED_MIN
    )
    change = (now - before).where(is_kept, 0)
    has_changed = (change != 0).any()
    if weights is not None:
        weights = weights.real.flatten().float().where(is_kept, 0)
        noise = _ROUNDING * precision * (sizes.where(is_kept, 0).max() + change.abs().max())
        for decay in weights, weights.sign():
            rate = (change * decay).sum() / decay.square().sum().clamp_min(1e-30)
            has_changed = has_changed & ((change - rate * decay).abs().max() > noise)
    return (has_changed | is_ranked).view(1)


def _sample(tensor: Tensor) -> Tensor:
    """Returns a view of evenly spaced values. With an unusual layout, they are from the first column."""
    values = tensor.detach() if tensor.requires_grad else tensor
    while not values.is_contiguous():
        values = values[..., 0]
    stride = values.numel() // _VALUES | 1
    return values.as_strided([values.numel() // stride], [stride]) if stride > 1 else values


class SpotChecks:
    def __init__(self, weights: Weights) -> None:
        self._weights = weights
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

    def _compare(self, parameter: Tensor, before: Tensor, now: Tensor, problem: str, *, may_decay: bool) -> None:
        if before.shape != now.shape or before.device != now.device or (now.is_cpu and torch.equal(before, now)):
            return
        weights = _sample(parameter)
        has_failed = is_inexact(before, now, weights if may_decay and weights.shape == now.shape else None)
        self._pending.append(_Check(problem.format(self._weights.name_of(parameter)), has_failed))

    def _on_gradient(self, parameter: Tensor) -> None:
        gradient = parameter.grad
        if self._values is not None:
            before, self._values = self._values, _sample(parameter).clone()
            # A constraint before the first pass is harmless, and an optimizer in a hook takes the gradient away.
            if self._gradient is not None or gradient is None:
                self._compare(parameter, before, self._values, _CHANGED_WEIGHTS, may_decay=False)
        self._gradient = _sample(gradient).clone() if gradient is not None and is_plain(gradient) else None

    def end_micro_batch(self, *, may_decay: bool) -> str | None:
        """Returns a problem of this micro-batch, or on a device of an earlier one."""
        if self._watched and self._gradient is not None:
            parameter = self._watched[0]
            if parameter.grad is not None and is_plain(parameter.grad):
                self._compare(parameter, self._gradient, _sample(parameter.grad), CHANGED_GRADIENT, may_decay=may_decay)
        self._release()
        if len(self._pending) >= _PENDING_MAX or (self._pending and self._pending[-1].has_failed.is_cpu):
            return self.finish()
        return None

    def _release(self) -> None:
        if self._watched:
            self._watched[1].remove()
        self._watched = self._values = self._gradient = None

    def finish(self) -> str | None:
        """Stops watching, and returns the first problem that has been found."""
        self._release()
        checks, self._pending = self._pending, []
        verdicts = on_host([each.has_failed for each in checks])
        return next((check.problem for check, has_failed in zip(checks, verdicts, strict=True) if has_failed), None)
