# SPDX-License-Identifier: MIT
"""One process's part in a run: carries out the library's tasks on a PyTorch model."""
import contextlib
import json
import math
import time
from collections.abc import Callable, Iterator
from typing import Any

import torch

from ..._elastic._checkpointing import MAY_AVERAGE_SUMS
from ..._elastic._checkpoints import Checkpoints
from ..._elastic._console import Progress
from ..._elastic._launch import Placement
from ..._elastic._member import Kind, Status
from ..._elastic._session import BaseSession
from ..._elastic._settings import Origin, StateDict
from ..._elastic._signals import Signals
from ..._terminal import log
from ...errors import Error, InputError, NumericError
from .._common._hashing import checksum
from .._common._safetensors import OpenFile
from .._common._stored import read_state, write_state
from ._fingerprints import fingerprint_of
from ._held import Held, Holder, set_aside
from ._loading import copy_into, loaded
from ._replica import NOT_FINITE, Replica


class Session(BaseSession[Held]):
    def __init__(self, replica: Replica, placement: Placement, checkpoints: Checkpoints | None, progress: Progress,
                 signals: Signals) -> None:
        super().__init__(placement, checkpoints, progress, signals)
        self.replica, self._holder = replica, Holder(placement.address is not None)
        self.may_average_sums = False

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
            changes.observe(self.status().steps, is_main=self.is_main() and self.is_saving_loop_end())
        self._read_bulletin()
        return {**changes.capture_record(), **changes.capture_posted()}

    def _with_own_changes(self, state: StateDict, steps: int) -> StateDict:
        if not self.replica.main_changes.is_used:
            return state
        return self.replica.main_changes.merged(state, steps, self.loops.behind[0] if self.loops.behind else None)

    # ---------- joining and leaving ----------

    def _on_seed(self) -> None:
        self.replica.seed = self.seed

    def _progress_in(self, checkpoint: StateDict) -> bytes:
        return bytes(loaded(checkpoint["progress"]).tolist())

    def _hash_state(self) -> int:
        return checksum({**self._capture(), "state_on_device": None})

    def close(self) -> None:
        if self.is_open:
            with contextlib.suppress(Error):  # An error may be the reason for closing.
                self._read_bulletin()
        super().close()

    def _before_finish(self) -> None:
        self.replica.discovery.search_at_end(self.loops.next_pass)
        self.raise_refusal()
        self._post_findings()

    def _after_finish(self) -> None:
        self.note_changes()  # This member may have become the main one.
        self._read_bulletin()
        self.raise_refusal(is_ending=True)  # of what a member has found in the last steps

    def _check_finite(self) -> None:
        if not self.replica.weights.are_finite():
            raise NumericError(f"the weights have {NOT_FINITE}")

    def _changed_part(self) -> str | None:
        if self.replica.may_be_swapped and not self.member.progress()[1]:
            return "the weights, perhaps for an evaluation"
        if self._held and (part := self._held.changed_part()):
            return f"{part} after its loop"
        return None

    # ---------- the state ----------

    def _capture(self, *, parameters: bool = True, agreed: dict[int, Any] | None = None) -> StateDict:
        """At a barrier a peer may have run the code after the loop already, so the state must include that."""
        held = None if self.loops.waits_before else self._held
        return {**self.loops.capture(), **self._capture_changes(), MAY_AVERAGE_SUMS: self.may_average_sums,
                "verdicts": json.dumps(self.verdicts),
                **self.replica.state.capture(parameters=parameters, agreed=agreed, held=held)}

    def _hold(self) -> Held:
        self.note_changes(is_between_loops=True)
        more = {**self.loops.capture_multiples(), **self.replica.main_changes.capture_record()}
        return self.replica.state.hold(self._holder, more)

    def _restore(self, state: StateDict, origin: Origin, steps: int) -> None:
        self.replica.restore(state, origin)
        self.replica.main_changes.restore(state, steps)
        self.loops.restore(state, origin)
        self.may_average_sums = state[MAY_AVERAGE_SUMS]
        self.verdicts |= json.loads(state["verdicts"])
        self._held = None

    def _read_weights(self, address: int) -> None:
        self.replica.weights.read(address)

    @contextlib.contextmanager
    def _keeping_weights(self) -> Iterator[None]:
        weights = self.replica.weights
        own = set_aside([tensor.detach() for tensor in weights.tensors()])
        try:
            yield
        finally:
            for tensor, value in zip(weights.tensors(), own, strict=True):
                copy_into(tensor.detach(), value)

    @contextlib.contextmanager
    def agreed_weights(self) -> Iterator[None]:
        if not (address := self.member.progress()[1]):
            yield
            return
        agreed = self.replica.state.agreed(address, is_lasting=False)
        with self._keeping_weights():
            for tensor in self.replica.weights.tensors():
                copy_into(tensor.detach(), agreed[id(tensor)])
            yield

    def keep_objects(self) -> Callable[[], None]:
        """Returns what brings those in `state` back to their present contents."""
        script = self.replica.script
        contents = script.contents(script.objects)
        before, objects = fingerprint_of(contents), set_aside(contents)

        def restore() -> None:
            if fingerprint_of(script.contents(script.objects)) != before:
                self.replica.state.load_script_objects(objects)

        return restore

    @contextlib.contextmanager
    def undoing(self, *, ends_at_step: bool) -> Iterator[None]:
        with contextlib.ExitStack() as undo:
            undo.callback(self.keep_objects())
            if not ends_at_step:
                undo.enter_context(self._keeping_weights())
            yield

    def hash_weights(self) -> int:
        return self.replica.weights.hash()

    def _before_loop(self) -> None:
        self.replica.discovery.search(is_needed=bool(self.loops.behind) or self.loops.is_first_of_phase())

    # ---------- checkpoints ----------

    def _capture_checkpoint(self, agreed: int | None = None, *, is_lasting: bool = False) -> StateDict:
        weights = self.replica.state.agreed(agreed, is_lasting=is_lasting) if agreed else None
        return {**self._capture(agreed=weights), "step": int(self.status().steps),
                "progress": torch.frombuffer(bytearray(self.member.progress()[0]), dtype=torch.uint8)}

    def _is_worth_saving(self) -> bool:
        return self.replica.leftovers.is_schedule_intact() and self.replica.weights.are_finite()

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
                 **self._capture_reference(), "loss": float(self.status().loss)}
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
        self._receive_reference(state)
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

    def _carry_out(self) -> None:
        task = self.member.task
        match task.kind:
            case Kind.STEP:
                self._apply()
            case Kind.GET_WEIGHTS | Kind.SET_WEIGHTS | Kind.GET_GRADIENT:
                self.replica.move(task)
            case Kind.HASH:
                task.hash = self.hash_weights()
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

    @property
    def has_computed(self) -> bool:
        return self.replica.has_computed

    def _take_control(self) -> None:
        self.replica.drift.forget()
        self.note_changes()

    def _needs_dry_run(self) -> bool:
        return self.replica.drift.follows_steps and not self.replica.has_computed

    def _while_passive(self) -> None:
        self.raise_refusal()

    def _next(self) -> None:
        self._post_findings()
        super()._next()

    def end_dry_run(self) -> None:
        """Takes the step that waited for it."""
        with self._signals:
            self._is_torn, self.has_dry_run = True, False
            self._apply()
            self._is_torn = False
