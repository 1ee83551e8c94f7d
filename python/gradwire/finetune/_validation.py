# SPDX-License-Identifier: MIT
"""Measures a whole model on the held-out samples, in pieces that any member with the same weights can compute.

The pieces depend only on the data, so the figures do not depend on the number of members.
"""
import contextlib
import math
from collections.abc import Callable, Collection, Sequence
from typing import Any

import numpy as np

from ..torch._lm._whole import WholeModel
from ._pieces import ANSWER_MAX, PIECES_MAX, Figure, Share
from ._report import Measured, question_for
from ._tokens import IGNORED, TokenSamples
from ._training import evaluate

BEFORE, AFTER = "before", "after"
_PIECE_TOKENS, _PIECE_SAMPLES = 384, 2  # a piece costs at least both, since each computes the common opening again
_PARTS_MAX = PIECES_MAX // 2 - 1  # of the samples; each of two moments has these and an answer
_BATCH = 64  # samples that the model arranges into rows at a time
# The rough time of a token that is only evaluated, and of one that is generated, in tokens that are trained on.
_EVALUATED_COST, _GENERATED_COST_ON_CPU, _GENERATED_COST_ON_GPU = 0.45, 16, 64


def measuring_tokens(samples: TokenSamples, device_kind: str) -> float:
    """Returns about how many tokens a device trains on in the time that measuring one moment takes it."""
    generated_cost = _GENERATED_COST_ON_CPU if device_kind == "cpu" else _GENERATED_COST_ON_GPU
    answer_len = min(ANSWER_MAX, _targets(samples, [0]))
    evaluated = float(samples.costs().sum()) + samples.mean_len  # the question is evaluated too
    return _EVALUATED_COST * evaluated + generated_cost * answer_len


def _targets(samples: TokenSamples, indices: Sequence[int]) -> int:
    return sum(int((samples[index][1] != IGNORED).sum()) for index in indices)


def _parts(samples: TokenSamples) -> list[list[int]]:
    least_cost = max(_PIECE_TOKENS, _PIECE_SAMPLES * samples.mean_len)
    count = min(max(1, int(samples.costs().sum() / least_cost)), _PARTS_MAX)
    return [part.tolist() for part in np.array_split(np.arange(len(samples)), count)]


class Validation:
    def __init__(self, whole: WholeModel, samples: TokenSamples, ends: Collection[int], share: Share) -> None:
        self._whole, self._samples, self._ends, self._share = whole, samples, ends, share
        self._parts = _parts(samples)
        self._weights = [_targets(samples, part) for part in self._parts]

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
                return Figure(evaluate(self._whole, self._samples, _BATCH, part), [])
            question, answer_len = question_for(model.config, self._samples)
            return Figure(0.0, self._whole.generate(question, answer_len, self._ends))

    def _is_plausible(self, figure: Figure) -> bool:
        return 0 <= figure.loss < math.inf and all(0 <= token < self._samples.vocabulary for token in figure.answer)

    def measure(self, step: int, moments: Sequence[str]) -> dict[str, Measured]:
        """Call it between steps, with the group's weights of `step`. It waits for no other member.

        The moment BEFORE is the model without its adapter. If all weights train, that needs step 0.
        """
        # The answers cannot be divided, so they are started first.
        pieces = [(moment, part) for part in (None, *self._parts) for moment in moments]
        figures = self._share(f"{step} {' '.join(moments)}", len(pieces),
                              lambda index, check_needed: self._figure(*pieces[index], check_needed))
        for index, figure in enumerate(figures):
            if not self._is_plausible(figure):  # one faulty member must not make the host refuse the report
                figures[index] = self._figure(*pieces[index], lambda: None)
        measured = {}
        for first, moment in enumerate(moments):
            answer, *losses = figures[first::len(moments)]
            loss = np.average([figure.loss for figure in losses], weights=self._weights)
            measured[moment] = {"loss": float(loss), "answer": answer.answer}
        return measured
