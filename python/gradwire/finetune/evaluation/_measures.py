# SPDX-License-Identifier: MIT
"""A model's outcome for each record, and the figures that follow from those. All intervals are for 95%."""

import collections
import json
import math
import statistics
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

_Z = 1.96
_STUDENT_T = (12.706, 4.303, 3.182, 2.776)  # for 1 to 4 degrees of freedom
_SHORT_LEN, _LABEL_LEN = 200, 80  # characters
_LABELS_MAX, _DISTINCT_SHARE_MAX = 200, 0.9
_REASONING_END = "</think>"


def final_answer(text: str) -> str:
    """Returns the part of an answer that is compared."""
    return text.rpartition(_REASONING_END)[2].strip()


def canonical_json(text: str) -> str | None:
    """Returns None unless the text is a JSON object or array."""
    try:
        value = json.loads(text)
        return json.dumps(value, sort_keys=True, allow_nan=False) if isinstance(value, dict | list) else None
    except (ValueError, RecursionError):
        return None


class Answer(NamedTuple):
    expected: str
    generated: str
    is_cut_off: bool = False

    @property
    def is_match(self) -> bool:
        return not self.is_cut_off and final_answer(self.generated) == final_answer(self.expected)


class Loss(NamedTuple):
    """The loss of a sample, which is a conversation or a window of a text."""

    total: float
    tokens: int


class Outcome(NamedTuple):
    answer: Answer | None  # a text has none
    losses: tuple[Loss, ...] = ()  # a server gives none


class Mean(NamedTuple):
    value: float
    interval: tuple[float, float] | None  # a single sample gives none
    tokens: int


class Share(NamedTuple):
    hits: int
    total: int

    @staticmethod
    def of(flags: Iterable[bool]) -> "Share":
        listed = list(flags)
        return Share(sum(listed), len(listed))

    @property
    def interval(self) -> tuple[float, float]:
        """Wilson's score interval, which also holds for few records and near 0 or 1."""
        centre = self.hits + _Z**2 / 2
        radius = _Z * math.sqrt(self.hits * (self.total - self.hits) / self.total + _Z**2 / 4)
        divisor = self.total + _Z**2
        return max(0.0, (centre - radius) / divisor), min(1.0, (centre + radius) / divisor)


class Measured(NamedTuple):
    name: str
    outcomes: list[Outcome]
    settings: dict[str, Any] | None = None  # of the run that has trained it

    @property
    def answers(self) -> list[Answer]:
        return [outcome.answer for outcome in self.outcomes if outcome.answer]


def _student_t(freedom: int) -> float:
    """Beyond the table, it uses the series of Abramowitz and Stegun, 26.7.5."""
    if freedom <= len(_STUDENT_T):
        return _STUDENT_T[freedom - 1]
    return _Z + 2.372 / freedom + 2.823 / freedom**2 + 2.556 / freedom**3


def mean_loss(outcomes: Sequence[Outcome]) -> Mean | None:
    """The mean is over tokens. Those of one sample are not independent, so the interval is over samples."""
    losses = [loss for outcome in outcomes for loss in outcome.losses]
    tokens, count = sum(loss.tokens for loss in losses), len(losses)
    if not tokens:
        return None
    mean = sum(loss.total for loss in losses) / tokens
    if count < 2 or not math.isfinite(mean):
        return Mean(mean, None, tokens)
    residuals = [loss.total - mean * loss.tokens for loss in losses]
    radius = _student_t(count - 1) * statistics.stdev(residuals) * math.sqrt(count) / tokens
    return Mean(mean, (max(0.0, mean - radius), mean + radius), tokens)


def answer_shares(answers: Sequence[Answer]) -> dict[str, Share]:
    """Returns the measures that apply to the expected answers, by their titles."""
    texts = [(final_answer(answer.expected), final_answer(answer.generated)) for answer in answers]
    values = [(wanted, canonical_json(found)) for expected, found in texts if (wanted := canonical_json(expected))]
    shares = {}
    if values or (texts and statistics.median(len(expected) for expected, _ in texts) <= _SHORT_LEN):
        shares["exact match"] = Share.of(answer.is_match for answer in answers)
    if values:
        shares["valid JSON"] = Share.of(found is not None for _, found in values)
        shares["equal JSON"] = Share.of(found == wanted for wanted, found in values)
    return shares


def label_shares(answers: Sequence[Answer]) -> dict[str, Share]:
    """Returns the accuracy for each expected answer, if those are labels: short lines that recur."""
    matches = collections.defaultdict(list)
    for answer in answers:
        matches[final_answer(answer.expected)].append(answer.is_match)
    are_few = len(matches) <= min(_LABELS_MAX, _DISTINCT_SHARE_MAX * len(answers))
    are_short = all(len(label) <= _LABEL_LEN and "\n" not in label for label in matches)
    return {label: Share.of(flags) for label, flags in sorted(matches.items())} if are_few and are_short else {}
