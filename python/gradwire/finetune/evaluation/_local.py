# SPDX-License-Identifier: MIT
"""Measures a model that is loaded on this machine."""

from collections.abc import Iterator, Sequence

from ...torch._lm._generation import Generation, Request
from ...torch._lm._scoring import Score, score
from ...torch._lm._whole import WholeModel
from ..data._tokens import collate
from ._encoding import Encoder, Example, Turn
from ._measures import Loss, Outcome
from ._progress import with_progress

PASS_SAMPLES = 32  # that the model arranges into passes at a time


def _scores(whole: WholeModel, examples: Sequence[Example], name: str) -> list[list[Score]]:
    """Returns those of each example's samples."""
    samples = [sample for example in examples for sample in example.samples]

    def compute() -> Iterator[Score]:
        for first in range(0, len(samples), PASS_SAMPLES):
            yield from score(whole, collate(samples[first : first + PASS_SAMPLES]))

    scores = iter(list(with_progress(compute(), f"{name}: losses", len(samples))))
    return [[next(scores) for _ in example.samples] for example in examples]


def _answers(
    whole: WholeModel, encoder: Encoder, asked: list[tuple[Turn, Score | None]], max_tokens: int
) -> Iterator[tuple[int, list[int]]]:
    """The pass for the loss has given a last answer up to its first unexpected token, so generation begins there."""
    starts, requests = [], []
    for index, (turn, found) in enumerate(asked):
        limit = min(max_tokens, encoder.context + 1 - len(turn.prompt))
        start = found.answer_start(turn.expected, encoder.stops)[:limit] if found else []
        if start and (start[-1] in encoder.stops or len(start) == limit):
            yield index, start
        else:
            starts.append((index, start))
            requests.append(Request(turn.prompt + start, limit - len(start)))
    for number, rest in Generation(whole, requests, encoder.stops).answers():
        index, start = starts[number]
        yield index, start + rest


def measure(
    whole: WholeModel, encoder: Encoder, examples: Sequence[Example], name: str, max_tokens: int
) -> list[Outcome]:
    all_scores = _scores(whole, examples, name)
    asked = [
        (turn, None if turn.sample is None else scores[turn.sample])
        for example, scores in zip(examples, all_scores, strict=True)
        for turn in example.turns
    ]
    answers = {}
    if asked:
        answers = dict(with_progress(_answers(whole, encoder, asked, max_tokens), f"{name}: answers", len(asked)))
    in_order = (answers[number] for number in range(len(asked)))
    return [
        Outcome(
            [encoder.decode(turn, next(in_order)) for turn in example.turns],
            tuple(Loss(found.loss_sum, len(found.likeliest)) for found in all_scores[index]),
        )
        for index, example in enumerate(examples)
    ]
