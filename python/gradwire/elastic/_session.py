# SPDX-License-Identifier: MIT
"""One process's part in a run: carries out the library's tasks on a script's arrays."""

import contextlib
import ctypes
import functools
import math
import time
from collections.abc import Callable, Iterator
from typing import Any

import numpy as np

from .._elastic._checkpoints import Checkpoints
from .._elastic._console import Progress
from .._elastic._launch import Placement
from .._elastic._member import Kind, Task, Verdict
from .._elastic._session import BaseSession
from .._elastic._settings import Origin, StateDict
from .._elastic._signals import Signals
from .._terminal import log
from ..errors import NumericError
from ._gradients import Gradients
from ._guards import Movement, Seal, UpdateTrial, check_drift
from ._layout import Layout, floats_at
from ._stored import decode, pieces_of
from ._tree import Array, Tree, checksum, is_function

Update = Callable[[Any, int], object]

_OBSERVE_EVERY_S = 0.05
_CHECKS_AFTER_DRIFT = 64  # The library compares the members' weights every 32 steps.
_CHANGING = (Kind.STEP, Kind.SET_WEIGHTS, Kind.LOAD, Kind.RESTORE)


def _state_of(task: Task) -> bytes:
    """ctypes.string_at takes its length as a C int."""
    return bytes((ctypes.c_char * task.state_len).from_address(task.state))


class Replica:
    """What the script has given to Elastic."""

    def __init__(self, model: Any, state: Any, update: Update | None) -> None:
        self.tree, self.update = Tree(model, state), update
        self.layout = Layout(self.tree)
        self.gradients = Gradients(self.layout)
        self.movement = Movement(self.tree, self.layout, is_function=is_function(model), has_update=update is not None)
        place = "in `update`" if update else "before run.step()"
        self.seal = Seal(self.tree, f"change the model and the state {place}, or between two loops")
        self.trial = UpdateTrial(self.tree, self.layout)


class Session(BaseSession[StateDict]):
    def __init__(
        self,
        replica: Replica,
        placement: Placement,
        checkpoints: Checkpoints | None,
        progress: Progress,
        signals: Signals,
    ) -> None:
        super().__init__(placement, checkpoints, progress, signals)
        self.replica, self._tree = replica, replica.tree
        self.is_in_loop = False
        self.is_stepping = False  # The script's own step may have begun to change the model.
        self._has_computed = False
        self._exact_steps = -1  # after this member's latest step, if all members have taken that alike
        self._observed = 0.0
        self._lent = b""  # to the library, until its next call

    # ---------- the state ----------

    def _capture(self, *, has_weights: bool = True) -> StateDict:
        """At a barrier a peer may have run the code after the loop already, so the state must include that."""
        held = None if self.loops.waits_before else self._held
        state = {**self.loops.capture(), "verdicts": self.verdicts, **(held or {"entries": self._tree.entries()})}
        if not has_weights:
            state["entries"] = {name: each for name, each in state["entries"].items() if name.startswith("state")}
        return state

    def _hold(self) -> StateDict:
        return {**self.loops.capture_multiples(), "entries": self._tree.copy()}

    def _restore(self, state: StateDict, origin: Origin, steps: int) -> None:
        self._tree.set(state["entries"])
        self.loops.restore(state, origin)
        self.verdicts |= state["verdicts"]
        self._held = None
        self.replica.seal.forget()
        if steps:
            self.replica.movement.note_training()

    def _read_weights(self, address: int) -> None:
        self._tree.set(self.replica.layout.weights_at(address))
        self.replica.seal.forget()

    @contextlib.contextmanager
    def agreed_weights(self) -> Iterator[None]:
        if not (address := self.member.progress()[1]):
            yield
            return
        own = self._tree.copy()
        self._tree.set(self.replica.layout.weights_at(address))
        self.replica.seal.forget()
        try:
            yield
        finally:
            self._tree.set(own)

    def undoing(self, *, ends_at_step: bool) -> contextlib.AbstractContextManager[None]:
        """The script may change nothing outside a step, and a step of its own is undone with its body."""
        return contextlib.nullcontext()

    def hash_weights(self) -> int:
        entries = self._tree.entries()
        return checksum(entries[slot.name] for slot in self.replica.layout.slots) << 1  # Bit 0 is ignored.

    def _capture_checkpoint(self, agreed: int | None = None, *, is_lasting: bool = False) -> StateDict:
        state = self._capture()
        if agreed:
            state["entries"] = state["entries"] | self.replica.layout.weights_at(agreed)
        return {**state, "step": int(self.status().steps), "progress": self.member.progress()[0]}

    def _progress_in(self, checkpoint: StateDict) -> bytes:
        return bytes(checkpoint["progress"])

    def _hash_state(self) -> int:
        return checksum(self._tree.entries().values())

    def _weights(self) -> list[Any]:
        entries = self._held["entries"] if self._held else self._tree.entries()
        return [entries[slot.name] for slot in self.replica.layout.slots]

    def _is_worth_saving(self) -> bool:
        return all(np.isfinite(array).all() for array in self._weights())

    def _check_finite(self) -> None:
        if not self._is_worth_saving():
            raise NumericError("the weights have NaN or infinity; lower the learning rate, or check the data")

    def _changed_part(self) -> str | None:
        if self.is_stepping and not self.member.progress()[1]:
            return "the model in a step that did not end"
        return self.replica.seal.find_change()

    # ---------- the library's tasks ----------

    @property
    def has_computed(self) -> bool:
        return self._has_computed

    def note_body(self) -> None:
        self._has_computed = True

    def _update_progress(self) -> None:
        """That takes as long as a small network's whole step."""
        if (now := time.monotonic()) >= self._observed + _OBSERVE_EVERY_S:
            self._observed = now
            super()._update_progress()

    def call_update(self, step: int, arrays: list[Array]) -> None:
        assert self.replica.update
        self.replica.update(self.replica.layout.in_form(arrays), step)

    def _run_update(self, task: Task) -> None:
        replica, step = self.replica, task.step
        if self.is_in_group and not task.is_synchronous:  # A local step's number is an estimate.
            step = min(step, (self.status().steps_total or step + 1) - 1)
        gradient = replica.gradients.take_step(task)
        replica.movement.before_step(gradient)
        if replica.trial.is_pending:
            replica.trial.before_step(functools.partial(self.call_update, step), gradient, self.loops.next_pass)
            if replica.trial.needs_elementwise and not replica.trial.is_pending:
                self.member.judge_rounds(Verdict.PASSED, "`update` treats each value by itself")
        start = time.perf_counter()
        self.call_update(step, gradient)
        task.seconds = time.perf_counter() - start
        self._exact_steps = task.step + 1 if task.is_synchronous else -1
        replica.movement.after_step()

    def _lend(self, task: Task, state: StateDict) -> None:
        self._lent = b"".join(pieces_of(state))
        task.state, task.state_len = ctypes.cast(ctypes.c_char_p(self._lent), ctypes.c_void_p), len(self._lent)

    def _load(self, state: StateDict) -> None:
        status, names = self.status(), [slot.name for slot in self.replica.layout.slots]
        is_comparable = status.steps == self._exact_steps and state["loop"]["pass"] == self.loops.next_pass
        if status.realignments > self._realignments and is_comparable and names[0] in state["entries"]:
            check_drift(dict(zip(names, self._weights(), strict=True)), state["entries"])
        self._restore(state, None, status.steps)
        self._receive_reference(state)
        self._loaded_loss = status.steps, float(state.get("loss", math.nan))
        self.progress.restart(self.position())
        log(f"took the group's state at step {status.steps}")
        if status.realignments > self._realignments:
            self._realignments, self.replica.seal.forced_checks = status.realignments, _CHECKS_AFTER_DRIFT
            log("the weights had differed; `update` may round differently here, or use a value that is not in state=")

    def _change(self, task: Task) -> None:
        if task.kind == Kind.STEP:
            if self.replica.update:
                self._run_update(task)
            self.loops.behind = self._held = None
            self._has_computed = False
            self.updates += 1
        elif task.kind == Kind.SET_WEIGHTS:
            self.replica.layout.set_weights(task.first, floats_at(task.vector, task.floats))
        elif task.kind == Kind.LOAD:
            self._load(decode(_state_of(task), "the group's state"))
        else:
            self._tree.set(decode(_state_of(task), "the state to return to")["entries"])
            self._held = None
            if self.checkpoints:  # The latest one would lead into the same rounds again.
                self.checkpoints.timer.expire()

    def _carry_out(self) -> None:
        task, replica, self._lent = self.member.task, self.replica, b""
        if task.kind in _CHANGING:
            replica.seal.open()
            self._change(task)
            if self.is_in_loop and not task.more_follow:
                replica.seal.close()
            return
        match task.kind:
            case Kind.GET_GRADIENT:
                replica.gradients.write_range(task)
            case Kind.GET_WEIGHTS:
                replica.layout.get_weights(task.first, floats_at(task.vector, task.floats))
            case Kind.HASH:
                task.hash = self.hash_weights()
            case Kind.SAVE:
                state = {**self._capture(has_weights=not task.vector), **self._capture_reference()}
                self._lend(task, {**state, "loss": str(self.status().loss)})
            case Kind.KEEP:
                self._lend(task, self._capture(has_weights=False))
            case Kind.SAVE_RESULT:
                assert self.checkpoints
                self._check_finite()
                task.state_len = self.checkpoints.save_result(self._capture_checkpoint())
            case Kind.NONE:
                self._placement.report_failure()
