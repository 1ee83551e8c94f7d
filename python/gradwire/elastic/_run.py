# SPDX-License-Identifier: MIT
"""The user's interface, and its loops."""

import math
import os
import time
import zlib
from collections.abc import Iterator
from typing import Any, NamedTuple, Self

import numpy as np

from .._elastic._checkpoints import Checkpoints
from .._elastic._launch import Placement
from .._elastic._loops import STEPS_MAX
from .._elastic._member import MERGES, MODES, Kind, OptimizerKind, Pass, Task, Verdict
from .._elastic._randomness import GlobalGenerators, micro_batch_seed
from .._elastic._results import Result
from .._elastic._run import BaseElastic
from .._elastic._settings import as_count, as_number, integer
from .._elastic._signals import GRACE_S
from .._elastic._trial import ANNOUNCEMENT, NOT_SHOWN, SUM, WHOLE_NOTE, Body, Floats, Run, Trial, part_sizes, sampled
from .._keys import KeyFile
from .._terminal import log
from ..errors import Error, InputError, NumericError
from ._data import Data
from ._guards import check_accumulation
from ._session import Replica, Session, Update
from ._stored import ArrayForm
from ._tree import Array, Entries

_OWN_STEP_S = 120
_TRIED_MICRO_BATCHES = 4


class _Sums(NamedTuple):
    """What is a sum over the samples, and not a mean."""

    gradient: bool = False
    loss: bool = False


class _Loop:
    """One call of `batches`."""

    def __init__(self, data: Data, settings: Pass, place: str) -> None:
        self.data, self.place = data, place  # The place in the script identifies the loss.
        self.batch, self.micro_batch = min(settings.batch, settings.samples), settings.micro_batch
        self.gives_counts: bool | None = None  # None until the first step


class Elastic(BaseElastic[Session]):
    """Trains NumPy arrays with other processes, which may join and leave at any time. See docs/guide/numpy.md.

    `model` is nested lists, tuples and dictionaries of arrays. If your code replaces those containers, pass a function
    that returns them. `state` has the same form, and holds what else changes in training, such as the momentum.

    With `update`, members share gradients. It gets the gradient of a batch in the form of the model, and the number of
    the step, from 0:

        with Elastic(layers, update, state=velocities) as run:
            for x, y in run.batches((images, labels), batch=128, micro_batch=32, epochs=10):
                run.step(*backpropagate(layers, x, y))

    Without it, the loop's body changes the model, and members average their weights in rounds:

        with Elastic(layers) as run:
            for x, y in run.batches((images, labels), batch=128, epochs=10):
                run.step(train_on(layers, x, y))
    """

    def __init__(
        self,
        model: Any,
        update: Update | None = None,
        *,
        state: Any = None,
        mode: str | None = None,
        merge: str = "auto",
        seed: int | None = None,
        codec: str | None = None,
        own_data: bool = False,
        checkpoint: str | os.PathLike[str] | bool = True,
        checkpoint_every: float = 60,
        progress: bool = True,
        join: str | None = None,
        name: str | None = None,
        key_file: KeyFile = None,
        impair: str | None = None,
    ) -> None:
        super().__init__(
            mode=mode,
            merge=merge,
            seed=seed,
            codec=codec,
            own_data=own_data,
            checkpoint=checkpoint,
            checkpoint_every=checkpoint_every,
            progress=progress,
            join=join,
            name=name,
            key_file=key_file,
            impair=impair,
        )
        options = self._options
        if update is None:
            if mode not in (None, "local"):
                raise InputError(f"mode {mode} shares gradients, so it needs an update function")
            options.mode, options.merge = MODES.index("local"), MERGES.index("mean" if merge == "auto" else merge)
        elif not callable(update):
            raise InputError(f"update is a {type(update).__name__}; expected a function of the gradient and the step")
        elif MODES[options.mode] is None and codec is None:
            options.mode = MODES.index("sync")
        self._replica = Replica(model, state, update)
        # The planner may then take fewer than 8 bits for a gradient.
        self._replica.trial.needs_elementwise = MODES[options.mode] == "auto" and codec is None
        self._generators, self._epoch_generators = GlobalGenerators(), GlobalGenerators()
        self._data_hashes: dict[int, int] = {}
        self._sums: dict[str, _Sums] = {}  # by the place of a loop that has had its trial
        self._trial: Trial | None = None
        self._note = ""  # for an error of the script. It outlasts a loop that the error ends.
        self._before_body: Entries | None = None  # during a body whose own step must be undone
        self._first_weights: list[Floats] | None = None  # some of their values, if it is a check at step 0
        self._is_repeating = False  # That body is one of `_repeated_steps`.

    def _draw_seed(self) -> int:
        return int(np.random.randint(2**32, dtype=np.uint32))  # noqa: NPY002

    # ---------- joining and leaving ----------

    def _describe(self) -> str:
        tree, slots = self._replica.tree, self._replica.layout.slots
        weights = sum(slot.stop - slot.start for slot in slots)
        shapes = ascii([(slot.name, slot.shape, slot.dtype.name) for slot in slots])
        return "\n".join(
            [
                f"model: {len(slots)} arrays with {weights} weights",
                f"names, shapes and types: {zlib.crc32(shapes.encode()):08x}",
                f"state: {len(tree.names) - len(slots)} entries, {zlib.crc32(ascii(tree.names).encode()):08x}",
                f"steps: {'by update' if self._replica.update else 'in the loop'}",
                f"seed: {self._stated_seed}",
            ]
        )

    def __enter__(self) -> Self:
        with self._begin_block() as cleanup:
            placement, options, description = Placement(self._join), self._options, self._describe()
            cleanup.enter_context(placement.as_only_block())
            directory = self._checkpoint_directory(placement, description)
            checkpoints = (
                Checkpoints(directory, description, self._checkpoint_every, ArrayForm()) if directory else None
            )
            session = Session(self._replica, placement, checkpoints, self._progress, self._signals)
            self._set_up(session)
            session.resume(options)
            self._replica.layout.describe_vector(options)
            options.description = description.encode()
            is_elementwise = self._replica.trial.needs_elementwise
            options.optimizer = OptimizerKind.ADAPTIVE if is_elementwise else OptimizerKind.UNKNOWN
            self._signals.install()
            cleanup.callback(self._signals.uninstall)
            cleanup.callback(self._epoch_generators.restore)
            self._join_group(session, placement, cleanup)
            if is_elementwise:
                session.member.judge_rounds(Verdict.PENDING, "")
            self._wait_for_group(cleanup)
        return self

    def _annotate(self, error: BaseException) -> None:
        if self._note and isinstance(error, Exception) and not isinstance(error, Error):
            error.add_note(self._note)

    # ---------- the training loop ----------

    def batches(
        self,
        dataset: Any,
        *,
        batch: int,
        micro_batch: int | None = None,
        epochs: int = 1,
        steps: int | None = None,
        shuffle: bool = True,
        drop_last: bool = False,
        data_id: str | None = None,
    ) -> Iterator[Any]:
        """Yields this member's rows of an array, or of each array in a tuple or dictionary. Call `step` once for each.

        `batch` counts the samples of a step over all members, who share it in parts of `micro_batch`. The loop makes
        one epoch, or `epochs`, or `steps` steps over as many epochs as those take. `drop_last` leaves out each epoch's
        short batch. `data_id` replaces the hash of the data.
        """
        session = self._joined()
        if epochs != 1 and steps is not None:
            raise InputError("batches() was given both epochs and steps; expected one of them")
        if micro_batch is not None and not self._replica.update:
            raise InputError("micro_batch needs an update function; without one, the loop's body takes a whole step")
        settings = {
            "batch": integer("batch", batch),
            "micro_batch": integer("micro_batch", batch if micro_batch is None else micro_batch),
            "epochs": integer("epochs", epochs),
            "steps": 0 if steps is None else integer("steps", steps),
        }
        self._settle()
        loops = session.loops
        shuffle_seed = [session.seed, loops.next_pass] if shuffle else None
        data = Data(dataset, settings["batch"], shuffle_seed, drop_last=drop_last and not self._own_data)
        of_id = zlib.crc32(ascii((data_id, bool(shuffle))).encode())
        settings["data_hash"] = data.hash(self._data_hashes) if data_id is None else of_id
        settings["samples"] = data.order.epoch_len
        loops.check_pass(settings, settings["data_hash"])
        opened = Pass(own_data=self._own_data, number=loops.next_pass + 1, **settings)
        if session.is_in_group and loops.is_in_epochs() and not self._own_data:
            opened.planned_steps = min(loops.steps_of_epochs(), STEPS_MAX)
        place = self._place_of_loop()
        self._begin_pass(opened, place)
        self._loop = loop = _Loop(data, opened, place)
        self._note = WHOLE_NOTE if place in self._whole_loops else ""
        return self._micro_batches(session, loop)

    def _advance(self) -> None:
        session = self._joined()
        session.advance(is_in_loop=True)
        self._is_after_step = session.member.task.kind == Kind.STEP

    def _advance_to_body(self) -> None:
        self._advance()
        while self._is_after_step:
            self._advance()

    def _micro_batches(self, session: Session, loop: _Loop) -> Iterator[Any]:
        task = session.member.task
        self._check_current(loop)
        try:
            session.is_in_loop = True
            self._replica.seal.close()
            self._replica.movement.watch_again()
            yield from self._checks.before_loop()
            self._signals.awaits_body = bool(session.checkpoints and session.references.is_used)
            self._advance_to_body()
            self._progress.restart(session.position())
            while task.kind != Kind.DONE or session.needs_extra_body():
                if session.awaits_check:
                    yield from self._checks_for_task()
                    self._end_body(session, loop)
                elif task.kind != Kind.COMPUTE:
                    yield from self._extra_body(session, loop)
                elif self._replica.movement.is_in_doubt:
                    yield from self._repeated_steps(session, loop)
                elif self._needs_trial(task, loop):
                    yield from self._trial_bodies(session, loop)
                else:
                    self._begin_body(session, task.seed, is_dropped=bool(task.is_rehearsal))
                    yield loop.data.fetch(task)
                    if self._is_check_due(loop):
                        yield from self._checks.for_checkpoint()
                    self._end_body(session, loop)
            self._replica.seal.open()
            self._note = ""
            self._end_loop()
            session.complete_loop()
            session.hold()
        except GeneratorExit:  # as by `break`
            if self._loop is loop:
                self._end_loop()
                session.leave_rehearsal()
                if self._is_after_step and not self._replica.seal.find_change():
                    self._replica.seal.forget()
                    session.hold()
            raise
        finally:
            if self._loop is loop:
                self._end_loop()

    def _begin_body(self, session: Session, seed: int, *, is_dropped: bool) -> None:
        replica = self._replica
        self._generators.seed(micro_batch_seed(seed, session.seed))
        if not replica.update:
            replica.seal.open()
            if is_dropped:
                self._before_body = replica.tree.copy()
            else:
                replica.movement.before_step()
            # A signal should not interrupt the script's own step. Only a group has other weights for the checkpoint.
            if not self._checks.is_running:
                self._signals.start_grace(GRACE_S if session.is_in_group else _OWN_STEP_S)
            session.is_stepping = not is_dropped
        self._started = time.perf_counter()

    def _end_body(self, session: Session, loop: _Loop) -> None:
        self._check_current(loop)
        self._stop_if_asked()
        if self._started is not None:
            raise InputError("run.step() was not called for the last micro-batch")
        self._signals.end_grace()
        session.checkpoint_if_due()
        if self._is_after_step:
            self._advance_to_body()

    def _drop_body(self) -> None:
        """A step of the script's own stays, unless it was only a measurement."""
        before, self._before_body, self._started = self._before_body, None, None
        self._is_repeating = False
        if before is not None:
            self._replica.tree.set(before)

    def _first_samples(self, loop: _Loop) -> Any:
        return loop.data.load(np.arange(min(loop.batch, loop.micro_batch)))

    def _sampled_weights(self) -> list[Floats]:
        entries = self._replica.tree.entries()
        return [sampled(np.asarray(entries[slot.name])) for slot in self._replica.layout.slots]

    def _begin_check_body(self, samples: list[int] | None, seed: int) -> Any:
        assert isinstance(self._loop, _Loop)
        self._begin_body(self._joined(), seed, is_dropped=True)
        if not self._replica.update and self.steps == 0:
            self._first_weights = self._sampled_weights()
        return self._first_samples(self._loop) if samples is None else self._loop.data.load(np.array(samples))

    def _drop_check_body(self) -> None:
        self._drop_body()
        self._first_weights = None

    def _result(self, loss: float | None, arrays: list[Array] | None) -> Result:
        """A step of the script's own stands for the gradient only at the start, since each member has its momentum."""
        if self._first_weights:
            return Result.of(loss, list(map(np.subtract, self._sampled_weights(), self._first_weights)))
        return Result.of(loss, None if arrays is None else list(map(sampled, arrays)))

    def _extra_body(self, session: Session, loop: _Loop) -> Iterator[Any]:
        """It lets `every` report a multiple that this member has skipped."""
        session.missed.begin_body(session.status().steps)
        session.loops.forget_reports()
        self._begin_body(session, self.steps, is_dropped=True)
        yield self._first_samples(loop)
        self._end_body(session, loop)
        session.missed.end_body()
        if session.member.task.kind == Kind.LOAD:
            if session.loops.has_arrived():
                session.rewind()
            self._advance_to_body()

    def _repeated_steps(self, session: Session, loop: _Loop) -> Iterator[Any]:
        """Takes the same step several times, and undoes each. The member keeps its task meanwhile."""
        task, movement = session.member.task, self._replica.movement
        while movement.is_in_doubt and task.kind == Kind.COMPUTE:
            self._begin_body(session, task.seed, is_dropped=True)
            self._before_body, self._is_repeating = self._replica.tree.copy(), True
            yield loop.data.fetch(task)
            self._end_body(session, loop)

    def _end_repeated_step(self, session: Session, loss: float | None, arrays: list[Array] | None) -> None:
        if arrays is not None:
            loss = sum(float(np.square(array).sum()) for array in arrays) if loss is None else loss
            slots = self._replica.layout.slots
            session.call_update(
                session.member.task.step, [array.astype(slot.dtype) for array, slot in zip(arrays, slots, strict=True)]
            )
        self._drop_body()
        self._replica.movement.add_repetition(loss)

    def _needs_trial(self, task: Task, loop: _Loop) -> bool:
        """A local step is a part of the batch, and must be as long as one on all of it."""
        is_known = loop.gives_counts or loop.place in self._sums or loop.place in self._whole_loops
        is_part = task.weight < 1 or (not task.is_synchronous and self._joined().is_in_group)
        # A member that is only being measured cannot change the group's steps.
        is_postponed = task.is_rehearsal and isinstance(self._joined().verdicts.get(loop.place), str)
        return bool(self._replica.update) and is_part and not (is_known or is_postponed)

    def _runs_of(self, trial: Trial, session: Session, loop: _Loop) -> Iterator[Run]:
        if not isinstance(session.verdicts.get(loop.place), str):
            yield from trial.runs()
        if trial.is_random and not trial.fitting:
            rows = list(range(sum(trial.parts)))
            yield from [Run([0] * len(rows), 0, 0), Run(rows, 0, 0), Run(rows, 0, 0)]
            check_accumulation([np.concatenate(body.gradient) for body in trial.bodies[-3:]])

    def _conclude(self, trial: Trial, session: Session, loop: _Loop) -> None:
        """All members must agree, which with noise only the run's first verdict ensures."""
        verdict = session.verdicts.get(loop.place)
        if not (isinstance(verdict, str) or (verdict and (trial.is_random or trial.is_open))):
            verdict = (SUM in trial.fitting, trial.reports_sum) if trial.fitting else NOT_SHOWN
        session.verdicts[loop.place] = verdict
        if not isinstance(verdict, str) or loop.micro_batch >= loop.batch:
            self._sums[loop.place] = _Sums() if isinstance(verdict, str) else _Sums(*verdict)
        elif not session.member.task.is_rehearsal:
            self._keep_whole(loop.place, verdict)
            self._note = WHOLE_NOTE
            self._advance_to_body()

    def _trial_bodies(self, session: Session, loop: _Loop) -> Iterator[Any]:
        """The member keeps its task meanwhile. Only a first body shows whether the script gives counts."""
        task, epoch_len = session.member.task, loop.data.order.epoch_len
        parts = part_sizes(min(loop.micro_batch, loop.batch))
        spread = np.arange(0, epoch_len, max(epoch_len // (_TRIED_MICRO_BATCHES * sum(parts)), 1))
        self._trial = trial = Trial(parts, len(spread))
        if loop.gives_counts is None:
            self._begin_body(session, task.seed, is_dropped=True)
            yield loop.data.fetch(task)
            self._end_body(session, loop)
        if task.kind == Kind.COMPUTE and not loop.gives_counts:
            self._note = trial.note
            for number, run in enumerate(self._runs_of(trial, session, loop)):
                if number == 0:
                    log(ANNOUNCEMENT)
                self._begin_body(session, run.seed, is_dropped=True)
                yield loop.data.load(spread[run.rows])
                self._end_body(session, loop)
                if task.kind != Kind.COMPUTE:  # The script has stopped the run.
                    break
        self._trial, self._note = None, ""
        if task.kind == Kind.COMPUTE and not loop.gives_counts:
            self._conclude(trial, session, loop)

    def _end_loop(self) -> None:
        assert self._session
        self._checks.close()
        self._loop, self._session.is_in_loop, self._signals.awaits_body = None, False, False
        self._drop_body()
        self._session.missed.end_body()
        self._generators.restore()

    def _settle(self) -> None:
        session = self._joined()
        self._end_loop()
        self._replica.seal.forget()
        self._trial, self._note, session.is_stepping = None, "", False
        self._signals.end_grace()
        self._stop_if_asked()
        self._is_after_step = False
        if not session.loops.behind and session.loops.is_open() and session.status().passes > session.loops.next_pass:
            session.complete_loop()

    def _add_gradient(self, task: Task, loop: _Loop, arrays: list[Array], count: float | None) -> None:
        gradients, sums = self._replica.gradients, self._sums.get(loop.place)
        if count is not None:
            gradients.add(task, arrays, count / loop.batch, count / loop.batch)
        elif sums:
            # A local step has only a share of the batch, and must be as long as one on all of it.
            scale = 1 if task.is_synchronous else task.weight * loop.batch / task.samples_count
            gradients.add(task, arrays, scale if sums.gradient else task.weight)
            if sums.loss:  # The library takes the mean of the micro-batches' losses.
                task.loss *= scale / task.weight
        else:
            gradients.add(task, arrays, task.weight)

    def _hand_in(self, session: Session, loss: float | None, arrays: list[Array] | None, count: float | None) -> None:
        assert self._started is not None and isinstance(self._loop, _Loop)
        task, start = session.member.task, time.perf_counter()
        task.loss = math.nan if loss is None or count == 0 else loss
        if loss is not None and count != 0 and not math.isfinite(loss):
            if not task.may_recover:
                raise NumericError(f"the loss at step {task.step + 1} is {loss}; lower the learning rate")
            task.loss = math.inf
        if count is not None:
            task.count = count
        if arrays is not None:
            self._add_gradient(task, self._loop, arrays, count)
        elif session.is_stepping:
            self._replica.movement.after_step()
        now = time.perf_counter()
        task.seconds, task.overhead_seconds = now - self._started, now - start
        session.is_stepping = False
        session.note_body()

    def step(self, loss: Any = None, gradient: Any = None, *, count: Any = None) -> bool:
        """Ends the micro-batch. Returns whether a step was taken since.

        With an update function, pass the gradient in the form of the model. It is a mean or a sum over the samples. If
        it is a mean over something else, such as weighted labels, pass what it is divided by as `count`. `loss` is
        shown in the progress lines, `status` and the dashboard, and guards rounds.
        """
        session, loop, replica = self._joined(), self._loop, self._replica
        updates = session.updates
        if self._started is None or not isinstance(loop, _Loop):
            raise InputError("run.step() must be called once for each micro-batch of run.batches()")
        if (gradient is None) != (replica.update is None):
            raise InputError(
                "run.step(loss, gradient) takes a gradient if, and only if, Elastic has an update function"
            )
        value, counted = None if loss is None else as_number("loss", loss), as_count(count)
        arrays = None if gradient is None else replica.gradients.arrays_of(gradient)
        if loop.gives_counts is (counted is None):
            raise InputError("run.step() got a count for only some micro-batches of this loop; expected all or none")
        loop.gives_counts = counted is not None
        has_reported = session.loops.forget_reports()
        with self._signals:
            if self._must_stop:
                self._stop_if_asked()
            elif self._checks.is_running:
                self._checks.end_body(self._result(value, arrays))
            elif session.missed.periods:
                self._drop_body()
                return session.missed.follows_step and bool(session.loops.behind)
            elif self._is_repeating:
                self._end_repeated_step(session, value, arrays)
            elif self._trial and arrays is not None and counted is None:
                self._trial.add(Body(list(map(sampled, arrays)), loss=math.nan if value is None else value))
                self._drop_body()
            elif self._checks.wants_result and not self._checks.take_result(self._result(value, arrays), has_reported):
                self._trial, session.is_stepping = None, False
                self._drop_body()
            else:
                self._trial = None
                self._hand_in(session, value, arrays, counted)
                self._drop_body()
                self._advance()
        return session.updates > updates
