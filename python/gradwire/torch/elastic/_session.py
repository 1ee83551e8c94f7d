# SPDX-License-Identifier: MIT
"""One process's part in a run: carries out the library's tasks, and keeps the checkpoints."""
import contextlib
import math
import time
from collections.abc import Callable
from typing import Any

import torch

from ..._finished import resume_advice
from ..._set_up import end_set_up
from ..._lineage import note_checkpoints
from ...errors import Error, InputError, MismatchError, NumericError
from ..._terminal import log
from .._common._console import Position, Progress
from .._common._hashing import checksum
from .._common._launch import Placement
from .._common._safetensors import OpenFile
from .._common._signals import Signals, Stopped
from .._common._stored import read_state, write_state
from ._checkpoints import Checkpoints
from ._held import Held, Holder
from ._loading import loaded
from ._loops import Loops
from ._member import MODES, ROLES, Kind, Member, Options, Status
from ._missed import Missed
from ._replica import NOT_FINITE, Replica
from ._serialization import Origin, StateDict


class Session:
    member: Member  # set by `join`

    def __init__(self, replica: Replica, placement: Placement, checkpoints: Checkpoints | None, progress: Progress,
                 signals: Signals) -> None:
        self.replica, self.loops, self.progress = replica, Loops(), progress
        self._placement, self.checkpoints, self._signals = placement, checkpoints, signals
        self.is_open, self.is_in_group = False, placement.address is not None
        self.on_wait: Callable[[], None] = lambda: None  # called whenever a short wait has brought no task
        self.updates = 0  # optimizer steps of this process
        self.after_step: Callable[[], None] = lambda: None  # also for steps that only other members have computed
        self.after_skipping: Callable[[], None] = lambda: None  # the main member has loaded the group's state
        self.missed = Missed()
        self.has_dry_run = False  # the task is a step, before which the loop's body is to run
        self._checked_updates = 0  # when a checkpoint was last considered
        self._needs_barrier = False
        self._realignments = 0  # that have been explained
        self._status = Status(loss=math.nan)
        self._loaded_loss = -1, math.nan  # the step and loss of a peer's state, which the library does not know
        self._is_torn = False  # the model's state does not match the library's position
        # What the script can change, as of the end of the latest loop. What follows is repeated whole after resuming.
        self._held: Held | None = None
        self._holder = Holder(placement.address is not None)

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
        return Position(steps, status.steps_total, status.samples + status.unmerged_samples, status.loss, note,
                        members=status.members if ROLES[status.role] == "active" and not status.is_cut_off else 0,
                        rounds=status.exchanges if has_rounds else None,
                        is_known=ROLES[status.role] != "standby" or bool(status.is_complete))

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

    # ---------- bulletins ----------

    def _read_bulletin(self) -> None:
        if not self.is_in_group:
            return
        findings, changes, data = self.replica.warnings, self.replica.main_changes, self.member.read_bulletin()
        if findings.receive(data):
            if self.is_main():
                changes.post_again()
        elif data and changes.is_used:
            changes.receive(data)
        if findings.has_unshown and self.is_main():
            findings.show_received()

    def _post_findings(self) -> None:
        findings = self.replica.warnings
        if findings.has_news and self.is_in_group and not self.is_main():
            findings.has_news = False
            self.member.post_bulletin(findings.encode())

    def raise_refusal(self, *, is_ending: bool = False) -> None:
        """Call it where the state is sound. The other members go on until they have passed their finding on."""
        refusal = self.replica.warnings.refusal
        if refusal and self.is_main() and (is_ending or not (self.has_dry_run or self.status().is_complete)):
            raise InputError(refusal)

    # ---------- what only the main member changes ----------

    def _follows_changes(self) -> bool:
        """What a script does before it has reached a loaded state is undone."""
        return self.replica.main_changes.is_used and self.is_open and not self.loops.behind

    def tell_role(self) -> bool:
        """Returns whether this is the main member, to a script that may change its state accordingly."""
        status = self.status()
        if self._follows_changes():
            self._take_over(status)
            self.replica.main_changes.note_answer(status.steps, is_main=bool(status.is_main))
        return bool(status.is_main)

    def _take_over(self, status: Status) -> None:
        if status.is_main:
            self._read_bulletin()
            self.replica.main_changes.take_over(status.steps, is_ending=bool(status.is_complete))

    def note_changes(self, *, is_between_loops: bool = False) -> None:
        """Call it when the script hands over control."""
        if not self._follows_changes():
            return
        changes, status = self.replica.main_changes, self.status()
        if is_between_loops or changes.is_observation_due:
            changes.observe(status.steps, is_main=bool(status.is_main))
        changes.post(self.member, is_urgent=is_between_loops)
        self._take_over(status)

    def keep_extra_body(self) -> None:
        """Keeps the next rewind from undoing what only this member has changed."""
        if self.replica.main_changes.is_used and self.loops.behind:
            state, origin = self.loops.behind
            self.loops.behind = self.replica.main_changes.with_extra_body(state, self.status().steps), origin

    def _capture_changes(self) -> StateDict:
        changes = self.replica.main_changes
        if not (changes.is_used and self.is_open):
            return {}
        if self._follows_changes():
            changes.observe(self.status().steps, is_main=False)
        self._read_bulletin()
        return {**changes.capture_record(), **changes.capture_posted()}

    def _with_own_changes(self, state: StateDict, steps: int) -> StateDict:
        if not self.replica.main_changes.is_used:
            return state
        return self.replica.main_changes.merged(state, steps, self.loops.behind[0] if self.loops.behind else None)

    # ---------- joining and leaving ----------

    def resume(self, options: Options, *, loads_checkpoint: bool = True) -> None:
        """Loads the newest checkpoint, if there is one, and completes the options."""
        if loads_checkpoint and self.checkpoints and (saved := self.checkpoints.load()):
            self._restore(saved, self.checkpoints.resumed, saved["step"])
            progress = bytes(loaded(saved["progress"]).tolist())
            options.progress, options.progress_len = progress, len(progress)
            log(self.checkpoints.describe_resumption())
        if self._placement.address:
            options.state_hash = checksum({**self._capture(), "state_on_device": None})

    def join(self, options: Options) -> None:
        options.uses_files = options.can_recover = 1
        self.member, self.is_open = Member(options, log), True

    def close(self) -> None:
        if self.is_open:
            self.status()
            with contextlib.suppress(Error):  # An error may be the reason for closing.
                self._read_bulletin()
            self.is_open = False
            self.member.close()

    def finish(self, keeps_result: bool) -> None:
        loops = self.loops
        # The others go on without such a member, and it gets their result.
        is_passive_home = self._placement.is_home and ROLES[self.status().role] in ("standby", "catching up")
        may_end_here = loops.is_ending() or self.status().is_stopped or is_passive_home
        if loops.behind and loops.has_skipped and not may_end_here:
            raise InputError(f"the script left the Elastic block after {loops.next_pass} loops, which the run had "
                             f"completed earlier; it is at step {self.status().steps}, and not finished. Code between "
                             "completed loops runs again on the newest weights, which misleads early stopping: loop "
                             "over run.epochs(n), and keep the counters in state=")
        self.rewind()
        self.replica.discovery.search_at_end(loops.next_pass)
        self.raise_refusal()
        self._held = None
        loops.note_position(is_ending=True)
        checkpoints = self.checkpoints
        # A home member that cannot write must try and fail, so that a different one is asked.
        is_unwritable_home = checkpoints and checkpoints.has_failed and self._placement.is_home and self.is_in_group
        self._post_findings()
        self.member.finish(bool(checkpoints and (keeps_result or checkpoints.exists() or is_unwritable_home)))
        self.advance()
        self.note_changes()  # This member may have become the main one.
        self._read_bulletin()
        self.raise_refusal(is_ending=True)  # of what a member has found in the last steps
        self._placement.note_finish(self.is_main())
        substitute = self.status().substitute.decode(errors="replace")
        self._placement.announce_main(substitute, self.is_main())
        is_at_home = not (substitute or self.is_main())  # the result, even if that member keeps no checkpoints
        self.progress.show(self.position())
        self._check_finite()
        with self._signals:
            if self.checkpoints and self.status().is_saved and self.is_main():
                self.checkpoints.finish(self.status().steps)
            elif self.checkpoints and (self.status().is_saved or is_at_home):
                self.checkpoints.retire()

    def _check_finite(self) -> None:
        if not self.replica.weights.are_finite():
            raise NumericError(f"the weights have {NOT_FINITE}")

    def _is_state_sound(self, error: BaseException) -> bool:
        reason = None
        if self.replica.may_be_swapped and not self.member.progress()[1]:
            reason = "the weights, perhaps for an evaluation"
        elif self._held and (part := self._held.changed_part()):
            reason = f"{part} after its loop"
        elif self.status().is_in_doubt:
            if self.checkpoints:
                log("no checkpoint is written, since the latest rounds may have damaged the weights")
            return False
        if reason and self.checkpoints:
            log(f"no checkpoint is written, since the script has changed {reason}")
        is_foreign = isinstance(error, MismatchError) and not self.status().is_refused
        return not (reason or self._is_torn or self.has_dry_run or is_foreign or isinstance(error, NumericError))

    def leave(self, error: BaseException) -> None:
        """Leaves the group before the checkpoint is written, so that the others need not wait for that. After a signal
        it then stays until a different member has its state."""
        if self.status().is_complete:  # a checkpoint would make the next run resume this one
            self.close()
            if self.checkpoints and self.status().is_saved:
                self.checkpoints.retire()
            return
        is_sound, state = self._is_state_sound(error), None
        hands_over = is_sound and isinstance(error, Stopped) and self._placement.address is not None
        if hands_over:
            self.member.leave()
        if is_sound:
            self.rewind()
            state = self._capture_if_new(is_leaving=not hands_over)
        if not hands_over:
            self.close()
        if self.checkpoints and state and (path := self.checkpoints.save(state, self.replica.state.namer())):
            log(f"saved {path}{resume_advice()}")
        if hands_over:
            with contextlib.suppress(Error, Stopped):  # the library's tasks end with one
                self.advance()
        if self.checkpoints:
            self.close()
            self.checkpoints.copy_newest(is_leaving=True)
            note_checkpoints(self.checkpoints.directory)  # A joiner that shares it may have written them all.

    # ---------- the state ----------

    def _capture(self, *, parameters: bool = True, agreed: dict[int, Any] | None = None) -> StateDict:
        """At a barrier a peer may have run the code after the loop already, so the state must include that."""
        held = None if self.loops.waits_before else self._held
        return {**self.loops.capture(), **self._capture_changes(),
                **self.replica.state.capture(parameters=parameters, agreed=agreed, held=held)}

    def hold(self) -> None:
        if not self.loops.behind and (self.checkpoints or self._placement.address):
            self.note_changes(is_between_loops=True)
            more = {**self.loops.capture_multiples(), **self.replica.main_changes.capture_record()}
            self._held = self.replica.state.hold(self._holder, more)

    def _restore(self, state: StateDict, origin: Origin, steps: int) -> None:
        self.replica.restore(state, origin)
        self.replica.main_changes.restore(state, steps)
        self.loops.restore(state, origin)
        self._held = None

    def rewind(self) -> None:
        """Undoes what the script has done since it loaded a state from further on."""
        if not self.loops.behind:
            return
        with self._signals:
            self._is_torn = True
            self._restore(*self.loops.behind, self.status().steps)
            self.loops.behind = None
            if agreed := self.member.progress()[1]:
                self.replica.weights.read(agreed)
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
            self.replica.discovery.search(is_needed=bool(self.loops.behind) or self.loops.is_first_of_phase())
            self.rewind()
            self._held = None
            self.loops.note_position()

    def leave_rehearsal(self) -> None:
        """Call it when the script leaves its loop, since the model may hold earlier weights for a check."""
        if self.is_open and self.member.task.is_rehearsal and (agreed := self.member.progress()[1]):
            self.replica.weights.read(agreed)

    def complete_loop(self) -> None:
        """The library has come to the end of the pass."""
        self.loops.next_pass += 1
        if self.loops.behind:
            self.loops.has_skipped = True
        else:
            self._needs_barrier = True

    # ---------- checkpoints ----------

    def _capture_checkpoint(self, agreed: dict[int, Any] | None = None) -> StateDict:
        return {**self._capture(agreed=agreed), "step": int(self.status().steps),
                "progress": torch.frombuffer(bytearray(self.member.progress()[0]), dtype=torch.uint8)}

    def _capture_if_new(self, *, is_leaving: bool = False) -> StateDict | None:
        """None unless the state is sound, and newer than the checkpoint. Leaving frees the agreed weights."""
        status = self.status()
        is_needed = self.checkpoints and self.checkpoints.is_needed(status.steps) and not status.is_in_doubt
        if not (is_needed and self.replica.leftovers.is_schedule_intact() and self.replica.weights.are_finite()):
            return None
        address = None if self._held else self.member.progress()[1]
        return self._capture_checkpoint(self.replica.state.agreed(address, is_lasting=is_leaving) if address else None)

    def checkpoint_if_due(self) -> None:
        """For the end of the loop's body, when the script's own state has caught up with the step."""
        if self.updates == self._checked_updates or self.has_dry_run or self.loops.behind:
            return
        self._checked_updates = self.updates
        if self.checkpoints and self.checkpoints.timer.is_due():
            start = time.monotonic()
            self._write_checkpoint(self.checkpoints)
            self.checkpoints.timer.postpone(time.monotonic() - start)

    def _write_checkpoint(self, checkpoints: Checkpoints) -> None:
        with self._signals:
            if state := self._capture_if_new():
                checkpoints.save(state, self.replica.state.namer())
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

    def _apply(self) -> None:
        task, start = self.member.task, time.perf_counter()
        step = task.step
        if not self.replica.is_synchronous(task) and self.replica.update.schedulers and self._placement.address:
            step = min(step, (self.status().steps_total or step + 1) - 1)  # a local step's number is an estimate
        self._read_bulletin()
        self.replica.apply(task, step)
        task.seconds = time.perf_counter() - start
        if task.may_round_state:
            self.replica.state.round_moments(task.step)
        self.loops.behind = self._held = None
        self.updates += 1

    def _save(self) -> None:
        """A state that cannot be stored ends the member that asked for it, and not the run."""
        task = self.member.task
        if task.may_round_state and not self._held:  # A held state would take that for a change by the script.
            self.replica.state.round_moments(self.status().steps)
        state = {**self._capture(parameters=not task.vector), **self.replica.capture_for_peer(),
                 "loss": float(self.status().loss)}
        try:
            try:
                task.state_len = write_state(task.file, state, self.replica.state.namer(), halves=True)
            except InputError as error:
                task.state_len = write_state(task.file, {"error": str(error)})
        except OSError:
            task.file = -1  # the library asks again, with a file in memory

    def _load(self) -> None:
        task = self.member.task
        state, status = read_state(OpenFile(task.file, "the group's state", task.state_len)), self.status()
        if not isinstance(state, dict) or "model" not in state:
            reason = state.get("error") if isinstance(state, dict) else None
            raise InputError(f"cannot take the group's state: {reason or 'it has no model'}")
        self._restore(self._with_own_changes(state, status.steps), None, status.steps)
        self._loaded_loss = status.steps, float(state.get("loss", math.nan))
        self.progress.restart(self.position())
        log(f"took the group's state at step {status.steps}")
        if status.realignments > self._realignments:
            self._realignments = status.realignments
            cause = self.replica.drift.explain(str(state.get("platform")))
            log(f"the weights had differed; {cause}")
            if status.realignments > 1:
                self.replica.warnings.note_realignments(f"the weights keep differing, and are aligned again; {cause}")

    def _keep_moments(self) -> None:
        task = self.member.task
        try:
            task.state_len = write_state(task.file, self.replica.state.capture_moments())
        except (OSError, InputError):
            task.file = -1  # The library asks once more, and then ends the rounds.

    def _restore_moments(self) -> None:
        task = self.member.task
        self.replica.restore_moments(read_state(OpenFile(task.file, "the state to return to", task.state_len)))
        self._held = None
        if self.checkpoints:  # The latest one would lead into the same rounds again.
            self.checkpoints.timer.expire()

    def _use_loaded_state(self, is_in_loop: bool) -> bool:
        """Returns whether an extra body follows. The script then stays behind, so that its changes can be undone."""
        self._checkpoint_without_share(has_loaded=True)
        if self.is_main():
            if agreed := self.member.progress()[1]:  # the library would set these only in its next tasks
                self.replica.weights.read(agreed)
            self.after_skipping()
            self.missed.adopt(self.loops.capture_multiples()["multiples"], self.status().steps)
        if is_in_loop and self.needs_extra_body():
            return True
        if is_in_loop and self.loops.has_arrived():
            self.loops.behind = None
        return False

    def _carry_out(self) -> None:
        task, weights = self.member.task, self.replica.weights
        match task.kind:
            case Kind.STEP:
                self._apply()
            case Kind.GET_WEIGHTS | Kind.SET_WEIGHTS | Kind.GET_GRADIENT:
                self.replica.move(task)
            case Kind.HASH:
                task.hash = weights.hash()
                self.replica.drift.is_hashed = True
            case Kind.SAVE:
                self._save()
            case Kind.SAVE_RESULT:
                assert self.checkpoints
                self._check_finite()
                if self._follows_changes():
                    self._read_bulletin()
                    self.replica.main_changes.take_over(self.status().steps, is_ending=True)
                task.state_len = self.checkpoints.save_result(self._capture_checkpoint())
            case Kind.LOAD:
                self._load()
            case Kind.KEEP:
                self._keep_moments()
            case Kind.RESTORE:
                self._restore_moments()
            case Kind.NONE:
                self._placement.report_failure()
                self._read_bulletin()
                self.on_wait()

    def _is_local_step(self) -> bool:
        """Whether the task is a step that the group's count does not include yet."""
        is_own = bool(self._placement.address) and not self.replica.is_synchronous(self.member.task)
        return is_own and MODES[self.status().mode] == "local"

    def _next(self) -> None:
        self._post_findings()
        self._is_torn = True
        try:
            self.member.next()
        except (Error, Stopped):
            self._is_torn = self.member.task.kind != Kind.NONE  # a second signal can lose a task
            raise

    def end_dry_run(self) -> None:
        """Takes the step that waited for it."""
        with self._signals:
            self._is_torn, self.has_dry_run = True, False
            self._apply()
            self._is_torn = False

    def advance(self, *, is_in_loop: bool = False) -> None:
        """Carries out tasks until the script has to run: for a micro-batch, a dry run or an extra body, after a step
        of the group that it has taken part in, or because no task is left."""
        task, replica = self.member.task, self.replica
        replica.drift.forget()
        with self._signals:
            self.note_changes()
            while True:
                self._next()
                is_over = task.kind in (Kind.COMPUTE, Kind.DONE)
                is_step = is_in_loop and task.kind == Kind.STEP
                if is_step and not self._is_local_step():
                    self.has_dry_run = replica.drift.follows_steps and not replica.has_computed
                    is_over = self.has_dry_run or replica.has_computed
                if task.kind not in (Kind.COMPUTE, Kind.DONE) and not self.has_dry_run:
                    self._carry_out()
                if task.more_follow and task.kind != Kind.COMPUTE:
                    continue
                self._is_torn = False
                if self.progress.is_shown and not self.has_dry_run:
                    self.progress.update(self.position())
                if is_step and not self.has_dry_run:
                    self.after_step()
                if task.kind == Kind.LOAD:
                    is_over = self._use_loaded_state(is_in_loop)
                elif is_in_loop and task.kind in (Kind.NONE, Kind.STEP) and not (is_over or self.loops.behind):
                    self._checkpoint_without_share(has_loaded=False)
                if is_over:
                    return
                self._signals.check()
                if is_in_loop and not self.replica.has_computed:  # as on standby
                    self.raise_refusal()
