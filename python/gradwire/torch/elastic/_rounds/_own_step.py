# SPDX-License-Identifier: MIT
"""Keeps the meaning of the user's clip and rate in a local step, which has only a part of the batch.

DESIGN: a member's latest steps that add up to one batch stand in for that batch. Clipping each step by its own norm
would give a step with a rare, heavy sample no more weight than any other. So the norm of the stand-in decides.

SGD's steps also grow with the noise of a smaller batch. The *reach* of a gradient is the fall of its own loss that the
slope predicts once momentum has applied all of it, as a multiple of that loss. On a parabola, a reach of 2 arrives at
the minimum, and one of over 4 diverges. A step near that can be shortened, at most to the rate in proportion to its
samples, which is as noisy as the user's. A script may report a smaller loss than it differentiates, which overstates
the reach. So shortening only protects the few steps that mode auto needs to end its rounds.
"""

import math
from collections.abc import Iterable

import torch
from torch import Tensor

from ..._internals import multiply_all
from ..._update import Update
from ._optimizer_kind import OptimizerKind, most_sensitive_kind
from .._weights import optimized_by

_REACH_MAX = 3
_MOMENTUM_MAX = 0.999


def gradient_norm(parameters: Iterable[Tensor]) -> Tensor:
    gradients = (each.grad for each in parameters if each.grad is not None)
    return torch.nn.utils.get_total_norm([each.coalesce().values() if each.is_sparse else each for each in gradients])


class OwnStep:
    """This member's micro-batches of the coming step."""

    def __init__(self, update: Update) -> None:
        self._update = update
        self._sgd = [each for each in update.optimizers if most_sensitive_kind([each]) == OptimizerKind.SGD]
        self._is_adaptive = not self._sgd and most_sensitive_kind(update.optimizers) == OptimizerKind.ADAPTIVE
        self._norms: list[Tensor] = []  # of the latest local steps, as is the next
        self._falls_and_losses: list[tuple[float, float]] = []
        self.has_overshot = False
        self.shortenings_left = 0
        self.begin(is_local=False)

    def begin(self, *, is_local: bool) -> None:
        self.is_local = is_local
        self.part = 0.0  # of the batch
        self.count = 0.0  # what the losses are means over
        self._loss_sum = 0.0

    def add(self, part: float, loss: float | None, count: float) -> None:
        self.part += part
        if count:
            self.count += count
            self._loss_sum += count * (math.nan if loss is None else loss)

    @property
    def loss(self) -> float:
        """This is NaN if the script does not give it."""
        return self._loss_sum / self.count if self.count else math.nan

    def predicted_fall(self) -> float:
        """Returns that of the loss, through the present gradients of SGD's parameters."""
        fall = 0.0
        for group in (group for optimizer in self._sgd for group in optimizer.param_groups):
            uses = (1 - group.get("dampening", 0)) / (1 - min(group.get("momentum", 0), _MOMENTUM_MAX))
            norm = float(gradient_norm(group["params"]))
            fall += float(group["lr"]) * uses * norm * norm
        return fall

    def _clip(self, parameters: list[Tensor], limit: float, steps: int) -> Tensor:
        """Returns the factor, without waiting for a device."""
        self._update.norm = norm = gradient_norm(parameters)
        if not any(each.grad is not None for each in parameters):
            return torch.ones(())
        self._norms = [*self._norms, norm.float().nan_to_num(0, 0)][-steps:]
        norms = [*self._norms[:-1], norm.float()]  # A norm that overflows counts only for its own step.
        batch_norm = torch.stack([each.to(norm.device) for each in norms]).square().mean().sqrt()
        # Noise averages out in a batch. Other optimizers keep the larger norm, since it bounds their steps.
        if self._is_adaptive:
            batch_norm /= math.sqrt(len(self._norms))
        if not (batch_norm.is_cpu and batch_norm <= limit):
            torch.nn.utils.clip_grads_with_norm_(parameters, limit, batch_norm)
        return (limit / batch_norm).clamp(max=1)

    def _shorten(self, fall: float, steps: int) -> None:
        if not math.isfinite(fall):  # A loss scale has overflowed, or the run has diverged.
            return
        self._falls_and_losses = [*self._falls_and_losses, (fall, self.loss)][-steps:]
        falls, losses = map(sum, zip(*self._falls_and_losses, strict=True))
        if falls <= _REACH_MAX * losses:
            return
        self.has_overshot = True
        if self.shortenings_left:
            self.shortenings_left -= 1
            gradients = [each.grad for each in optimized_by(self._sgd) if each.grad is not None]
            multiply_all(gradients, max(_REACH_MAX * losses / falls, self.part))

    def limit(self, parameters: list[Tensor]) -> None:
        """Takes the place of `Update.clip_gradient`."""
        update = self._update
        steps = round(1 / self.part) if self.is_local and self.part else 1  # that make a batch
        if steps <= 1:
            self._norms, self._falls_and_losses = [], []
            update.clip_gradient(parameters)
            return
        is_watched = self.shortenings_left or not self.has_overshot
        fall = self.predicted_fall() if is_watched and self.loss > 0 else 0
        clipped = [] if update.clip is None else list(filter(update.is_clipped, parameters))
        factor = 1 if update.clip is None else self._clip(clipped, update.clip, steps)
        if fall:
            self._shorten(fall * float(factor), steps)
