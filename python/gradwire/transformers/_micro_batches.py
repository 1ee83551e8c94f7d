# SPDX-License-Identifier: MIT
"""Computes some pieces of a step, and gives them the weight that they have in the trainer's own loop.

DESIGN: that loop adds up the gradients of a step's M micro-batches, and tells each how many labels all of them have.
A member knows only its own pieces. So it estimates the whole step's gradient as if the rest were alike, and that
estimate enters a weighted mean, which gives the trainer's sum.

If the loss divides by the count, and the pieces have n labels, then they are given counts c that add up to M n. The
estimate is the sum of c / n times each gradient, with the weight n. That is a mean over the n labels, and a term that
is not divided by the count is in it M times, as in the trainer's sum. For any other loss, the estimate is M times the
pieces' weighted mean, with the sum of their weights.
"""
import contextlib
import itertools
from collections.abc import Callable, Iterator
from typing import Any

from ..torch.elastic._interface import Piece, optimized_by
from ._division import Division
from ._internals import count_tokens
from ._run import Run
from ._training_step import TrainingStep


def _counts_for(pieces: list[Piece], total: float) -> list[float]:
    """Divides a count by the pieces' sizes. A whole number gives whole numbers, since a loss may convert its count."""
    sizes = [0, *itertools.accumulate(piece.fraction for piece in pieces)]
    bounds = [total * size / sizes[-1] for size in sizes]
    if total.is_integer():
        bounds = list(map(round, bounds))
    return [(end - start) or 1 for start, end in itertools.pairwise(bounds)]


class MicroBatches:
    def __init__(self, trainer: Any, run: Run, division: Division, end_substep: Callable[[], None]) -> None:
        self._trainer, self._run, self._division, self._end_substep = trainer, run, division, end_substep
        self._step = TrainingStep(trainer)

    @contextlib.contextmanager
    def _scaling_gradients(self, scale: float) -> Iterator[None]:
        """training_step runs the backward pass itself, so its loss cannot be scaled."""
        with contextlib.ExitStack() as hooks:
            for parameter in optimized_by([self._run.optimizer]) if scale != 1 else ():
                if parameter.requires_grad:
                    hooks.enter_context(parameter.register_hook(lambda each: None if each is None else each * scale))
            yield

    @contextlib.contextmanager
    def _with_run_accumulation(self) -> Iterator[None]:
        """A subclass may divide its loss by this argument."""
        arguments = self._trainer.args
        own, arguments.gradient_accumulation_steps = arguments.gradient_accumulation_steps, self._division.accumulation
        try:
            yield
        finally:
            arguments.gradient_accumulation_steps = own

    def _compute(self, pieces: list[Piece], in_step: int) -> bool:
        trainer, step = self._trainer, self._step
        pieces = list(filter(self._division.weight_of, pieces)) or pieces[:1]  # a mean over no labels is NaN
        weights = list(map(self._division.weight_of, pieces))
        batches, count = step.prepare([piece.data for piece in pieces])
        labels = 0.0 if count is None else float(count)
        counts = _counts_for(pieces, in_step * labels)
        losses: list[Any] = []
        scales: list[float] = []

        def factor_and_count() -> tuple[float, float]:
            """Until the run's first backward pass has shown otherwise, a count is assumed to be used."""
            if count is not None and step.uses_count is not False:
                return counts[0] / (labels or 1), labels
            return in_step / sum(scales), sum(weights)

        for inputs, weight, own_count in zip(batches, weights, counts, strict=True):
            scale = 1.0
            if losses:
                self._end_substep()
                scale = own_count / counts[0] if step.uses_count else weight / weights[0]
            scales.append(scale)
            if len(scales) == len(batches):
                factor, total = factor_and_count()
                self._run.announce_scaled(total, factor)
            given_count = None if count is None else count * 0 + own_count  # with the trainer's type and device
            with self._scaling_gradients(scale), self._with_run_accumulation():
                loss = step.backward(inputs, given_count, in_step=in_step)
            losses.append(loss.float() * scale)
            trainer.current_flos += float(trainer.floating_point_ops(inputs))
            count_tokens(trainer, inputs)
        factor, total = factor_and_count()
        return self._run.step_scaled(sum(losses), factor, count=total)

    def compute(self, pieces: list[Piece], in_step: int) -> None:
        """Hands in the pieces of a step that has `in_step` micro-batches in the trainer's own loop."""
        if self._run.is_dry_run:
            self._trainer.optimizer.train()  # as training_step does; a schedule-free one cannot step after its eval()
            has_stepped = self._run.step()
        else:
            has_stepped = self._compute(pieces, in_step)
        if not has_stepped:
            self._end_substep()
