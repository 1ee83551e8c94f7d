# SPDX-License-Identifier: MIT
"""Measures a whole model on the held-out samples, in pieces that any member with the same weights can compute.

The pieces depend only on the data, so the figures do not depend on the number of members.
"""
import contextlib
import copy
import math
from collections.abc import Callable, Collection, Sequence
from typing import Any, NamedTuple, Self

import numpy as np

from ...torch._lm._generation import generate
from ...torch._lm._scoring import last_answer, score
from ...torch._lm._whole import WholeModel
from .._pieces import ANSWER_MAX, PIECES_MAX, Figure, Share, compute_alone
from .._settings import Settings
from ..data._tokens import IGNORED, TokenSamples, collate
from ._accuracy import all_answers, has_short_answers, is_match
from ._report import Measured, question_for

BEFORE, AFTER = "before", "after"
_PIECE_TOKENS, _PIECE_SAMPLES = 384, 2  # a piece costs at least both, since each computes the common opening again
_PARTS_MAX = PIECES_MAX // 2 - 1  # of the samples; each of two moments has these and an answer
_BATCH = 64  # samples that the model arranges into rows at a time
# The rough time of a token that is only evaluated, and of one that is generated, in tokens that are trained on.
_EVALUATED_COST, _GENERATED_COST_ON_CPU, _GENERATED_COST_ON_GPU = 0.45, 16, 64
# The work of validations during training, relative to that of the steps. A single epoch hardly overfits.
_SHARE_WITH_REPEATS, _SHARE_OF_ONE_EPOCH, _SHARE_MAX = 0.03, 0.01, 0.04
_VALIDATIONS_MAX = 19  # which is one after every 5% of the steps


def measuring_tokens(samples: TokenSamples, device_kind: str) -> float:
    """Returns about how many tokens a device trains on in the time that measuring one moment takes it."""
    if not len(samples):
        return 0.0
    generated_cost = _GENERATED_COST_ON_CPU if device_kind == "cpu" else _GENERATED_COST_ON_GPU
    answer_len = min(ANSWER_MAX, _targets(samples, [0]))
    evaluated = float(samples.costs().sum()) + samples.mean_len  # the question is evaluated too
    return _EVALUATED_COST * evaluated + generated_cost * answer_len


def _targets(samples: TokenSamples, indices: Sequence[int]) -> int:
    return sum(int((samples[index][1] != IGNORED).sum()) for index in indices)


def _parts(samples: TokenSamples) -> list[list[int]]:
    least_cost = max(_PIECE_TOKENS, _PIECE_SAMPLES * samples.mean_len)
    count = max(1, min(int(samples.costs().sum() / least_cost), len(samples), _PARTS_MAX))
    return [part.tolist() for part in np.array_split(np.arange(len(samples)), count)]


class Tracking(NamedTuple):
    """The validations during training."""

    steps: list[int]
    parts: list[list[int]]  # the first of the held-out samples, or all of them


def plan_tracking(settings: Settings, training: TokenSamples, held_out: TokenSamples) -> Tracking:
    """Call it before `training` is shuffled. A run that is too short for all held-out samples tracks only some.

    Split always takes all, because its losses before and after training do not come in parts.
    """
    if not len(held_out):
        return Tracking([], [])
    run_cost = settings.samples * float(training.costs().mean())
    has_repeats = settings.samples > len(training)
    budget = run_cost * (_SHARE_WITH_REPEATS if has_repeats else _SHARE_OF_ONE_EPOCH)
    parts, sample_costs = _parts(held_out), held_out.costs()
    costs = _EVALUATED_COST * np.cumsum([sample_costs[part].sum() for part in parts])  # of the first 1, 2, ... parts
    wanted_count = 2 if has_repeats else 1
    part_count = len(parts) if settings.split else max(1, int((wanted_count * costs <= budget).sum()))
    cost = costs[part_count - 1]
    if cost > _SHARE_MAX * run_cost:
        return Tracking([], parts)
    count = min(max(1, int(budget / cost)), _VALIDATIONS_MAX, settings.steps - 1)
    return Tracking([settings.steps * number // (count + 1) for number in range(1, count + 1)], parts[:part_count])


class Validation:
    def __init__(self, whole: WholeModel, samples: TokenSamples, ends: Collection[int], share: Share,
                 tracking: Tracking, *, scores_all_answers: bool) -> None:
        self._scored = all_answers if scores_all_answers else last_answer
        self._whole, self._samples, self._ends, self._share = whole, samples, ends, share
        self._parts, self._tracked = _parts(samples), tracking.parts
        self.tracked_losses: dict[str, float] = {}  # by moment, from `measure`
        self._weights = [_targets(samples, part) for part in self._parts]

    def alone(self) -> Self:
        """Returns one that saves the time of contacting the host."""
        unshared = copy.copy(self)
        unshared._share = compute_alone
        return unshared

    def _score(self, part: list[int]) -> Figure:
        loss_sum, matches = 0.0, 0
        for first in range(0, len(part), _BATCH):
            samples = [self._samples[index] for index in part[first:first + _BATCH]]
            for (_, targets), found in zip(samples, score(self._whole, collate(samples)), strict=True):
                loss_sum += found.loss_sum
                matches += is_match(found.likeliest, self._scored(targets), self._ends)
        return Figure(loss_sum / _targets(self._samples, part), [], matches)

    def _figure(self, moment: str, part: list[int] | None, check_needed: Callable[[], None]) -> Figure:
        """Generates the answer if `part` is None."""
        model = self._whole.model
        module: Any = model.module
        with contextlib.ExitStack() as cleanup:
            cleanup.callback(module.train, module.training)
            module.eval()
            if moment == BEFORE and model.lora is not None:
                cleanup.enter_context(module.disable_adapter())
            for block in model.blocks or [model.base]:
                cleanup.enter_context(block.register_forward_pre_hook(lambda *_: check_needed(), prepend=True))
            if part is not None:
                return self._score(part)
            question, answer_len = question_for(model.config, self._samples)
            return Figure(0.0, generate(self._whole, question, answer_len, self._ends))

    def _is_plausible(self, figure: Figure, part: list[int] | None) -> bool:
        has_known_tokens = all(0 <= token < self._samples.vocabulary for token in figure.answer)
        return 0 <= figure.loss < math.inf and has_known_tokens and 0 <= figure.matches <= len(part or ())

    def _figures(self, name: str, pieces: Sequence[tuple[str, list[int] | None]],
                 check_signals: Callable[[], None] = lambda: None) -> list[Figure]:
        def compute(index: int, check_needed: Callable[[], None]) -> Figure:
            check_signals()
            return self._figure(*pieces[index], check_needed)

        # One faulty member must not make the host refuse the report.
        return [figure if self._is_plausible(figure, pieces[index][1]) else compute(index, lambda: None)
                for index, figure in enumerate(self._share(name, len(pieces), compute))]

    def _mean(self, figures: Sequence[Figure]) -> float:
        """The figures are those of the first parts."""
        return float(np.average([figure.loss for figure in figures], weights=self._weights[:len(figures)]))

    def measure(self, step: int, moments: Sequence[str]) -> dict[str, Measured]:
        """Call it between steps, with the group's weights of `step`. It waits for no other member.

        The moment BEFORE is the model as it is at step 0, and at a later step the model without its adapter.
        """
        if not len(self._samples):
            return {}
        # The answers cannot be divided, so they are started first.
        pieces = [(moment if step else AFTER, part) for part in (None, *self._parts) for moment in moments]
        figures = self._figures(f"{step} {' '.join(moments)}", pieces)
        measured: dict[str, Measured] = {}
        for first, moment in enumerate(moments):
            answer, *losses = figures[first::len(moments)]
            measured[moment] = {"loss": self._mean(losses), "answer": answer.answer}
            if has_short_answers(self._samples):
                measured[moment] |= {"matches": sum(figure.matches for figure in losses), "samples": len(self._samples)}
            self.tracked_losses[moment] = self._mean(losses[:len(self._tracked)])
        return measured

    def measure_tracked(self, step: int, check_signals: Callable[[], None]) -> float:
        """Is like `measure`, but returns only the loss of the tracked samples."""
        return self._mean(self._figures(f"{step} tracked", [(AFTER, part) for part in self._tracked], check_signals))

    def agree(self, step: int, has_time: bool) -> bool:
        """Returns the opinion of the first member that has reached this step."""
        return bool(self._share(f"{step} has time", 1, lambda *_: Figure(float(has_time), []))[0].loss)
