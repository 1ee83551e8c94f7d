# SPDX-License-Identifier: MIT
"""The user's interface, and the loop that carries out the library's tasks."""
import contextlib
import math
import os
import socket
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Self

import torch
from torch import Tensor, nn
from torch.amp.grad_scaler import GradScaler
from torch.optim import Optimizer
from torch.optim.lr_scheduler import LRScheduler

from ..._keys import KeyFile, key_path
from ...errors import Error, InputError, MismatchError, NumericError
from .._checkpointing import check_interval, default_directory
from .._console import Position, Progress, log
from .._hashing import checksum
from .._randomness import Generators, micro_batch_seed
from .._samples import Collate, Samples
from .._settings import integer
from .._signals import Signals, Stopped
from .._update import Update
from ._checkpoints import Checkpoints
from ._description import describe
from ._gradients import Gradients
from ._launch import Placement
from ._member import MODES, ROLES, Kind, Member, Options, Pass, Status, Task
from ._state import State, StateDict, deserialize, serialize
from ._weights import Weights

_NOT_FINITE = "NaN or infinity; lower the learning rate, or check the data and hardware"


def _encoded(text: str | None) -> bytes | None:
    return None if text is None else text.encode()


class Elastic:
    """Trains a model with other processes, which may join and leave at any time. See docs/guide/elastic.md.

        with Elastic(model, optimizer) as run:
            for batch in run.batches(dataset, batch=64, micro_batch=8):
                loss(model, batch).backward()
                run.step()
    """

    def __init__(self, model: nn.Module, optimizer: Optimizer, *, scheduler: LRScheduler | None = None,
                 mode: str = "auto", clip: float | None = None, scaler: GradScaler | None = None, seed: int = 0,
                 codec: str | None = None, own_data: bool = False, checkpoint: str | os.PathLike[str] | bool = True,
                 checkpoint_every: float = 60, progress: bool = True, join: str | None = None,
                 name: str | None = None, key_file: KeyFile = None, impair: str | None = None) -> None:
        if mode not in MODES:
            raise InputError(f"mode is {mode!r}; expected one of {', '.join(MODES)}")
        if own_data and mode == "sync":
            raise InputError("own_data needs mode local or auto, not sync")
        self._model, self._seed, self._own_data = model, integer("seed", seed, 0), own_data
        self._update = Update(optimizer, scheduler, scaler, clip)
        self._options = Options(mode=MODES.index("local" if own_data else mode), codec=_encoded(codec),
                                key_file=key_path(key_file), impair=_encoded(impair))
        self._join, self._name = join, name
        self._checkpoint, self._checkpoint_every = checkpoint, check_interval(checkpoint_every)
        self._checkpoints: Checkpoints | None = None
        self._progress, self._signals = Progress(progress), Signals()
        self._member: Member | None = None
        self._last_status = Status(loss=math.nan)
        self._cleanup: contextlib.ExitStack | None = None
        self._passes = 0  # that this script has completed
        self._loop: object = None  # identifies the latest call of batches()
        self._started: float | None = None  # when the script got the micro-batch that it has not handed in yet
        self._updates = 0
        self._is_torn = False  # the model's state does not match the library's position

    # ---------- what a script can ask ----------

    def _status(self) -> Status:
        if self._member:
            self._last_status = self._member.status()
        return self._last_status

    def _position(self) -> Position:
        status, note = self._status(), ""
        if ROLES[status.role] == "waiting":
            note = "waiting for the coordinator or the other members"
        elif ROLES[status.role] != "active":
            note = ROLES[status.role]
        elif status.view:
            note = f"{status.members} active, mode {MODES[status.mode]}"
        return Position(status.steps, status.steps_total, status.samples, status.loss, note)

    @property
    def steps(self) -> int:
        """Steps that the group has completed."""
        return int(self._status().steps)

    @property
    def loss(self) -> float:
        """The group's mean loss in its latest step or round. NaN unless `step` is given the loss."""
        return float(self._status().loss)

    @property
    def members(self) -> int:
        """The number of active members."""
        return int(self._status().members)

    @property
    def mode(self) -> str:
        """The mode in use: "sync" or "local"."""
        return MODES[self._status().mode]

    @property
    def role(self) -> str:
        """One of "waiting", "active", "catching up" and "standby"."""
        return ROLES[self._status().role]

    @property
    def is_main(self) -> bool:
        """True on one active member. After the block, that one should save the result."""
        status = self._status()
        return ROLES[status.role] == "active" and status.rank == 0

    # ---------- joining and leaving ----------

    def __enter__(self) -> Self:
        if self._cleanup:
            raise InputError("this Elastic has been used; create a new one")
        self._cleanup = contextlib.ExitStack()
        with self._cleanup as cleanup:
            self._prepare()
            self._signals.install()
            cleanup.callback(self._signals.uninstall)
            cleanup.enter_context(self._update.optimizer.register_step_pre_hook(self._update.refuse_other_steps))
            cleanup.callback(self._placement.close)
            self._placement.start_coordinator(self._options.key_file)
            self._member = Member(self._options, log)
            cleanup.callback(self._close)
            try:
                self._advance()
            except Stopped as stop:
                log(str(stop))
                raise
            self._cleanup = cleanup.pop_all()
        return self

    def _prepare(self) -> None:
        self._weights = Weights(self._model, self._update.optimizer)
        self._gradients = Gradients(self._model, self._weights)
        self._state = State(self._model, self._weights, self._update)
        self._state.check_loadable()
        self._generators = Generators({tensor.device for tensor in self._weights.parameters + self._weights.frozen})
        self._placement = Placement(self._join)
        name = self._name or self._placement.name
        description = describe(self._model, self._weights, self._update, self._seed)
        options = self._options
        if self._checkpoint is not False:
            directory = default_directory(description) if self._checkpoint is True else Path(self._checkpoint)
            if self._own_data:  # the position in a member's data is its own
                directory /= name or socket.gethostname()
            self._checkpoints = Checkpoints(directory, description, self._checkpoint_every)
            if saved := self._checkpoints.load():
                self._state.restore(saved)
                options.progress = bytes(saved["progress"].tolist())
                options.progress_len = len(saved["progress"])
        options.coordinator, options.name = _encoded(self._placement.address), _encoded(name)
        options.wait_ms, options.threads = 1000 * self._placement.wait_s, torch.get_num_threads()
        options.count, options.description = self._weights.layout.count, description.encode()
        if self._placement.address:
            options.state_hash = checksum(self._state.capture())

    def _joined(self) -> Member:
        if not self._member:
            raise InputError("this call belongs inside `with Elastic(...) as run:`")
        return self._member

    def _close(self) -> None:
        self._status()
        member, self._member = self._member, None
        if member:
            member.close()

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        assert self._cleanup
        with self._cleanup:
            if error:
                self._leave(error)
                return
            try:
                self._finish()
            except BaseException as failure:
                self._leave(failure)
                raise

    def _finish(self) -> None:
        self._end_loop()
        self._joined().finish()
        self._advance()
        self._progress.show(self._position())
        if not self._weights.are_finite():
            raise NumericError(f"the weights have {_NOT_FINITE}")
        if self._checkpoints:
            is_kept = self._checkpoint is not True or os.path.exists(self._checkpoints.directory)
            with self._signals:
                self._checkpoints.finish(self._capture() if is_kept and self.is_main else None)

    def _leave(self, error: BaseException) -> None:
        """Leaves the group before the checkpoint is written, so that the others need not wait for that."""
        with self._signals:
            if isinstance(error, Stopped):
                log(str(error))
            self._end_loop()
            state = None if self._is_torn or isinstance(error, NumericError | MismatchError) else self._capture_new()
            self._close()
            if self._checkpoints and state and (path := self._checkpoints.save(state)):
                log(f"saved {path}; run the same command to resume")

    # ---------- checkpoints ----------

    def _capture(self) -> StateDict:
        progress, agreed = self._joined().progress()
        return {**self._state.capture(agreed=agreed), "step": self.steps,
                "progress": torch.frombuffer(bytearray(progress), dtype=torch.uint8)}

    def _capture_new(self) -> StateDict | None:
        """None unless the state is sound, and newer than the checkpoint."""
        if self._checkpoints and self._checkpoints.is_needed(self.steps) and self._weights.are_finite():
            return self._capture()
        return None

    def _checkpoint_if_due(self) -> None:
        if self._checkpoints and self._checkpoints.timer.is_due():
            start = time.monotonic()
            if state := self._capture_new():
                self._checkpoints.save(state)
            self._checkpoints.timer.postpone(time.monotonic() - start)

    # ---------- the library's tasks ----------

    def _apply(self, task: Task) -> None:
        self._weights.check_unchanged()
        if task.vector:
            self._gradients.read(task.vector)
        else:
            self._gradients.use_sums()
        step = task.step
        if not task.vector and self._update.scheduler and self._placement.address:
            step = min(step, (self._status().steps_total or step + 1) - 1)  # a local step's number is an estimate
        self._update.apply(self._weights.parameters, step)
        self._gradients.clear()
        self._updates += 1

    def _carry_out(self, member: Member) -> None:
        task = member.task
        match task.kind:
            case Kind.STEP:
                self._apply(task)
            case Kind.GET_WEIGHTS:
                self._weights.write(task.vector)
            case Kind.SET_WEIGHTS:
                self._weights.read(task.vector)
            case Kind.HASH:
                task.hash = self._weights.hash()
            case Kind.SAVE:
                member.give_state(serialize(self._state.capture(parameters=not task.vector)))
            case Kind.LOAD:
                self._state.restore(deserialize(member.take_state()))
                self._progress.restart(self._position())
                log(f"took the group's state at step {self.steps}")
            case Kind.NONE:
                self._placement.report_failure()

    def _advance(self) -> None:
        """Carries out tasks until the next one is a micro-batch, or there is none left."""
        member, updates = self._joined(), self._updates
        with self._signals:
            while True:
                self._is_torn = True
                try:
                    member.next()
                except (Error, Stopped):
                    self._is_torn = member.task.kind != Kind.NONE  # a second signal can lose a task
                    raise
                is_over = member.task.kind in (Kind.COMPUTE, Kind.DONE)
                if not is_over:
                    self._carry_out(member)
                self._is_torn = False
                if self._progress.is_due():
                    self._progress.show(self._position())
                if is_over:
                    break
                self._signals.check()
            if self._updates > updates:
                self._checkpoint_if_due()

    # ---------- the training loop ----------

    def batches(self, dataset: Any, *, batch: int, micro_batch: int | None = None, epochs: int = 1,
                shuffle: bool = True, collate_fn: Collate | None = None, data_id: str | None = None) -> Iterator[Any]:
        """Yields this member's micro-batches. Call `step` after the backward pass of each.

        `batch` counts the samples of a step over all members. `data_id` replaces the hash of the data set's contents.
        """
        member = self._joined()
        batch = integer("batch", batch)
        settings = {"batch": batch, "epochs": integer("epochs", epochs),
                    "micro_batch": batch if micro_batch is None else integer("micro_batch", micro_batch)}
        self._end_loop()
        samples = Samples(dataset, collate_fn, [self._seed, self._passes] if shuffle else None)
        try:
            self._generators.seed(0)
            contents = samples.hash() if data_id is None else data_id
        finally:
            self._generators.restore()
        settings.update(samples=samples.count, data_hash=checksum([contents, bool(shuffle)]))
        if self._checkpoints:
            self._checkpoints.note_pass(self._passes, settings)
        member.begin(Pass(own_data=self._own_data, **settings))
        self._loop = loop = object()
        return self._micro_batches(member.task, samples, loop)

    def _micro_batches(self, task: Task, samples: Samples, loop: object) -> Iterator[Any]:
        self._check_current(loop)
        self._advance_in_pass()
        self._progress.restart(self._position())
        try:
            while task.kind == Kind.COMPUTE:
                with self._signals:
                    self._gradients.start(task.vector, task.leaf)
                self._generators.seed(micro_batch_seed(task.seed, self._seed))
                self._started = time.perf_counter()
                yield samples.fetch(task.samples[:task.samples_count])
                self._check_current(loop)
                if self._started is not None:
                    raise InputError("run.step() was not called for the last micro-batch; to skip one, call it "
                                     "without a backward pass")
        finally:
            if self._loop is loop:
                self._end_loop()

    def _check_current(self, loop: object) -> None:
        if self._loop is not loop:
            raise InputError("this loop has ended: batches() was called again, or the Elastic block was left")

    def _advance_in_pass(self) -> None:
        self._advance()
        self._passes += self._joined().task.kind == Kind.DONE

    def _end_loop(self) -> None:
        self._loop = self._started = None
        self._gradients.restore_buffers()
        self._gradients.clear()
        self._generators.restore()

    def step(self, loss: Tensor | float | None = None) -> bool:
        """Hands in the gradient of the micro-batch. Returns whether the optimizer has run since.

        `loss` is only shown: in the progress lines, `status` and the dashboard.
        """
        task, updates = self._joined().task, self._updates
        if self._started is None:
            raise InputError("run.step() must be called once for each micro-batch of run.batches()")
        task.loss = math.nan if loss is None else loss.item() if isinstance(loss, Tensor) else loss
        if loss is not None and not math.isfinite(task.loss) and not self._update.may_overflow():
            raise NumericError(f"this member's loss at step {task.step + 1} is {_NOT_FINITE}")
        with self._signals:
            if task.vector:
                self._gradients.write(task.vector, task.weight, self._update.may_overflow())
            else:
                self._gradients.add(task.weight)
            task.seconds, self._started = time.perf_counter() - self._started, None
            self._advance_in_pass()
        return self._updates > updates
