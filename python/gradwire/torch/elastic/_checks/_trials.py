# SPDX-License-Identifier: MIT
"""Puts each form of a loop's loss through a `Trial` before any of its gradients is used, and keeps the verdicts.

DESIGN: only the loop's body can compute the loss, and only its call of `run.step` shows whether it has a count. So the
first micro-batch without one is dropped, the body runs for the trial's batches, and then that micro-batch is repeated.
"""

from collections.abc import Generator, Iterator
from typing import Any

import torch
from torch import nn

from ...._elastic._randomness import micro_batch_seed
from ...._elastic._trial import ANNOUNCEMENT, NOT_SHOWN, SAMPLES, Trial, part_sizes
from ...._terminal import log
from ..._divisor import Reading
from ..._trial import LOSS_SCALE, NORMALIZED_SAMPLES_MIN, Conditions, take_gradient
from ..._weighting import Divisor, Weighting, find_weighting
from .._migration import check_averaging
from .._passes import Passes
from .._sampler import Sampler
from .._session import Session

_TRIED_MICRO_BATCHES = 4
_SMALL_FOR_NORM = f"batch norm loses accuracy on micro-batches of under {NORMALIZED_SAMPLES_MIN} samples"


class Trials:
    def __init__(self, model: nn.Module, session: Session, sampler: Sampler, passes: Passes) -> None:
        self._model, self._session, self._sampler, self._passes = model, session, sampler, passes
        self._replica = session.replica
        self._weighting: Weighting | None = None  # of the present micro-batch
        self._due: tuple[Reading, int] | None = None  # for that micro-batch, with its samples
        self._trial: Trial | None = None  # while the script has one of its batches
        self._readings: list[Reading] = []  # of its bodies
        self._conditions: Conditions | None = None
        self.note = ""  # for an error in a trial. It outlasts a loop that the error ends.

    @property
    def is_due(self) -> bool:
        return self._due is not None

    def take_over(self, place: str, samples: int) -> bool:
        """Call it at the end of a micro-batch that is a part of its step, and has no count. Returns whether it is
        dropped, for a trial or because the batches must stay whole."""
        reading, verdict = self._passes.reading, self._session.verdicts.get(place, [])
        self._weighting = None
        if not reading.passes and all(each.grad is None for each in self._replica.weights.parameters):
            return False  # The script skips it.
        if isinstance(verdict, str):
            if self._session.member.task.is_rehearsal:  # Its gradient is not used.
                return False
        else:
            known = [Weighting(*each) for each in verdict]
            self._weighting = next((each for each in known if each.covers(reading)), None)
            if not self._weighting and known and reading.is_zero():
                self._weighting = known[-1]
            if self._weighting:
                return False
        self._due = reading, samples
        self._replica.take_back()
        return True

    def divisor(self, samples: int, device: torch.device | None) -> Divisor:
        """Returns that of a micro-batch that was not taken over. Given a device, it may leave the count there."""
        return self._weighting.divisor(self._passes.reading, samples, device) if self._weighting else Divisor()

    def _begin_body(self, seed: int, attempt: int, parts: tuple[int, int]) -> Conditions:
        self._replica.start_dropped_micro_batch(seed, restores_buffers=True)
        self._replica.leftovers.watch_weights()
        self._passes.watch(is_in_trial=True)
        self._conditions = conditions = Conditions(self._model.modules(), attempt, parts)
        if scaler := self._replica.update.scaler:
            conditions.replace(scaler, "scale", lambda outputs: outputs * LOSS_SCALE)
        return conditions

    def _bodies(self, reading: Reading, samples: int) -> Generator[Any, None, Weighting | str]:
        """Yields the batches. Returns the weighting, or why batches must stay whole."""
        session, (usual, least) = self._session, self._sampler.part_sizes
        parts, self._readings = part_sizes(usual), []
        self._replica.generators.seed(micro_batch_seed(0, session.seed))
        count, fetch = self._sampler.pool(_TRIED_MICRO_BATCHES * sum(parts))
        trial = Trial(parts, count)
        self.note = trial.note
        for run in trial.runs():
            conditions = self._begin_body(run.seed, run.attempt, parts)
            batch, self._trial = fetch(run.rows), trial
            yield batch
            self._readings[-1].has_drawn = conditions.has_drawn
            # A run that began with an earlier release has always been divided.
            if conditions.has_batch_norm and least < NORMALIZED_SAMPLES_MIN and not session.may_average_sums:
                return _SMALL_FOR_NORM
        return find_weighting(trial, self._readings, reading, samples) or NOT_SHOWN

    def batches(self, place: str) -> Iterator[Any]:
        """Yields those of the trial that is due, unless the verdict is known. Call `end_body` after each."""
        assert self._due
        (reading, samples), self._due, session = self._due, None, self._session
        verdict = session.verdicts.get(place, [])
        if isinstance(verdict, str):
            return
        log(ANNOUNCEMENT)
        found = yield from self._bodies(reading, samples)
        self.note, self._readings = "", []
        if session.may_average_sums and (isinstance(found, str) or found.is_sum):
            check_averaging(session.checkpoints.directory if session.checkpoints else None)
            found = Weighting({SAMPLES: 1}, {}, reading.names, sorted(reading.reductions)).tried_for(reading)
        session.verdicts[place] = found if isinstance(found, str) else [*verdict, found]

    def end_body(self) -> bool:
        """Returns False unless the body had a trial's batch."""
        if not self._trial:
            return False
        self._readings.append(self._passes.reading)
        self._trial.add(self._passes.reading.body(take_gradient(self._replica.weights.parameters)))
        self.close()
        self._replica.undo_micro_batch()
        self._replica.leftovers.check_weights()
        return True

    def close(self) -> None:
        conditions, self._conditions, self._due, self._trial = self._conditions, None, None, None
        if conditions:
            conditions.close()
