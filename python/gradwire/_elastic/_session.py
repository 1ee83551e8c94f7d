# SPDX-License-Identifier: MIT
"""One process's part in a run: follows the library's tasks, and keeps the checkpoints. A subclass has the model."""

import abc
import atexit
import contextlib
import math
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Generic, TypeVar

from .._finished import resume_advice
from .._lineage import note_checkpoints
from .._set_up import end_set_up
from .._terminal import log
from ..errors import Error, InputError, MismatchError, NumericError, Stopped
from ._checkpoints import Checkpoints
from ._console import Position, Progress
from ._launch import Placement
from ._loops import Loops
from ._member import MODES, ROLES, Kind, Member, Status
from ._missed import Missed
from ._options import Options
from ._references import References
from ._results import Position as WeightsPosition
from ._results import Reference, Result
from ._settings import Origin, StateDict
from ._signals import Signals

_Held = TypeVar("_Held")
_REFERENCE = "reference"  # in a state for a peer


class BaseSession(abc.ABC, Generic[_Held]):
    member: Member  # set by `join`

    def __init__(
        self, placement: Placement, checkpoints: Checkpoints | None, progress: Progress, signals: Signals
    ) -> None:
        self.loops, self.progress = Loops(), progress
        self._placement, self.checkpoints, self._signals = placement, checkpoints, signals
        self.is_open, self.is_in_group = False, placement.address is not None
        self.on_wait: Callable[[], None] = lambda: None  # called whenever a short wait has brought no task
        self._seed, self._is_seed_final = 0, False  # It is this member's own until it has entered the run.
        self.updates = 0  # optimizer steps of this process
        self.after_step: Callable[[], None] = lambda: None  # also for steps that only other members have computed
        self.after_skipping: Callable[[], None] = lambda: None  # the main member has loaded the group's state
        self.missed = Missed()
        # Of the run's trials, by the place of each loop in the script. A text says why its batches stay whole.
        self.verdicts: dict[str, Any] = {}
        self.has_dry_run = False  # the task is a step, before which the loop's body is to run
        self.references = References(is_used=False)
        self.awaits_check = False  # the task needs `Checks.for_task`
        self._is_saving = False  # It is a SAVE, which has not been carried out.
        self._resumed: tuple[StateDict, Origin] | None = None  # the loop's first state, if a check may change that
        self._earlier: tuple[Reference, StateDict] | None = None  # a checkpoint's result, if it has its own state
        self.earlier_steps: int | None = None  # while the model has that state
        self._checked_updates = 0  # when a checkpoint was last considered
        self._needs_barrier = False
        self._realignments = 0  # that have been explained
        self._status = Status(loss=math.nan)
        self._loaded_loss = -1, math.nan  # the step and loss of a peer's state, which the library does not know
        self._is_torn = False  # the model's state does not match the library's position
        # What the script can change, as of the end of the latest loop. What follows is repeated whole after resuming.
        self._held: _Held | None = None

    # ---------- what a subclass provides ----------

    @property
    @abc.abstractmethod
    def has_computed(self) -> bool:
        """Whether the loop's body has run for the present step."""

    @abc.abstractmethod
    def _carry_out(self) -> None:
        """Carries out any task but COMPUTE and DONE."""

    @abc.abstractmethod
    def _hold(self) -> _Held:
        """Keeps what the script can change between two loops."""

    @abc.abstractmethod
    def _restore(self, state: StateDict, origin: Origin, steps: int) -> None:
        """Loads a checkpoint or a peer's state into the model and into `loops`."""

    @abc.abstractmethod
    def _read_weights(self, address: int) -> None:
        """Takes all weights from a whole vector."""

    @abc.abstractmethod
    def agreed_weights(self) -> contextlib.AbstractContextManager[None]:
        """Meanwhile the model has the group's weights. In rounds, a member's own are ahead of those."""

    @abc.abstractmethod
    def undoing(self, *, ends_at_step: bool) -> contextlib.AbstractContextManager[None]:
        """At its end, undoes what a script may change in a body without a step, or in its part before `run.step`."""

    @abc.abstractmethod
    def hash_weights(self) -> int:
        """Returns the result of a HASH task."""

    @abc.abstractmethod
    def _capture_checkpoint(self, agreed: int | None = None, *, is_lasting: bool = False) -> StateDict:
        """`agreed` is the address of the group's weights. With `is_lasting`, the result must outlast them."""

    @abc.abstractmethod
    def _progress_in(self, checkpoint: StateDict) -> bytes:
        """Returns the library's part of it."""

    @abc.abstractmethod
    def _hash_state(self) -> int:
        """Members that start with different hashes all take the state of one."""

    @abc.abstractmethod
    def _check_finite(self) -> None:
        """Raises NumericError unless the weights are."""

    @abc.abstractmethod
    def _is_worth_saving(self) -> bool:
        """Returns False if a checkpoint of the present state would be harmful."""

    @abc.abstractmethod
    def _changed_part(self) -> str | None:
        """Names what the script has changed, so that it no longer belongs to the run's position."""

    # ---------- what a subclass may add ----------

    def tell_role(self) -> bool:
        """Returns whether this is the main member, to the script."""
        return self.is_main()

    def _on_seed(self) -> None:
        return

    def _before_loop(self) -> None:
        return

    def _before_finish(self) -> None:
        return

    def _after_finish(self) -> None:
        return

    def _take_control(self) -> None:
        """The script has run, and tasks follow."""
        return

    def _needs_dry_run(self) -> bool:
        """Whether the body must run for a step that only other members have computed."""
        return False

    def _while_passive(self) -> None:
        """Runs between the tasks of a loop for which the body has not run, as on standby."""
        return

    def _update_progress(self) -> None:
        self.progress.update(self.position())

    # ---------- the status ----------

    def status(self) -> Status:
        if self.is_open:
            self._status = self.member.status()
            loaded_steps, loaded_loss = self._loaded_loss
            if self._status.steps == loaded_steps:
                self._status.loss = loaded_loss
            if self.has_dry_run:
                self._status.steps = self.member.task.step
        return self._status

    def position(self) -> Position:
        status, note = self.status(), ""
        if status.is_cut_off:
            note = "cut off from the coordinator"
        elif ROLES[status.role] == "waiting":
            note = "waiting for the coordinator or the other members"
        elif ROLES[status.role] != "active":
            note = ROLES[status.role]
        elif status.view and status.gradient_bits in (4, 6, 8):
            note = f"{status.members} active, {status.gradient_bits}-bit gradients"
        elif status.view:
            note = f"{status.members} active, mode {MODES[status.mode]}"
        steps = status.steps + status.unmerged_steps
        if status.steps < status.steps_total:  # the last step is complete only once it is merged
            steps = min(steps, status.steps_total - 1)
        has_rounds = self.is_in_group and MODES[status.mode] == "local"
        return Position(
            steps,
            status.steps_total,
            status.samples + status.unmerged_samples,
            status.loss,
            note,
            members=status.members if ROLES[status.role] == "active" and not status.is_cut_off else 0,
            rounds=status.exchanges if has_rounds else None,
            is_known=ROLES[status.role] != "standby" or bool(status.is_complete),
        )

    def is_main(self) -> bool:
        return bool(self.status().is_main)

    def needs_extra_body(self) -> bool:
        """Whether the loop's body must run once more for `run.every`, after a load or at the loop's end."""
        status, kind = self.status(), self.member.task.kind
        if kind == Kind.LOAD:
            has_skipped = bool(status.is_main)
        else:
            is_passive_main = status.is_main and ROLES[status.role] != "active"
            has_skipped = (MODES[status.mode] == "local" or is_passive_main) and not self.loops.behind
        return bool(self.is_in_group and has_skipped and not status.is_stopped and self.missed.find(status.steps))

    # ---------- joining and leaving ----------

    @property
    def seed(self) -> int:
        return self._seed

    def use_seed(self, seed: int) -> None:
        self._seed = seed
        if self.checkpoints:
            self.checkpoints.seed = seed
        self._on_seed()

    def enter_run(self) -> None:
        """Waits for the group, and takes its seed."""
        self.advance()
        self.use_seed(self.status().seed)
        self._is_seed_final = True
        status = self.status()
        # Without the run's state it does not know its epoch.
        self._needs_barrier |= ROLES[status.role] == "standby" and not self._has_peer_state()
        if self.references.is_used and status.is_main and status.members > 1 and not self._has_peer_state():
            self.references.owes_attachment = True

    def _has_peer_state(self) -> bool:
        return bool(self.loops.behind and not self.loops.behind[1])

    def _check_seed(self) -> None:
        """The script may have drawn its samples, and anything else, from the earlier one."""
        if self._is_seed_final and self.status().seed != self._seed:
            raise MismatchError("the group has changed to a longer run with a different seed; start this member again")

    def resume(self, options: Options, *, loads_checkpoint: bool = True) -> None:
        """Loads the newest checkpoint, if there is one, and completes the options."""
        if loads_checkpoint and self.checkpoints and (saved := self.checkpoints.load()):
            self._restore(saved, self.checkpoints.resumed, saved["step"])
            options.seed = saved["seed"]
            self.use_seed(saved["seed"])
            progress = self._progress_in(saved)
            options.progress, options.progress_len = progress, len(progress)
            if self.references.is_used:
                self._load_reference(self.checkpoints, saved["step"])
            log(self.checkpoints.describe_resumption())
        if self._placement.address:
            options.state_hash = self._hash_state()

    def join(self, options: Options) -> None:
        options.can_recover = 1
        self.member, self.is_open = Member(options, log), True

    def close(self) -> None:
        if self.is_open:
            self.status()
            self.is_open = False
            self.member.close()

    def drop_spare(self) -> None:
        if self.checkpoints:
            self.checkpoints.spare.drop()

    def finish(self, keeps_result: bool) -> None:
        loops = self.loops
        # The others go on without such a member, and it gets their result.
        is_passive_home = self._placement.is_home and ROLES[self.status().role] in ("standby", "catching up")
        may_end_here = loops.is_ending() or self.status().is_stopped or is_passive_home
        if loops.behind and loops.has_skipped and not may_end_here:
            raise InputError(
                f"the script left the Elastic block after {loops.next_pass} loops, which the run had "
                f"completed earlier; it is at step {self.status().steps}, and not finished. Code between "
                "completed loops runs again on the newest weights, which misleads early stopping: loop "
                "over run.epochs(n), and keep the counters in state="
            )
        self.rewind()
        self._before_finish()
        self._held = None
        loops.note_position(is_ending=True)
        checkpoints = self.checkpoints
        # A home member that cannot write must try and fail, so that a different one is asked.
        is_unwritable_home = checkpoints and checkpoints.has_failed and self._placement.is_home and self.is_in_group
        self.member.finish(bool(checkpoints and (keeps_result or checkpoints.exists() or is_unwritable_home)))
        self.advance()
        self._after_finish()
        self._placement.note_finish(self.is_main())
        substitute = self.status().substitute.decode(errors="replace")
        self._placement.announce_main(substitute, self.is_main())
        is_at_home = not (substitute or self.is_main())  # the result, even if that member keeps no checkpoints
        self.progress.show(self.position())
        self._check_finite()
        with self._signals:
            if self.checkpoints and self.status().is_saved and self.is_main():
                self.checkpoints.finish(self.status().steps)
            elif self.checkpoints and self.checkpoints.has_lost_result and not self.status().is_saved:
                self._write_checkpoint(self.checkpoints)  # It may fit where the result did not.
                atexit.register(log, self.checkpoints.describe_lost_result())
            elif self.checkpoints and (self.status().is_saved or is_at_home):
                self.checkpoints.retire()

    def _save_spare(self, reason: str, *, is_wanted: bool = True) -> None:
        """In place of the present state."""
        if not self.checkpoints:
            return
        if is_wanted and not self.status().is_in_doubt and (path := self.checkpoints.save_spare()):
            log(f"{reason}, so an earlier step is saved as {path}{resume_advice()}")
        else:
            log(f"no checkpoint is written, since {reason}")

    def _is_state_sound(self, error: BaseException) -> bool:
        if self._is_torn:
            if not isinstance(error, Error):
                cause = "error" if isinstance(error, Exception) else "signal"
                self._save_spare(f"the {cause} has interrupted a change of the weights")
            return False
        reason = self._changed_part()
        if not reason and self.status().is_in_doubt:
            if self.checkpoints:
                log("no checkpoint is written, since the latest rounds may have damaged the weights")
            return False
        if self.has_dry_run and not reason and isinstance(error, Exception) and not isinstance(error, Error):
            self._save_spare("the error has interrupted a step")
        if reason:
            self._save_spare(f"the script has changed {reason}", is_wanted=not isinstance(error, Error))
        is_foreign = isinstance(error, MismatchError) and not self.status().is_refused
        return not (reason or self.has_dry_run or is_foreign or isinstance(error, NumericError))

    def leave(self, error: BaseException) -> None:
        """Leaves the group before the checkpoint is written, so that the others need not wait for that. After a signal
        it then stays until a different member has its state."""
        if self.status().is_complete:  # a checkpoint would make the next run resume this one
            self.close()
            if self.checkpoints and self.status().is_saved:
                self.checkpoints.retire()
            return
        self.end_saving()
        is_sound, state = self._is_state_sound(error), None
        hands_over = is_sound and isinstance(error, Stopped) and self._placement.address is not None
        if hands_over:
            self.member.leave()
        if is_sound:
            self.rewind()
            state = self._capture_if_new(is_leaving=not hands_over)
        if not hands_over:
            self.close()
        if state:
            self._save_last(state)
        if self.checkpoints and is_sound and not self.checkpoints.has_reference():
            self.checkpoints.save_spare_reference()
        if hands_over:
            with contextlib.suppress(Error, Stopped):  # the library's tasks end with one
                self.advance()
        if self.checkpoints:
            self.close()
            self.checkpoints.copy_newest(is_leaving=True)
            note_checkpoints(self.checkpoints.directory)  # A joiner that shares it may have written them all.

    def _save_last(self, state: StateDict) -> None:
        if path := self._save_checkpoint(state):
            log(f"saved {path}{resume_advice()}")

    def save_before_leaving(self) -> None:
        """For the end of a body, when a signal is pending."""
        if state := self._capture_if_new():
            self._save_last(state)

    # ---------- the results of micro-batches ----------

    def weights_position(self) -> WeightsPosition:
        status = self.status()
        return WeightsPosition(status.run, self.loops.next_pass, status.steps)

    def has_agreed_weights(self) -> bool:
        return self.is_in_group and MODES[self.status().mode] == "local" and bool(self.member.progress()[1])

    def lacks_reference(self) -> bool:
        """Whether a checkpoint of this moment needs a further result. After a loop's last step, none can be used."""
        if not (self.checkpoints and self.references.is_used) or self.loops.behind:
            return False
        status = self.status()
        is_within_loop = status.steps > 0 and status.passes == self.loops.next_pass
        return is_within_loop and not self.references.at(self.weights_position())

    def keep_result(self, samples: list[int] | None, seed: int, result: Result) -> None:
        reference = self.references.add(self.weights_position(), samples, seed, result)
        if self.checkpoints and reference.position.steps > 0:
            self.checkpoints.save_reference(reference)
            if reference.position.steps == self.checkpoints.spare.step:
                self.checkpoints.spare.reference = reference

    def _load_reference(self, checkpoints: Checkpoints, step: int) -> None:
        reference = checkpoints.load_reference()
        self.references.receive(reference, checkpoints.resumed)
        if reference and reference.position.steps < step and (state := checkpoints.load_reference_state(reference)):
            self._earlier = reference, state

    def go_back_for_check(self) -> Reference | None:
        """At the start of a loop, takes the earlier state of a checkpoint's result. `restore_again` must follow."""
        earlier, self._earlier = self._earlier, None
        if not (earlier and self._resumed):
            return None
        reference, state = earlier
        with self._signals:
            self._is_torn = True
            self._restore(state, self._resumed[1], state["step"])
            self.loops.behind, self.earlier_steps, self._is_torn = self._resumed, state["step"], False
        return reference

    def is_saving_loop_end(self) -> bool:
        """Whether the task is a SAVE directly after the loop's last step. A state from there is not checked."""
        return bool(self.member.task.kind == Kind.SAVE and self.status().passes > self.loops.next_pass)

    def _capture_reference(self) -> StateDict:
        """For a SAVE task."""
        reference = self.references.at(self.weights_position())
        self.references.owes_attachment |= self.references.is_used and not (reference or self.is_saving_loop_end())
        return {_REFERENCE: reference.to_text()} if reference else {}

    def _receive_reference(self, state: StateDict) -> None:
        """For a LOAD task."""
        try:
            self.references.receive(Reference.from_text(state[_REFERENCE]) if _REFERENCE in state else None, None)
        except ValueError as error:
            raise InputError(f"cannot take the group's state: {error}") from None
        self.references.owes_attachment, self._earlier = False, None
        self.drop_spare()

    def _needs_check(self) -> bool:
        """Whether the body must run for the present task of a loop. A LOAD has been carried out already."""
        kind, references = self.member.task.kind, self.references
        if not references.is_used:
            return False
        if kind == Kind.LOAD:
            return self.loops.has_arrived() and bool(references.expected_at(self.weights_position()))
        if kind == Kind.COMPUTE:  # The usual one needs no extra body.
            expected = references.expected_at(self.weights_position())
            return bool(expected and expected.samples != self.member.samples())
        if kind == Kind.SAVE:  # Within a step, its first micro-batch has given the result.
            is_needless = self.has_computed or self.loops.behind or self.is_saving_loop_end()
            return not (is_needless or references.at(self.weights_position()))
        return kind == Kind.ATTACHMENT and not references.is_checked

    def end_saving(self) -> None:
        """Carries out a SAVE task that has waited for a body."""
        if self._is_saving:
            self._is_saving = self.awaits_check = False
            self._carry_out()

    def restore_again(self) -> None:
        """Undoes what the first bodies after resuming have done. Only a script that is alone may change its state."""
        if self._resumed:
            self.loops.behind = self._resumed
            self.rewind()
            self.loops.note_position()

    def note_check(self) -> None:
        self.references.is_checked, self._resumed = True, None

    # ---------- the loops ----------

    def hold(self) -> None:
        if not self.loops.behind and (self.checkpoints or self._placement.address):
            self._held = self._hold()

    def rewind(self) -> None:
        """Undoes what the script has done since it loaded a state from further on."""
        if not self.loops.behind:
            return
        with self._signals:
            self._is_torn = True
            self._restore(*self.loops.behind, self.status().steps)
            self.loops.behind = self.earlier_steps = None
            if agreed := self.member.progress()[1]:
                self._read_weights(agreed)
            self._is_torn = False

    def wait_before_epoch(self, call: tuple[int, int]) -> bool:
        """Until the other members have come as far, if a loop has ended since the last time. Returns False if it has
        loaded a state meanwhile, which may belong to a later epoch."""
        loops = self.loops
        if loops.behind and loops.is_before_epoch(call):
            self.rewind()
            self.hold()
            self._needs_barrier = True
        if loops.behind or not self._needs_barrier:
            return True
        self._needs_barrier, loops.waits_before = False, call
        try:
            self.member.barrier()
            self.advance()
        finally:
            loops.waits_before = None
        if loops.behind and loops.has_passed():  # from a member that is stopping the run
            loops.behind = None
        return not loops.behind

    def begin_loop(self) -> None:
        end_set_up()
        if self.loops.has_arrived():
            self._before_loop()
            if not self.loops.behind:
                self.references.forget()
            position = self.weights_position()
            has_earlier = self._earlier and self._earlier[0].position[:2] == (position.run, position.loop)
            has_check = has_earlier or (not self.is_in_group and self.references.expected_at(position))
            self._resumed = self.loops.behind if has_check else None
            self.rewind()
            self._held = None
            self.loops.note_position()

    def leave_rehearsal(self) -> None:
        """Call it when the script leaves its loop, since the model may hold earlier weights for a check."""
        if self.is_open and self.member.task.is_rehearsal and (agreed := self.member.progress()[1]):
            self._read_weights(agreed)

    def complete_loop(self) -> None:
        """The library has come to the end of the pass."""
        self.loops.next_pass += 1
        if self.loops.behind:
            self.loops.has_skipped = True
        else:
            self._needs_barrier = True

    # ---------- checkpoints ----------

    def _capture_if_new(self, *, is_leaving: bool = False) -> StateDict | None:
        """None unless the state is sound, and newer than the checkpoint. Leaving frees the agreed weights."""
        status = self.status()
        is_needed = self.checkpoints and self.checkpoints.is_needed(status.steps) and not status.is_in_doubt
        if not (is_needed and self._is_worth_saving()):
            return None
        return self._capture_checkpoint(None if self._held else self.member.progress()[1], is_lasting=is_leaving)

    def _has_new_step(self) -> bool:
        return not (self.updates == self._checked_updates or self.has_dry_run or self.loops.behind)

    def is_checkpoint_due(self) -> bool:
        return bool(self.checkpoints and self._has_new_step() and self.checkpoints.timer.is_due())

    def checkpoint_if_due(self) -> None:
        """For the end of the loop's body, when the script's own state has caught up with the step."""
        checkpoints = self.checkpoints
        if not (checkpoints and self._has_new_step()):
            return
        self._checked_updates, start = self.updates, time.monotonic()
        if checkpoints.timer.is_due():
            self._write_checkpoint(checkpoints)
            checkpoints.timer.postpone(time.monotonic() - start)
        elif checkpoints.spare.is_due(loop := self.loops.next_pass) and self.status().passes == loop:
            with self._signals:
                checkpoints.keep_spare(loop, self._capture_if_new)
            self.references.is_wanted |= self.references.is_used and checkpoints.spare.step > 0

    def _save_checkpoint(self, state: StateDict) -> Path | None:
        assert self.checkpoints
        path, reference = self.checkpoints.save(state), self.references.at(self.weights_position())
        if path and reference:
            self.checkpoints.save_reference(reference)
        self.references.is_wanted |= bool(path and self.references.is_used and not reference)
        return path

    def _write_checkpoint(self, checkpoints: Checkpoints) -> None:
        with self._signals:
            if state := self._capture_if_new():
                self._save_checkpoint(state)
                checkpoints.copy_newest(is_leaving=False)

    def _checkpoint_without_share(self, *, has_loaded: bool) -> None:
        """The loop's body does not run on such a home member, and the time for writing delays no other."""
        checkpoints = self.checkpoints
        if not (checkpoints and self._placement.is_home and (has_loaded or checkpoints.timer.is_due())):
            return
        role = ROLES[self.status().role]
        if role == "standby" or (role == "catching up" and checkpoints.timer.is_due()):
            self._write_checkpoint(checkpoints)
            checkpoints.timer.postpone(0)

    # ---------- the library's tasks ----------

    def _use_loaded_state(self, is_in_loop: bool) -> bool:
        """Returns whether an extra body follows. The script then stays behind, so that its changes can be undone."""
        self._checkpoint_without_share(has_loaded=True)
        if self.is_main():
            if agreed := self.member.progress()[1]:  # the library would set these only in its next tasks
                self._read_weights(agreed)
            self.after_skipping()
            self.missed.adopt(self.loops.capture_multiples()["multiples"], self.status().steps)
        self.awaits_check = is_in_loop and self._needs_check()
        return is_in_loop and (self.awaits_check or not self.end_loading())

    def end_loading(self) -> bool:
        """For a LOAD task within a loop. Returns False if an extra body must come first."""
        if self.needs_extra_body():
            return False
        if self.loops.has_arrived():
            self.loops.behind = None
        return True

    def _is_local_step(self) -> bool:
        """Whether the task is a step that the group's count does not include yet."""
        is_own = bool(self._placement.address) and not self.member.task.is_synchronous
        return is_own and MODES[self.status().mode] == "local"

    def _next(self) -> None:
        self._is_torn = True
        try:
            self.member.next()
        except (Error, Stopped):
            self._is_torn = self.member.task.kind != Kind.NONE  # a second signal can lose a task
            raise

    def advance(self, *, is_in_loop: bool = False) -> None:
        """Carries out tasks until the script has to run: for a micro-batch, a dry run, a check or an extra body, after
        a step of the group that it has taken part in, or because no task is left."""
        task = self.member.task
        with self._signals:
            self.end_saving()
            self.awaits_check = False
            self._take_control()
            while True:
                self._next()
                if task.kind == Kind.LOAD:
                    self._check_seed()
                elif is_in_loop and task.kind in (Kind.SAVE, Kind.ATTACHMENT) and self._needs_check():
                    self.awaits_check, self._is_saving, self._is_torn = True, task.kind == Kind.SAVE, False
                    return
                elif self._resumed and task.kind == Kind.COMPUTE:
                    self.awaits_check = self._needs_check()
                elif task.kind == Kind.RESTORE:
                    self.references.forget()
                    self.drop_spare()
                is_over = task.kind in (Kind.COMPUTE, Kind.DONE)
                is_step = is_in_loop and task.kind == Kind.STEP
                if is_step and not self._is_local_step():
                    self.has_dry_run = self._needs_dry_run()
                    is_over = self.has_dry_run or self.has_computed
                if task.kind not in (Kind.COMPUTE, Kind.DONE) and not self.has_dry_run:
                    self._carry_out()
                if task.more_follow and task.kind != Kind.COMPUTE:
                    continue
                self._is_torn = False
                if self.progress.is_shown and not self.has_dry_run:
                    self._update_progress()
                if is_step and not self.has_dry_run:
                    self.after_step()
                if task.kind == Kind.LOAD:
                    is_over = self._use_loaded_state(is_in_loop)
                elif is_in_loop and task.kind in (Kind.NONE, Kind.STEP) and not (is_over or self.loops.behind):
                    self._checkpoint_without_share(has_loaded=False)
                if is_over:
                    return
                if task.kind == Kind.NONE or not self._signals.is_waiting_for_body():
                    self._signals.check()
                if is_in_loop and not self.has_computed:
                    self._while_passive()
