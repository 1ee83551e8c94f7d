# SPDX-License-Identifier: MIT
"""Puts each doubtful loss through a `Trial`, before any of its gradients is used.

DESIGN: only the loop's body can compute the loss, so it runs for the trial's batches, and then again for the
micro-batch that has raised the doubt. The script can notice that, so a loss whose graph leaves no doubt gets no trial.
"""

import contextlib
from collections.abc import Iterator
from typing import Any

import torch
from torch import nn

from ....errors import InputError
from ..._divisor import Divisor, Divisors, Weighting
from ..._trial import FEW_SAMPLES, Trial, take_gradient, trial_conditions
from .._passes import Passes
from .._replica import Replica
from .._sampler import Sampler

_TRIED_SAMPLES = 256  # so that a rare class is among them
_ATTEMPTS_MIN, _ATTEMPTS_MAX = 2, 16
_TWO_PAIRS = 4  # The standard deviation of one sample is NaN.
TRIAL_NOTE = (
    "This happened in a trial of the loss, which also gives the loop's body parts of a micro-batch, or 2 to 4 samples. "
    "To do without it, compute a mean and give run.step() its count="
)


def refusal(objection: str) -> InputError:
    return InputError(
        f"{objection}, so its micro-batches do not add up to the loss of the batch. Leave out micro_batch, or compute "
        "a mean and give run.step() its count=, by which each micro-batch is then weighted"
    )


def _attempts(trial: Trial, epoch_len: int) -> Iterator[tuple[int, list[int]]]:
    """Yields the loop's first sample of each, and its samples counted from there."""
    wanted, cut = min(epoch_len, _TRIED_SAMPLES), trial.spans[1].stop
    for attempt in range(_ATTEMPTS_MAX):
        if attempt < _ATTEMPTS_MIN or attempt * trial.samples < wanted or trial.needs_other_samples:
            yield attempt * trial.samples, list(range(trial.samples))
    # `x.sum() / max(positives, 1)` looks like a sum until a batch has two positives, so both parts get the same ones.
    for first in range(0, wanted, cut)[:_ATTEMPTS_MAX]:
        if trial.may_be_sum:
            yield first, [*range(cut), *range(trial.samples - cut)]


class Trials:
    def __init__(self, model: nn.Module, replica: Replica, sampler: Sampler, passes: Passes) -> None:
        self._model, self._replica, self._sampler, self._passes = model, replica, sampler, passes
        self._weightings: dict[frozenset[str], Weighting | None] = {}  # by the doubt
        self._due: tuple[frozenset[str], int, bool] | None = None  # a doubt, its samples, and whether it is hidden
        self._body: tuple[Trial, Divisors] | None = None
        self._conditions = contextlib.ExitStack()
        self.is_running = False  # It outlasts a loop that an exception ends.

    @property
    def is_due(self) -> bool:
        return self._due is not None

    def divisor(self, device: torch.device | None = None) -> Divisor:
        """Returns that of the present micro-batch. Given a device, it may leave the count there."""
        return self._passes.divisor(self._weightings.get(self._passes.doubt), device)

    def take_over(self, samples: int) -> bool:
        """Call it at the end of a micro-batch that is a part of its step. Returns whether a trial must come first."""
        doubt = self._passes.doubt
        if doubt and doubt not in self._weightings and (divisor := self.divisor()).may_be_tried:
            self._due = doubt, samples, divisor.is_hidden
            self._replica.take_back()
        return self.is_due

    def _batches_of(self, trial: Trial, first: int, rows: list[int], step_len: int) -> Iterator[Any]:
        for index, seed in trial.runs():
            if index == 0:  # The body may change its batch, and a different seed shows a random collate function.
                self._replica.generators.seed(seed)
                batches = self._sampler.fetch_spans(first, [rows[span] for span in trial.spans])
            if not batches:
                return
            self._replica.start_dropped_micro_batch(seed, restores_buffers=True)
            self._body = trial, Divisors()
            self._passes.watch(trial.spans[index].stop - trial.spans[index].start, step_len, self._body[1])
            self._conditions.enter_context(trial_conditions(self._model.modules()))
            yield batches[index]

    def _all_batches_of(self, trial: Trial, step_len: int) -> Iterator[Any]:
        for first, rows in _attempts(trial, self._sampler.epoch_len or _TRIED_SAMPLES):
            if trial.objection or trial.is_random:
                return
            yield from self._batches_of(trial, first, rows, step_len)

    def batches(self, step_len: int) -> Iterator[Any]:
        """Yields those of the trial that is due. Call `end_body` after each."""
        assert self._due
        (doubt, samples, is_hidden), self._due, self.is_running = self._due, None, True
        # Samples of unequal cost may not fit in memory in the same numbers.
        trial = Trial(samples if self._sampler.epoch_len else min(samples, FEW_SAMPLES), is_hidden=is_hidden)
        yield from self._all_batches_of(trial, step_len)
        if trial.samples == 2 and len(trial.terms_counts) > 1 and not trial.objection:
            # The loss may have a term for each class. The mean of those is that of the samples if there are only two.
            trial = Trial(3, is_hidden=is_hidden)
            yield from self._all_batches_of(trial, step_len)
        if trial.samples < _TWO_PAIRS and trial.needs_larger_parts and not trial.objection:
            trial = Trial(_TWO_PAIRS, is_hidden=is_hidden)
            yield from self._all_batches_of(trial, step_len)
        self.is_running = False
        if trial.objection:
            raise refusal(trial.objection)
        self._weightings[doubt] = trial.weighting
        self._passes.needs_statistics |= trial.weighting == Weighting.NORMALIZED

    def end_body(self) -> bool:
        """Returns False unless the body had a trial's batch."""
        self._passes.end_body()
        if not self._body:
            return False
        trial, reading = self._body
        trial.add(take_gradient(self._replica.weights.parameters), reading)
        self._replica.undo_micro_batch()
        self.close()
        return True

    def close(self) -> None:
        self._due = self._body = None
        self._conditions.close()
