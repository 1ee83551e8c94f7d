# SPDX-License-Identifier: MIT
"""The trainer's epochs as loops of Elastic, with the trainer's events in their usual order.

DESIGN: every member logs and evaluates, so that each can take over as the main one. `state.global_step` is the latest
step whose events have been sent. It is part of the shared state, so a member that joins or resumes continues there.
"""
import math
from collections.abc import Callable
from typing import Any

from transformers.trainer_utils import has_length

from ..errors import InputError
from ..torch.elastic._interface import Piece
from ._data import Data
from ._division import Division
from ._internals import add_loss, note_optimizer_step
from ._micro_batches import MicroBatches
from ._record import REQUESTS, Record
from ._run import Run
from ._skipped_steps import make_up


def _follows_evaluations(arguments: Any) -> bool:
    """Returns whether they change the weights, through the best model, early stopping or the schedule."""
    return bool(arguments.metric_for_best_model) or arguments.lr_scheduler_type == "reduce_lr_on_plateau"


class Loop:
    def __init__(self, trainer: Any, run: Run, record: Record, log_save_evaluate: Callable[[int], None],
                 follow_role: Callable[[], None], *, data: Data, division: Division) -> None:
        """`log_save_evaluate` takes the epoch."""
        self._trainer, self._run, self._record = trainer, run, record
        self._log_save_evaluate, self._follow_role = log_save_evaluate, follow_role
        self._data, self._division = data, division
        self._micro_batches = MicroBatches(trainer, run, division, lambda: self._send("on_substep_end"))
        self._epoch = 0
        self._is_in_step = False  # on_step_begin has been sent
        run.call_after_skipping(lambda: make_up(trainer, record, self.do_requested))

    def _send(self, event: str) -> None:
        trainer = self._trainer
        trainer.control = getattr(trainer.callback_handler, event)(trainer.args, trainer.state, trainer.control)

    def _before_optimizer(self, *_: object) -> None:
        self._send("on_pre_optimizer_step")

    def _after_optimizer(self, *_: object) -> None:
        note_optimizer_step(self._trainer)
        self._send("on_optimizer_step")
        rate = float(self._run.optimizer.param_groups[0]["lr"])
        self._record.latest.update(norm=self._run.gradient_norm, learning_rate=rate)

    def _note_loss(self) -> None:
        """The group's is not known after loading a state, and not finite after an overflow."""
        if math.isfinite(loss := self._run.loss):
            self._record.latest["loss"] = loss

    def _begin_step(self) -> None:
        if not self._is_in_step:
            self._is_in_step = True
            self._send("on_step_begin")

    def do_requested(self) -> None:
        """Logs, evaluates and saves."""
        self._record.has_overdue_requests = False
        if any(getattr(self._trainer.control, name) for name in REQUESTS):
            self._log_save_evaluate(self._data.trainer_epoch(self._epoch))

    def _end_steps(self) -> None:
        """Sends the events of each step that the group has taken meanwhile, and then does what they asked for, once."""
        trainer, state = self._trainer, self._trainer.state
        requests: set[str] = set()
        last = min(self._run.steps, state.max_steps)  # with own_data, the last round can go beyond that
        for step in range(state.global_step + 1, last + 1):
            self._begin_step()
            trainer.control.should_training_stop &= self._run.decides_stop  # the main member has not agreed
            add_loss(trainer, self._record.latest["loss"])
            state.global_step, state.epoch, self._is_in_step = step, self._data.epochs_after(step), False
            self._send("on_step_end")
            requests.update(name for name in REQUESTS if getattr(trainer.control, name))
        for name in requests:
            setattr(trainer.control, name, True)
        self.do_requested()

    def _stop_if_asked(self) -> None:
        """In local mode the members' metrics differ, and those of the main one are shown."""
        control, state = self._trainer.control, self._trainer.state
        if control.should_epoch_stop and not control.should_training_stop:
            raise InputError("a callback has set should_epoch_stop, but members cannot skip the rest of an epoch; "
                             "should_training_stop works")
        if control.should_training_stop and state.global_step < state.max_steps and self._run.decides_stop:
            self._run.stop()

    def _warn_of_idle_members(self) -> None:
        run = self._run
        if not self._division.is_by_sample and run.members > self._data.shape.accumulation and run.mode == "sync":
            run.warn_once("accumulation", self._division.work_advice())

    def _check_parameters(self) -> None:
        if self._run.has_new_parameters:
            raise InputError("a parameter was unfrozen or added to the optimizer during train(), but members agree on "
                             "the trainable ones at its start; leave it trainable until then, and freeze it in a "
                             "callback's on_train_begin")

    def _train_epoch(self) -> None:
        run, state = self._run, self._trainer.state
        steps, is_by_sample = self._data.epochs()[self._epoch], self._division.is_by_sample
        for batch in run.batches(**self._division.batches_arguments(self._epoch)):
            self._follow_role()
            if self._record.has_overdue_requests:
                self.do_requested()
                self._stop_if_asked()
            self._begin_step()
            self._check_parameters()
            pieces = batch if is_by_sample else [Piece(batch, 1)]
            self._micro_batches.compute(pieces, self._data.micro_batches_after(run.steps))
            self._note_loss()
            if state.global_step < run.steps < steps.stop:  # the last one waits until all have the same weights
                self._follow_role()
                self._warn_of_idle_members()
                self._end_steps()
            self._stop_if_asked()
            if self._data.is_own and run.steps >= steps.stop:  # the last round may be longer than needed
                run.stop()
        if run.is_behind:
            return
        self._note_loss()
        self._follow_role()
        self._end_steps()
        self._send("on_epoch_end")
        self.do_requested()
        self._stop_if_asked()

    def _check_data(self) -> None:
        arguments, loader, has_own_data = self._trainer.args, self._data.loader, self._data.is_own
        if self._data.is_stream and self._run.is_in_group and not has_own_data:
            raise InputError("train_dataset is only iterable, so the members cannot share it; give each its own part "
                             "and pass own_data=True to make_elastic, or use a data set with indices")
        has_short_batch = self._data.is_stream and has_length(loader) and len(loader.dataset) % loader.batch_size
        if has_short_batch and arguments.dataloader_drop_last:
            raise InputError("dataloader_drop_last cannot leave out the short last batch of an iterable data set; "
                             "turn it off, or make the length a multiple of per_device_train_batch_size")
        for name in ("logging_strategy", "eval_strategy", "save_strategy"):
            if getattr(arguments, name) == "epoch" and (has_own_data or not has_length(loader)):
                problem = (f'{name} is "epoch", but with own_data or a data set without a length, all of max_steps are '
                           'one epoch; use "steps"')
                if name == "eval_strategy" and _follows_evaluations(arguments):
                    raise InputError(problem)
                self._run.warn_once(name, problem)

    def train(self) -> None:
        """The trainer has sent the first on_epoch_begin."""
        self._check_data()
        optimizer = self._run.optimizer
        with (optimizer.register_step_pre_hook(self._before_optimizer),
              optimizer.register_step_post_hook(self._after_optimizer)):
            for number, epoch in enumerate(self._run.epochs(len(self._data.epochs()))):
                if number:
                    self._send("on_epoch_begin")
                self._epoch = epoch
                self._train_epoch()
