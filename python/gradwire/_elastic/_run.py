# SPDX-License-Identifier: MIT
"""The part of the user's interface that is the same for NumPy and PyTorch."""

import abc
import contextlib
import inspect
import itertools
import math
import os
import socket
import traceback
from collections.abc import Iterator
from pathlib import Path
from types import FrameType
from typing import Any, Generic, NamedTuple, TypeVar

from .._impair import warn_of_fractions
from .._keys import KeyFile, own_key_path
from .._terminal import log
from ..errors import InputError, Stopped
from ._checkpointing import RUNS, check_interval, default_directory
from ._checks import Bodies, Checks
from ._console import Progress
from ._launch import Placement
from ._member import MERGES, MODES, ROLES, Kind, Pass, Status
from ._options import Options
from ._randomness import GlobalGenerators, epoch_seed
from ._references import References
from ._session import BaseSession
from ._settings import integer
from ._signals import Signals
from ._trial import whole_line

_REFRESH_MAX_MS = 2**32 - 1
_Session = TypeVar("_Session", bound=BaseSession[Any])


def _encoded(text: str | None) -> bytes | None:
    return None if text is None else text.encode()


def _frames(skipped: int) -> Iterator[FrameType]:
    """Yields those of the stack, from so many calls above its caller."""
    return itertools.islice((frame for frame, _ in traceback.walk_stack(inspect.currentframe())), skipped + 1, None)


class Times(NamedTuple):
    """Seconds since a member joined."""

    compute: float  # in micro-batches and optimizer steps, as a plain loop would spend them
    overhead: float  # on this member's further work, such as copying and merging
    wait: float  # for other members, the coordinator or the network


class BaseElastic(abc.ABC, Generic[_Session]):
    _epoch_generators: GlobalGenerators  # set by a subclass before the first epoch
    _checks: Checks  # set on joining

    def __init__(
        self,
        *,
        mode: str | None,
        merge: str,
        seed: int | None,
        codec: str | None,
        own_data: bool,
        checkpoint: str | os.PathLike[str] | bool,
        checkpoint_every: float,
        progress: bool,
        join: str | None,
        name: str | None,
        key_file: KeyFile,
        impair: str | None,
    ) -> None:
        if mode not in MODES:
            raise InputError(f"mode is {mode!r}; expected one of auto, sync, local, or None")
        if merge not in MERGES:
            raise InputError(f"merge is {merge!r}; expected one of {', '.join(MERGES)}")
        if own_data and mode == "sync":
            raise InputError("own_data needs mode local or auto, not sync")
        # This identifies the run and its directory. A seed that is drawn does not, since each start draws a new one.
        self._stated_seed, self._own_data = 0 if seed is None else integer("seed", seed, 0), own_data
        self._options = Options(
            mode=MODES.index("local" if own_data else mode),
            codec=_encoded(codec),
            merge=MERGES.index(merge),
            key_file=own_key_path(key_file),
            impair=_encoded(impair),
            seed=self._draw_seed() if seed is None else self._stated_seed,
        )
        warn_of_fractions(self._options.impair)
        self._join, self._name = join, name
        self._checkpoint, self._checkpoint_every = checkpoint, check_interval(checkpoint_every)
        self._checkpoint_parent = RUNS  # of the default directory
        self._options.ends_passes = True  # any loop may be followed by an evaluation and a further loop
        self._progress, self._signals = Progress(progress), Signals()
        self._session: _Session | None = None
        self._cleanup: contextlib.ExitStack | None = None
        self._outer_frames = 0  # above the function with the block, which depend on how the script was started
        self._loop: object = None  # identifies the running call of batches()
        self._is_after_step = False  # the library has not been asked for a task since the latest step
        self._started: float | None = None  # when the script got the micro-batch that it has not handed in yet
        self._must_stop = False  # once that has been handed in
        self._checks_function = not own_data
        self._whole_loops: set[str] = set()  # the places of those for which this process has asked for whole batches

    # ---------- what a subclass provides ----------

    @abc.abstractmethod
    def _draw_seed(self) -> int:
        """Returns 32 bits from the script's global generator."""

    @abc.abstractmethod
    def _settle(self) -> None:
        """After a `break`, catches up with what the end of the loop's body would have done."""

    @abc.abstractmethod
    def _end_loop(self) -> None:
        """Runs however a loop ends, and perhaps more than once."""

    @abc.abstractmethod
    def _drop_body(self) -> None:
        """Undoes the unfinished micro-batch."""

    @abc.abstractmethod
    def _begin_check_body(self, samples: list[int] | None, seed: int) -> Any:
        """Returns the data of a micro-batch whose gradient will be dropped. None stands for the loop's first."""

    @abc.abstractmethod
    def _drop_check_body(self) -> None:
        """Undoes that, and nothing else."""

    @abc.abstractmethod
    def _advance(self) -> None:
        """Goes on to the next micro-batch, or to the end of a step of the group, or of the loop."""

    @abc.abstractmethod
    def _annotate(self, error: BaseException) -> None:
        """May add a note to an error that leaves the block."""

    def _on_period(self, period: int) -> None:
        """`every` is about to return True."""
        return

    # ---------- what a script can ask ----------

    def _status(self) -> Status:
        return self._session.status() if self._session else Status(loss=math.nan)

    @property
    def steps(self) -> int:
        """Steps that the group has completed. In local mode it advances by whole rounds; see `every`."""
        if self._session and self._session.earlier_steps:
            return self._session.earlier_steps
        steps = int(self._status().steps)
        return self._session.loops.steps_here(steps) if self._session else steps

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
        return str(MODES[self._status().mode])

    @property
    def gradient_bits(self) -> int:
        """The bits in which each value of a gradient travels in mode "sync": 32 if it is exact, or else 8, 6 or 4."""
        return int(self._status().gradient_bits) or 32

    @property
    def role(self) -> str:
        """One of "waiting", "active", "catching up" and "standby"."""
        return ROLES[self._status().role]

    @property
    def is_main(self) -> bool:
        """True on the one member that should evaluate and save: the host's or rank 0, while that is in the group."""
        return bool(self._session and self._session.tell_role())

    @property
    def times(self) -> Times:
        """Where this member's time has gone: (compute, overhead, wait), in seconds."""
        status = self._status()
        return Times(status.compute_seconds, status.overhead_seconds, status.wait_seconds)

    def every(self, steps: int) -> bool:
        """True once whenever `run.steps` has reached or passed a further multiple of `steps`.

        Further calls give the same answer until the next `step` or `batches`.
        """
        session, period = self._joined(), integer("steps", steps)
        is_missed = period in session.missed.periods
        if (session.loops.behind and not is_missed) or self._checks.is_open:
            return False
        if self._loop:
            session.missed.note_call(period, session.status().steps, is_after_step=self._started is None)
        is_due = session.loops.has_crossed(period, self.steps) or is_missed
        if is_due:  # The script may have asked for its role only once, before the loop.
            session.tell_role()
            self._on_period(period)
        return is_due

    # ---------- joining and leaving ----------

    def _begin_block(self) -> contextlib.ExitStack:
        if self._cleanup:
            raise InputError("this Elastic has been used; create a new one")
        self._cleanup, self._outer_frames = contextlib.ExitStack(), sum(1 for _ in _frames(3))
        return self._cleanup

    def _owner(self, placement: Placement) -> str | None:
        """With `own_data`, a name of this member that lasts when the run is resumed."""
        return self._name or placement.name or socket.gethostname() if self._own_data else None

    def _checkpoint_directory(self, placement: Placement, description: str) -> Path | None:
        if self._checkpoint is False:
            return None
        directory = (
            default_directory(description, self._checkpoint_parent)
            if self._checkpoint is True
            else Path(self._checkpoint)
        )
        return directory / (self._owner(placement) or "")  # the position in a member's data is its own

    def _set_up(self, session: _Session) -> None:
        """Comes before the session loads a checkpoint."""
        session.use_seed(self._options.seed)
        is_needed = bool(session.checkpoints or session.is_in_group)
        session.references = References(is_used=self._checks_function and is_needed)

    def _join_group(self, session: _Session, placement: Placement, cleanup: contextlib.ExitStack) -> None:
        options = self._options
        placement.set_coordinator(options)
        options.name = _encoded(self._name or placement.name)
        options.wait_ms, options.is_home = 1000 * placement.wait_s, placement.is_home
        options.refresh_ms = int(min(max(1000 * self._checkpoint_every, 1), _REFRESH_MAX_MS))
        cleanup.callback(placement.close)
        placement.start_coordinator(options.key_file)
        session.join(options)
        cleanup.callback(session.close)
        cleanup.callback(session.drop_spare)
        self._session = session
        bodies = Bodies(self._begin_check_body, self._drop_check_body, self._confirm_check_body)
        self._checks = Checks(session, self._signals, bodies)
        cleanup.callback(delattr, self, "_checks")  # A cycle would keep the model's memory.

    def _wait_for_group(self, cleanup: contextlib.ExitStack) -> None:
        """From here on, the end of the block cleans up."""
        try:
            self._joined().enter_run()
        except Stopped as stop:
            log(str(stop))
            raise
        self._cleanup = cleanup.pop_all()

    def _joined(self) -> _Session:
        if not self._session or not self._session.is_open:
            raise InputError("this call belongs inside `with Elastic(...) as run:`")
        return self._session

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        assert self._cleanup
        with self._cleanup:
            if error:
                self._leave(error)
                return
            try:
                self._settle()
                self._joined().finish(keeps_result=self._checkpoint is not True)
            except BaseException as failure:
                self._leave(failure)
                raise

    def _leave(self, error: BaseException) -> None:
        with self._signals:
            if isinstance(error, Stopped):
                log(str(error))
            self._annotate(error)
            self._end_loop()
            self._signals.end_grace()
            self._joined().leave(error)

    def keep_checkpoint(self) -> None:
        """After the block, if saving the result has failed: the same command then resumes instead of starting anew.

        An exception that ends the process does this too.
        """
        if not self._session or self._session.is_open:
            raise InputError("keep_checkpoint() belongs after the Elastic block; inside it, an exception writes one")
        if self._session.checkpoints:
            self._session.checkpoints.reopen()

    def stop(self) -> None:
        """Ends the run on every member, whichever calls it: the running loops end, and later ones are empty.

        Called before `step`, it drops the unfinished step.
        """
        session = self._joined()
        # Otherwise the run has long gone on from here.
        self._must_stop = not session.loops.behind or bool(session.missed.periods)
        if self._started is None:
            self._stop_if_asked()

    def _stop_if_asked(self) -> None:
        session = self._joined()
        if not self._must_stop:
            return
        self._must_stop, self._started = False, None
        self._checks.close()
        self._drop_body()
        session.member.stop()
        session.advance()
        self._is_after_step = False

    # ---------- loops ----------

    def epochs(self, count: int) -> Iterator[int]:
        """Like range(count), but without the epochs that the run has completed, and ending when it is stopped."""
        self._settle()
        count = integer("count", count, 0)
        return self._epochs(count, self._joined().loops.open_epochs(count))

    def _epochs(self, count: int, call: tuple[int, int]) -> Iterator[int]:
        session, following = self._joined(), 0
        loops = session.loops
        try:
            while following < count:
                if (epoch := loops.enter_epoch(call, following)) is None:
                    break
                if epoch >= count:  # the script now has fewer epochs, so this is where its state belongs
                    session.rewind()
                    break
                if not session.wait_before_epoch(call):
                    following = epoch
                    continue
                if not loops.behind and self._status().is_stopped:
                    break
                self._epoch_generators.seed(epoch_seed(call[0], epoch, session.seed))
                yield epoch
                self._settle()
                following = epoch + 1
        finally:
            loops.close_epochs(call)
            self._epoch_generators.restore()

    def _place_of_loop(self) -> str:
        """Identifies a loop, and with it a loss, by the calls that lead from the block to `batches`, its caller."""
        frames = list(_frames(2))
        own = frames[: max(len(frames) - self._outer_frames, 1)]
        return " ".join(f"{frame.f_code.co_name}:{frame.f_lineno}" for frame in own)

    def _begin_pass(self, settings: Pass, place: str) -> None:
        session = self._joined()
        session.loops.forget_reports()
        session.begin_loop()
        session.member.begin(settings)
        if place in self._whole_loops:
            session.member.keep_whole()

    def _keep_whole(self, place: str, reason: str) -> None:
        """Drops the unfinished step. Advance to the next task afterwards."""
        session = self._joined()
        session.verdicts[place] = reason
        self._whole_loops.add(place)
        log(whole_line(reason))
        session.member.keep_whole()

    # ---------- the results of micro-batches ----------

    def _confirm_check_body(self) -> None:
        self._check_current(self._loop or object())
        self._stop_if_asked()
        if self._started is not None:
            raise InputError("run.step() was not called for the last micro-batch")

    def _is_check_due(self, loop: object) -> bool:
        """Ask when the script has come to the end of a body."""
        is_handed_in = self._loop is loop and self._started is None
        return is_handed_in and self._checks.is_due_for_checkpoint and not self._joined().awaits_check

    def _checks_for_task(self) -> Iterator[Any]:
        """Then advances, unless the task is a micro-batch, or a LOAD that needs an extra body."""
        session = self._joined()
        kind = session.member.task.kind
        yield from self._checks.for_task()
        has_stopped = session.member.task.kind != kind
        if not (has_stopped or kind == Kind.COMPUTE) and (kind != Kind.LOAD or session.end_loading()):
            self._advance()

    def _check_current(self, loop: object) -> None:
        if self._loop is not loop:
            raise InputError("this loop has ended: batches() was called again, or the Elastic block was left")
