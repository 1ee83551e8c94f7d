# SPDX-License-Identifier: MIT
"""Counts the held-out samples whose answers the model would generate, token for token.

That follows from the pass that gives their loss; see `torch._lm._scoring`. Only the last answer counts, unless the
host has found tool calls in earlier ones. Members have no tokenizer to tell those from text, so then all answers count.
"""

import collections
import statistics
from collections.abc import Collection

import torch

from ...torch._lm._loss import IGNORED
from ...torch._lm._scoring import last_answer
from .._pieces import ANSWER_MAX
from ..data._tokens import Pair, TokenSamples


def has_short_answers(samples: TokenSamples) -> bool:
    """A long answer is hardly ever repeated exactly, and a text has no answer."""
    all_targets = [samples[index][1] for index in range(len(samples))]
    if not (all_targets and all(IGNORED in targets for targets in all_targets)):
        return False
    return statistics.median(len(last_answer(targets)) for targets in all_targets) <= ANSWER_MAX


def all_answers(targets: torch.Tensor) -> list[int]:
    return targets[targets != IGNORED].tolist()


def is_match(likeliest: list[int], expected: list[int], ends: Collection[int]) -> bool:
    """Takes the likeliest tokens up to the answer's end. It does not matter with which token the model stops."""
    *body, last = likeliest[-len(expected) :]
    return body == expected[:-1] and (last == expected[-1] or last in ends)


def with_last_answer_only(sample: Pair) -> Pair:
    inputs, targets = sample
    is_earlier = torch.arange(len(targets)) < len(targets) - len(last_answer(targets))
    return inputs, targets.masked_fill(is_earlier, IGNORED)


def by_answer_count(samples: list[Pair]) -> list[list[Pair]]:
    """Within a group, the answers of one sample cannot be mistaken for those of two."""
    groups = collections.defaultdict(list)
    for inputs, targets in samples:
        answer_count = int((targets != IGNORED).unique_consecutive().sum())
        groups[answer_count].append((inputs, targets))
    return list(groups.values())


def count_matches(samples: list[Pair], targets: list[int], likeliest: list[int], ends: Collection[int]) -> int:
    """The samples have equally many answers. `targets` are those of one sample after the other, in any order."""
    answers = {tuple(all_answers(own_targets)) for _, own_targets in samples}
    lengths = sorted(set(map(len, answers)), reverse=True)
    start = count = 0
    while True:
        candidates = (targets[start : start + length] for length in lengths)
        expected = next((tokens for tokens in candidates if tuple(tokens) in answers), None)
        if not expected:
            return count
        count += is_match(likeliest[start : start + len(expected)], expected, ends)
        start += len(expected)
