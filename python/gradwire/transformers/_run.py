# SPDX-License-Identifier: MIT
"""Elastic, with the further answers that the trainer's loop needs."""
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

from torch import Tensor, nn
from torch.optim import Optimizer
from transformers.trainer import SCHEDULER_NAME

from ..torch._common._console import Position, Progress, log
from ..torch._common._samples import has_batch_norm
from ..torch.elastic import Elastic
from ..torch.elastic._sampler import Arguments
from ..torch.elastic._session import Session
from ..torch.elastic._skipping import skip_steps
from ._data import Data
from ._division import Division
from ._frozen import random_copies
from ._resuming import CHECKPOINTS, Origin, run_of


class Start(NamedTuple):
    """A checkpoint of the trainer, whose weights the model has."""

    step: int
    directory: str
    state: Any  # the TrainerState from there
    repeats_data: bool  # its epoch begins again
    load_rest: Callable[[], None]


class _ProgressUnlessMain(Progress):
    """The main member has the trainer's own bar."""

    def __init__(self, is_main: Callable[[], bool]) -> None:
        super().__init__(True)
        self._is_main = is_main

    def is_due(self) -> bool:
        return super().is_due() and not self._is_main()

    def show(self, status: Position) -> None:
        if not self._is_main():
            super().show(status)


class Run(Elastic):
    def __init__(self, model: nn.Module, optimizer: Optimizer, output_dir: str, *, data: Data,
                 division: Division, start: Start | None, **options: Any) -> None:
        """`start` is used unless Elastic has a better checkpoint of this command."""
        super().__init__(model, optimizer, **options)
        self._data, self._division, self._start = data, division, start
        self.uses_start = False
        self._options.planned_steps = 0 if self._own_data else data.total_steps
        self._has_advised = False
        self._checkpoint_parent, self._uncompared = Path(output_dir, CHECKPOINTS), random_copies(model)
        self._options.is_fine_tuning = True
        self._options.ends_passes = False  # every member evaluates, and the record keeps the best weights
        self._writes_copies = False  # scripts read the trainer's own checkpoints
        of_model = set(map(id, model.parameters()))
        self._update.is_clipped = lambda parameter: id(parameter) in of_model  # and not the weights of a loss
        if "progress" not in options:
            self._progress = _ProgressUnlessMain(lambda: self.is_main)

    def _skip_to(self, start: Start, session: Session) -> None:
        own_directory = [session.checkpoints.directory] if session.checkpoints else []
        origin = run_of(start.state, [Path(start.directory).absolute().parent / CHECKPOINTS, *own_directory])
        self._options.run = origin.run
        if origin.is_of_old_release:
            self._division.restore(None)
        self._division.try_out()
        start.load_rest()
        # The trainer's checkpoint does not tell how far each member has come in its own data.
        if start.repeats_data or (self._own_data and session.is_in_group):
            self._data.restart = start.step
        epochs = (Arguments(**self._division.batches_arguments(epoch)).checked()
                  for epoch in range(len(self._data.epochs())))
        skip_steps(session, self._sampler, self._options, epochs, steps=start.step,
                   avoids_single_samples=has_batch_norm(self._model))

    def _first_useful_step(self) -> int:
        """Returns the step from which a checkpoint of Elastic is preferred. With save_only_model, only that has the
        optimizer and the schedule."""
        start = self._start
        if start and (Path(start.directory, SCHEDULER_NAME).exists() or start.step >= self._data.total_steps):
            return start.step
        return 1

    def _resume(self, session: Session) -> None:
        """The trial comes before joining, so that no member waits for it."""
        start, checkpoints = self._start, session.checkpoints
        has_checkpoint = checkpoints and not checkpoints.is_needed(self._first_useful_step())
        if start and not has_checkpoint:
            self.uses_start = True
            self._skip_to(start, session)
        elif not has_checkpoint:
            self._division.try_out()
        session.resume(self._options, loads_checkpoint=not self.uses_start)
        self._division.try_out()  # a checkpoint has no result if its device batch was a single sample
        session.on_wait = self._advise_on_standby

    def wait_for_state(self) -> None:
        """Joining can end on standby without the run's state, which tells how the steps are divided."""
        session = self._joined()
        if self.role != "active" and not self.is_behind:
            session.member.barrier()
            session.advance()
        self._sampler.mismatch_advice = self._division.mismatch_advice()

    def _advise_on_standby(self) -> None:
        """The coordinator has given its reason in the terms of Elastic."""
        if not self._has_advised and self.role == "standby":
            self._has_advised = True
            log(f"with this trainer, {self._division.work_advice()}")

    @property
    def origin(self) -> Origin:
        return Origin(int(self._status().run), self._division.is_of_old_release)

    @property
    def optimizer(self) -> Optimizer:
        """Without Accelerate's wrapper."""
        return self._update.optimizer

    @property
    def gradient_norm(self) -> Tensor | None:
        """Of this member's latest step, before clipping."""
        return self._update.norm

    @property
    def is_dry_run(self) -> bool:
        """Whether the micro-batch only stands for a step that other members have computed."""
        return self._joined().has_dry_run

    @property
    def is_behind(self) -> bool:
        """Whether this member has loaded a state from a later loop."""
        return bool(self._joined().loops.behind)

    @property
    def is_in_group(self) -> bool:
        return self._joined().is_in_group

    @property
    def has_new_parameters(self) -> bool:
        """Whether the optimizer has more to train than at the start."""
        return self._joined().replica.weights.has_new_parameters()

    @property
    def decides_stop(self) -> bool:
        """A main member without a share sees no step, so the first active member decides too."""
        return self.is_main or (self.role == "active" and self._status().rank == 0)

    def call_after_skipping(self, action: Callable[[], None]) -> None:
        self._joined().after_skipping = action

    def checkpoint_soon(self) -> None:
        """At the next end of a loop's body after a step."""
        if self._session and self._session.checkpoints:
            self._session.checkpoints.timer.expire()

    def announce_scaled(self, factor: float, *, count: float) -> None:
        """Is like `announce_backward`, before a call of `step_scaled` with these arguments."""
        self._announce_backward(count, factor)

    def step_scaled(self, loss: Tensor | float, factor: float, *, count: Tensor | float) -> bool:
        """As `step`, as if the loss had been multiplied by `factor` before its backward pass."""
        self._joined().replica.factor = factor
        return self.step(loss * factor, count=count)

    def warn_once(self, topic: str, line: str) -> None:
        self._joined().replica.warnings.once(topic, line)
