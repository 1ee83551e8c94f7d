# SPDX-License-Identifier: MIT
"""Runs the loop's body an extra time, to get a result for a different process or to reproduce one."""

import contextlib
import ctypes
from collections.abc import Callable, Generator, Iterator
from typing import Any, NamedTuple

from ._member import Kind
from ._randomness import task_seed
from ._results import REPETITIONS, Reference, Result
from ._session import BaseSession
from ._signals import Signals

_LAST_BODY_S = 3  # for which a signal waits


class Bodies(NamedTuple):
    """What an engine provides."""

    begin: Callable[[list[int] | None, int], Any]  # takes the samples and seed of a `Reference`; returns their data
    drop: Callable[[], None]
    confirm: Callable[[], None]  # raises an error unless the script has ended the body as it should


class Checks:
    """Each public generator yields the data for some bodies. Their `run.step` must call `end_body`."""

    def __init__(self, session: BaseSession[Any], signals: Signals, bodies: Bodies) -> None:
        self._session, self._references, self._signals, self._bodies = session, session.references, signals, bodies
        self.is_running = False  # A body has not come to its `run.step` yet.
        self._undo: contextlib.ExitStack | None = None  # until the last body of a check has ended
        self._to_keep: tuple[list[int] | None, int] | None = None  # its samples and seed, unless it is a repetition
        self._result: Result | None = None

    @property
    def is_open(self) -> bool:
        return self._undo is not None

    def _open(self, *, uses_agreed: bool = True) -> None:
        session = self._session
        with self._signals:
            self._undo = contextlib.ExitStack()
            if session.is_in_group:  # Alone, it has a checkpoint to return to.
                self._undo.enter_context(session.undoing(ends_at_step=self._signals.is_pending()))
            if uses_agreed:
                self._undo.enter_context(session.agreed_weights())

    def close(self) -> None:
        """Undoes the bodies, and carries out a task that has waited for them."""
        undo, self._undo = self._undo, None
        if undo:
            with self._signals:
                self._drop()
                undo.close()
                self._session.end_saving()

    def _drop(self) -> None:
        if self.is_running:
            self.is_running = False
            self._bodies.drop()

    def end_body(self, result: Result) -> None:
        """For `run.step`. The rest of the body is undone later."""
        self._result = result
        if self._to_keep:
            self._session.keep_result(*self._to_keep, result)
        self._drop()
        self._signals.check()

    def _body(self, samples: list[int] | None, seed: int, *, keeps: bool) -> Generator[Any, None, Result | None]:
        """Returns None if the script has stopped the run."""
        self._result, self._to_keep, self.is_running = None, (samples, seed) if keeps else None, True
        yield self._bodies.begin(samples, seed)
        self._bodies.confirm()
        return self._result if self.is_open else None

    def _provide(self, samples: list[int] | None = None, seed: int = 0, *, uses_agreed: bool = True) -> Iterator[Any]:
        self._open(uses_agreed=uses_agreed)
        yield from self._body(samples, seed, keeps=True)
        self.close()

    def _reproduce(self, expected: Reference, *, uses_agreed: bool = True) -> Iterator[Any]:
        """A generator in the script's state advances from body to body, and so shows its spread."""
        self._open(uses_agreed=uses_agreed)
        own: list[Result] = []
        while not own or (miss := expected.find_miss(own)):
            if len(own) == REPETITIONS:
                raise self._references.refusal(str(miss))
            result = yield from self._body(expected.samples, task_seed(len(own)) if own else expected.seed, keeps=False)
            if result is None:
                return
            own.append(result)
        self.close()
        self._session.restore_again()
        self._session.note_check()

    def _reproduce_if_expected(self) -> Iterator[Any]:
        expected = self._references.expected_at(self._session.weights_position())
        if expected and not self._session.loops.differs_from_saved():
            yield from self._reproduce(expected)

    def before_loop(self) -> Iterator[Any]:
        """Comes before the loop's first task."""
        session, references = self._session, self._references
        if session.loops.behind or not references.is_used:
            return
        if earlier := session.go_back_for_check():
            yield from self._reproduce(earlier, uses_agreed=False)
        if not session.is_in_group:
            return
        yield from self._reproduce_if_expected()
        if references.owes_attachment and not session.loops.saved_pass() and not session.status().is_stopped:
            references.owes_attachment, weights_hash = False, session.hash_weights()
            yield from self._provide(uses_agreed=False)
            if (reference := references.at(session.weights_position())) and not session.status().is_stopped:
                session.member.attach(reference.to_attachment(weights_hash))

    def for_task(self) -> Iterator[Any]:
        """For a task with which the session `awaits_check`."""
        session, task = self._session, self._session.member.task
        session.awaits_check, position = False, session.weights_position()
        if task.kind == Kind.SAVE:
            yield from self._provide()
            return
        if task.kind == Kind.ATTACHMENT:
            with session.agreed_weights():
                data, weights_hash = ctypes.string_at(task.state, task.state_len), session.hash_weights()
            self._references.receive(Reference.from_attachment(data, position, weights_hash), None)
        yield from self._reproduce_if_expected()

    @property
    def is_due_for_checkpoint(self) -> bool:
        """Ask at the end of a body. After a signal, and in rounds, no later micro-batch has the weights to be saved."""
        session = self._session
        is_due_in_rounds = session.is_in_group and session.is_checkpoint_due() and session.has_agreed_weights()
        return (is_due_in_rounds or self._signals.is_pending()) and session.lacks_reference()

    def for_checkpoint(self) -> Iterator[Any]:
        session, task = self._session, self._session.member.task
        samples, seed = None, 0
        with self._signals:
            if not session.is_in_group:
                session.save_before_leaving()  # The body may change the script's state.
                if task.kind == Kind.STEP:
                    session.advance(is_in_loop=True)
                samples, seed = session.member.samples(), task.seed
            if self._signals.is_pending():
                self._signals.start_grace(_LAST_BODY_S)
        yield from self._provide(samples, seed)

    # ---------- the loop's own micro-batches ----------

    @property
    def wants_result(self) -> bool:
        """Whether to call `take_result` for the COMPUTE task."""
        session, references = self._session, self._references
        if references.is_used and session.member.task.may_save:
            return not references.at(session.weights_position())
        return references.is_wanted

    def take_result(self, result: Result, has_reported: bool) -> bool:
        """Returns False if the micro-batch must be dropped, and come again after a check.

        `has_reported` if `run.every` was True in its body, as it never is in a repetition.
        """
        session = self._session
        expected = self._references.expected_at(session.weights_position())
        if expected and expected.samples == session.member.samples():
            if expected.find_miss([result]):
                session.awaits_check = True
                session.restore_again()
                return False
            session.note_check()
        if has_reported or session.has_agreed_weights():  # In rounds, the member's weights are ahead of those.
            self._references.note_sizes(result)
        else:
            session.keep_result(session.member.samples(), session.member.task.seed, result)
        return True
