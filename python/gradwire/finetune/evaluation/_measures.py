# SPDX-License-Identifier: MIT
"""A model's outcome for each record, and the figures that follow from those. All intervals are for 95%."""

import collections
import json
import math
import statistics
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

from ..data._reply import Reply, canonical
from ..data._values import Message

EXACT_MATCH = "exact match"
_Z = 1.96
_STUDENT_T = (12.706, 4.303, 3.182, 2.776)  # for 1 to 4 degrees of freedom
_SHORT_LEN, _LABEL_LEN = 200, 80  # characters
_LABELS_MAX, _DISTINCT_SHARE_MAX = 200, 0.9


def canonical_json(text: str) -> str | None:
    """Returns None unless the text is a JSON object or array."""
    try:
        value = json.loads(text)
        json.dumps(value, allow_nan=False)  # refuses NaN and Infinity
        return canonical(value) if isinstance(value, dict | list) else None
    except (ValueError, RecursionError):
        return None


class Answer(NamedTuple):
    expected: Reply
    generated: Reply
    is_cut_off: bool = False
    prompt: Sequence[Message] = ()
    remarks: Sequence[str] = ()  # The table counts the answers with each.
    texts: tuple[str, str] | None = None  # both answers with the markup that their source has left in them
    may_be_reasoning: bool = False  # It is cut off, and its prompt may have opened a reasoning.

    @property
    def is_match(self) -> bool:
        if self.expected.is_only_reasoning:
            return not self.is_cut_off and canonical(self.generated) == canonical(self.expected)
        return not self.is_cut_off and self.generated.is_same_answer(self.expected)

    @property
    def is_unanswered(self) -> bool:
        return self.generated.is_only_reasoning and not self.expected.is_only_reasoning

    @property
    def has_unreadable_call(self) -> bool:
        return not self.generated.calls and any(call.name in self.generated.content for call in self.expected.calls)

    def count_right_calls(self, *, with_arguments: bool) -> int:
        """Each generated call can stand for one expected call. A client would run none of a cut-off answer."""
        wanted, found = (
            collections.Counter(canonical(call if with_arguments else call.name) for call in reply.calls)
            for reply in (self.expected, self.generated)
        )
        return 0 if self.is_cut_off else (wanted & found).total()


class Loss(NamedTuple):
    """The loss of a sample, which is a conversation or a window of a text."""

    total: float
    tokens: int


class Outcome(NamedTuple):
    answers: Sequence[Answer]  # to the record's questions; a text has none
    losses: tuple[Loss, ...] = ()  # a server gives none

    @property
    def is_match(self) -> bool:
        return all(answer.is_match for answer in self.answers)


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
        return [answer for outcome in self.outcomes for answer in outcome.answers]

    @property
    def why_unscored(self) -> str:
        """Is empty unless the model may never have got past its reasoning."""
        answers = self.answers
        if not (answers and all(answer.is_unanswered or answer.may_be_reasoning for answer in answers)):
            return ""
        return "only reasoning" if all(answer.is_unanswered for answer in answers) else "cut off"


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


def answer_shares(outcomes: Sequence[Outcome]) -> dict[str, Share]:
    """Returns the measures that apply to the expected answers, by their titles."""
    answers = [answer for outcome in outcomes for answer in outcome.answers]
    texts = [(answer.expected.final, answer.generated.final) for answer in answers if not answer.expected.calls]
    values = [(wanted, canonical_json(found)) for expected, found in texts if (wanted := canonical_json(expected))]
    are_long = bool(texts) and statistics.median(len(expected) for expected, _ in texts) > _SHORT_LEN
    shares = {}
    if values or (answers and not are_long):
        shares[EXACT_MATCH] = Share.of(outcome.is_match for outcome in outcomes if outcome.answers)
    if call_count := sum(len(answer.expected.calls) for answer in answers):
        for title, with_arguments in (("right tool", False), ("right call", True)):
            hits = sum(answer.count_right_calls(with_arguments=with_arguments) for answer in answers)
            shares[title] = Share(hits, call_count)
    if values:
        shares["valid JSON"] = Share.of(found is not None for _, found in values)
        shares["equal JSON"] = Share.of(found == wanted for wanted, found in values)
    return shares


def label_shares(outcomes: Sequence[Outcome]) -> dict[str, Share]:
    """Returns the exact matches for each expected last answer, if those are labels: short lines that recur."""
    labelled = [outcome for outcome in outcomes if outcome.answers and not outcome.answers[-1].expected.calls]
    matches = collections.defaultdict(list)
    for outcome in labelled:
        matches[outcome.answers[-1].expected.final].append(outcome.is_match)
    are_few = len(matches) <= min(_LABELS_MAX, _DISTINCT_SHARE_MAX * len(labelled))
    are_short = all(len(label) <= _LABEL_LEN and "\n" not in label for label in matches)
    return {label: Share.of(flags) for label, flags in sorted(matches.items())} if are_few and are_short else {}
