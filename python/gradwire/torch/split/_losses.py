# SPDX-License-Identifier: MIT
"""Weights the losses of micro-batches so that they add up to the loss of the whole batch.

DESIGN: how many targets count in a batch is known only after its last micro-batch. So each loss is divided by the
number that the batch would have if all were like the first, and the sums are corrected at the end.
"""
from collections.abc import Callable
from typing import Any

import torch
from torch import Tensor

from ...errors import InputError
from .._divisor import Divisors
from .._internals import map_tensors, tensors_in
from .._lm._loss import IGNORED

Loss = Callable[[Any, Tensor], Tensor]

_COPIES_MIN = 4  # targets that equal their inputs; fewer may do so by chance
UNSHIFTED = ("the targets equal the inputs, so the model learns to repeat its input. Shift Hugging Face's labels to "
             "the next token: pass input_ids[:, :-1] and labels[:, 1:]")
_UNREADABLE = f"some targets are {IGNORED}, and a compiled or custom function hides what the loss is divided by"


class Tally:
    """Of one step or evaluation. It stays empty except on the last stage's rank."""

    def __init__(self, samples: int, predicts: bool = False) -> None:
        self.predicts, self.prediction = predicts, -1  # the likeliest token after the last one, instead of a loss
        self.samples, self._nominal, self._count = samples, 0.0, 0.0
        self.current = 0  # samples of the micro-batch
        self._copies = self._differences = 0
        self.divisors, self.is_sum = Divisors(), False

    def add(self, targets: float, count: float) -> float:
        """Of the micro-batch's `targets`, `count` count. Returns what to divide the sum of their losses by."""
        self._count += count
        self._nominal = self._nominal or self.samples * max(targets / self.current, 1)
        return self._nominal

    @property
    def share(self) -> float:
        """What to divide the summed losses and gradients by. 0 if no target counts."""
        return 1 if self.is_sum else self._count / (self._nominal or 1)

    def begin(self, samples: int, inputs: Tensor, targets: Tensor) -> None:
        """Of a micro-batch. Looks for tokens that were not shifted; one that the text repeats proves nothing."""
        self.current = samples
        are_tokens = inputs.dim() == 2 and not inputs.is_floating_point() and not targets.is_floating_point()
        if not are_tokens or inputs.shape != targets.shape:
            return
        inputs, targets = inputs.cpu().long(), targets.cpu().long()
        is_copy = targets == inputs
        self._differences += int((~is_copy & (targets != IGNORED)).sum())
        neighbours = torch.cat([inputs[:, 1:], inputs[:, -2:][:, :1]], 1)  # the next token; for the last, the previous
        self._copies += int((is_copy & (inputs != neighbours)).sum())

    def warnings(self) -> list[str]:
        is_unshifted = self._copies >= _COPIES_MIN and not self._differences
        return [UNSHIFTED] * is_unshifted


def _traced(tensor: Tensor) -> Tensor:
    """Returns it with a node of its own in an autograd graph, also in an evaluation."""
    if not tensor.is_floating_point():
        return tensor
    return tensor.view_as(tensor) if tensor.requires_grad else tensor.clone().requires_grad_().clone()


def weighted_loss(function: Loss, outputs: Any, targets: Tensor, tally: Tally | None) -> Tensor:
    """A micro-batch's part of the batch's loss, or without a tally its own loss."""
    with torch.inference_mode(False), torch.enable_grad():
        traced = map_tensors(_traced, outputs) if tally else outputs
        nodes = {tensor.grad_fn for tensor in tensors_in(traced)}
        loss = function(traced, targets.clone() if targets.is_inference() else targets)
    if loss.dim():
        raise InputError(f"the loss has the shape {list(loss.shape)}; expected one number, the mean")
    if not tally:
        return loss
    tally.divisors.begin(tally.current, tally.samples)
    tally.divisors.add(loss, outputs=nodes)
    count, tally.is_sum, objection = tally.divisors.result()
    if count is None and not tally.is_sum:
        count = tally.current
        if not objection and not targets.is_floating_point() and (targets.cpu().long() == IGNORED).any():
            objection = _UNREADABLE
    if objection and tally.current < tally.samples:
        raise InputError(f"{objection}, so its micro-batches do not add up to the loss of the batch; return a plain "
                         "mean or sum, or set micro_batch to batch")
    if count == 0:  # The mean of nothing is NaN, and so may be its gradient.
        return sum((tensor.flatten()[:0].sum() for tensor in tensors_in(outputs)), loss.new_zeros(()))
    return loss * (1 if count is None else count / tally.add(count, count))
