# SPDX-License-Identifier: MIT
"""Arranges the samples of a batch into forward passes.

A *row* holds several samples one after the other, without padding. A sample leaves out the *opening* that it has in
common with the sample before it, and its positions continue from there. So the positions alone describe a row:
0 1 2 3 2 3 4 0 1 are three samples, of which the second shares two tokens with the first.
"""
import math
import os
from collections.abc import Iterator
from typing import NamedTuple

import torch
from torch import Tensor

from ._loss import IGNORED

ROW_TOKENS_MAX = 16384  # a mask grows with the square of that
_PASS_TOKENS = 64  # take about as long as starting a further pass does
_SCORES_PER_WIDTH = 4  # a token in the layers costs about as much as this many masked scores, times the model's width

Pair = tuple[Tensor, Tensor]  # (samples, tokens) of inputs and of targets on the host, padded on the right


class Pass(NamedTuple):
    """Holds either one row, or samples that are padded on the right."""

    inputs: Tensor
    targets: Tensor
    positions: Tensor | None = None  # (1, tokens), for a row of several samples
    samples: int = 1


class _Sample(NamedTuple):
    inputs: list[int]
    targets: list[int]
    shared: int = 0  # the tokens that it leaves out of its row


def _lengths(targets: Tensor) -> list[int]:
    """Nothing after a sample's last target is computed."""
    numbers = torch.arange(1, targets.shape[1] + 1)
    return ((targets != IGNORED) * numbers).amax(1).clamp(min=1).tolist()


def _row(samples: list[_Sample]) -> Pass:
    inputs = torch.tensor([[token for sample in samples for token in sample.inputs[sample.shared:]]])
    targets = torch.tensor([[token for sample in samples for token in sample.targets[sample.shared:]]])
    if len(samples) == 1:
        return Pass(inputs, targets)
    positions = torch.cat([torch.arange(sample.shared, len(sample.inputs)) for sample in samples])
    return Pass(inputs, targets, positions[None], len(samples))


def costly_positions(tokens: int, longest: int, width: int) -> Tensor | None:
    """Returns the positions of a row that needs much memory for its length, or None if no row has that length."""
    if not 1 < longest <= tokens <= ROW_TOKENS_MAX:
        return None
    shortest_shared = longest**2 // (longest + width * _SCORES_PER_WIDTH)  # by the rule of `_shared_len`
    opening = max(longest // 4, shortest_shared)
    later_samples = torch.arange(opening, longest).repeat(math.ceil(tokens / (longest - opening)))
    return torch.cat([torch.arange(opening + 1), later_samples])[None, :tokens]


class Arrangement(NamedTuple):
    row_tokens: int  # the most with which a row is exact for the model. If 0, samples are grouped by length
    width: int  # of the model's hidden state
    tokens_max: int  # of a pass, with padding. A longer sample goes alone
    samples_max: float = math.inf
    sample_cost: int = 0  # the tokens that each further sample of a row counts for, besides its own

    def _shared_len(self, previous: _Sample, sample: _Sample) -> int:
        """An opening has no targets. Sharing needs a mask, which excludes flash attention, so it must save enough."""
        context_len = next((index for index, target in enumerate(sample.targets) if target != IGNORED), 0)
        shared = len(os.path.commonprefix([previous.inputs, sample.inputs[:context_len]]))
        masked_scores = (len(sample.inputs) - shared) * len(sample.inputs)
        return shared if shared * self.width * _SCORES_PER_WIDTH >= masked_scores else 0

    def _rows(self, batch: Pair) -> Iterator[Pass]:
        unpadded = [_Sample(inputs[:length].tolist(), targets[:length].tolist())
                    for inputs, targets, length in zip(*batch, _lengths(batch[1]), strict=True)]
        first, *others = sorted(unpadded)  # so that equal openings meet
        row, tokens = [first], len(first.inputs)
        for sample in others:
            shared = self._shared_len(row[-1], sample)
            tokens += len(sample.inputs) - shared + self.sample_cost
            if tokens <= min(self.tokens_max, self.row_tokens) and len(row) < self.samples_max:
                row.append(sample._replace(shared=shared))
            else:
                yield _row(row)
                row, tokens = [sample], len(sample.inputs)
        yield _row(row)

    def _groups(self, batch: Pair) -> Iterator[Pass]:
        inputs, targets = batch
        lengths = _lengths(targets)
        waiting = sorted(range(len(lengths)), key=lambda index: -lengths[index])
        while waiting:
            longest = lengths[waiting[0]]
            fitting = waiting[:int(max(1, min(self.samples_max, self.tokens_max // longest)))]
            chosen = sorted(index for index in fitting if longest - lengths[index] <= _PASS_TOKENS)
            waiting = waiting[len(chosen):]
            yield Pass(inputs[chosen, :longest], targets[chosen, :longest], samples=len(chosen))

    def passes(self, batch: Pair) -> list[Pass]:
        return list(self._rows(batch) if self.row_tokens else self._groups(batch))

    def pipeline_passes(self, batch: Pair, stages: int) -> list[Pass]:
        """Shorter passes fill a pipeline sooner, but repeat the opening more often."""
        def duration(passes: list[Pass]) -> int:
            sizes = [each.inputs.numel() + _PASS_TOKENS for each in passes]
            return sum(sizes) + (stages - 1) * max(sizes)

        limits = [self.tokens_max * eighths // 8 for eighths in (8, 6, 4, 2, 1)]
        return min((self._replace(tokens_max=limit).passes(batch) for limit in limits), key=duration)
