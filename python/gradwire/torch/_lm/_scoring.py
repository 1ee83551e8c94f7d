# SPDX-License-Identifier: MIT
"""Each sample's loss, and the model's likeliest token at each target.

Up to the first that differs from its target, the likeliest tokens are the greedy answer. So the pass that gives the
loss also shows whether generation would give the expected answer.
"""

from collections.abc import Collection
from typing import NamedTuple

import torch
from torch import Tensor

from ._files import vocabulary
from ._loss import IGNORED, piece_len
from ._rows import Pair
from ._whole import WholeModel


class Score(NamedTuple):
    loss_sum: float
    likeliest: list[int]  # for each target

    def answer_start(self, expected: list[int], ends: Collection[int]) -> list[int]:
        """Returns the greedy answer as far as it is known. `expected` is the sample's `last_answer`."""
        answer = []
        for token, target in zip(self.likeliest[-len(expected) :], expected, strict=True):
            answer.append(token)
            if token != target or token in ends:
                break
        return answer


def last_answer(targets: Tensor) -> list[int]:
    """Returns the consecutive targets with which a sample ends."""
    tokens = targets.tolist()
    length = [*reversed(tokens), IGNORED].index(IGNORED)
    return tokens[len(tokens) - length :]


def _by_target(whole: WholeModel, batch: Pair) -> tuple[Tensor, Tensor]:
    """Returns the loss and the likeliest token of each target, in the order of the batch."""
    inputs, targets = batch
    is_target = targets != IGNORED
    labels = targets[is_target]
    # Passes reorder the samples. So each target is replaced by its number, which shows where it went.
    numbered = targets.masked_scatter(is_target, torch.arange(len(labels)))
    losses, likeliest = torch.zeros(len(labels)), torch.zeros_like(labels)
    count = piece_len(vocabulary(whole.model.config))
    for part in whole.passes((inputs, numbered)):
        hidden, all_numbers = whole.hidden_at_targets(part)
        for piece, numbers in zip(hidden.split(count), all_numbers.cpu().split(count), strict=True):
            logits = whole.forward.head(piece)
            columns = labels[numbers, None].to(logits.device)
            losses[numbers] = -logits.log_softmax(1).gather(1, columns)[:, 0].cpu()
            likeliest[numbers] = logits.argmax(1).cpu()
    return losses, likeliest


@torch.no_grad()
def score(whole: WholeModel, batch: Pair) -> list[Score]:
    """Every sample must have a target."""
    while True:
        losses, likeliest = whole.attempt(lambda: _by_target(whole, batch))
        if losses.isfinite().all() or not whole.arithmetic.back_off(is_loss_finite=False):
            break
    counts = (batch[1] != IGNORED).sum(1).tolist()
    samples = zip(losses.split(counts), likeliest.split(counts), strict=True)
    return [Score(float(own_losses.sum()), tokens.tolist()) for own_losses, tokens in samples]
