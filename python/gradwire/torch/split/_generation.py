# SPDX-License-Identifier: MIT
"""Continues a text greedily. Each new token takes the whole text through the pipeline, so no stage keeps a cache."""
from collections.abc import Collection

import torch

from .._common._samples import Samples
from ._group import Group
from ._losses import IGNORED
from ._training import Training


def continuation(group: Group, training: Training, tokens: list[int], limit: int, ends: Collection[int]) -> list[int]:
    """All ranks call it, with the layers in evaluation mode."""
    group.check_same(f"tokens: {tokens}\nlimit: {limit}\nends: {sorted(ends)}")
    answer: list[int] = []
    while len(answer) < limit and not (answer and answer[-1] in ends):
        inputs = torch.tensor(tokens + answer)
        samples = Samples([(inputs, torch.full_like(inputs, IGNORED))], None, None)
        outcome, tally = training.run(samples, [range(1)], "f32", predicts=True)
        training.raise_failure(outcome, "generating")
        answer.append(max(group.gather(tally.prediction)))
    return answer
