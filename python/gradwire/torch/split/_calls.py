# SPDX-License-Identifier: MIT
"""Keeps the scripts of all ranks at the same call while ranks come and go.

DESIGN: every rank records the result of each collective call since the latest step, including that step. A view may
end when only some ranks have completed a call. In the next view all take the longest record, and a rank that is behind
gets its results from there instead of making the calls. A newcomer starts at that step in the same way. So a call is
carried out only when all ranks of the view are in it, and no script sees a step twice.

Until a rank that has missed a step asks for one, it is *late*: it stays out of the views, and its calls do nothing.
"""
from collections.abc import Callable
from typing import Any

from ... import errors
from ._member import Changed
from ._membership import Membership

STEP, OPEN = "step", "open"


class Calls:
    def __init__(self, membership: Membership, open_model: Callable[[list[bool]], None]) -> None:
        """All ranks call `open_model` if any has not got the model yet, with a flag for each that has."""
        self._membership, self._open_model = membership, open_model
        self.step = 0  # with which the record begins; 0: with the block
        self._record: list[list[Any]] = []  # the kind, result, and name of the error or None
        self._done = 0  # calls of the record that this rank has made
        self._has_view = self.is_late = False
        self._has_missed_steps = False  # so its script may count them differently
        self._missed: list[bool] = []  # that flag of each rank

    def end_view(self) -> None:
        """All ranks call it at the same point. The coordinator can then admit newcomers."""
        self._has_view = False
        self._membership.update(ended_view=self._membership.group.view)

    def _settle(self, kind: str) -> None:
        self._membership.take_view()
        self._missed = []
        states = self._membership.group.gather([self.step, self._record, kind != OPEN])
        are_open = [state[2] for state in states]
        if not all(are_open):
            self._open_model(are_open)
        step, record, _ = max(states, key=lambda state: (state[0], len(state[1])))
        if step > self.step and kind != STEP:
            self.is_late = True
            self._membership.update(wants_view=False)
            return
        self._has_missed_steps |= step > self.step + 1 or step > self.step == 0
        if step > self.step or self.is_late:
            self._done = 0 if step > self.step else len(record)
        self.step, self._record, self._has_view, self.is_late = step, record, True, False

    def open(self) -> None:
        while not (self._has_view or self.is_late):
            try:
                self._settle(OPEN)
            except Changed:
                self._has_view = False

    def _recorded(self, kind: str) -> Any:
        recorded, result, error = self._record[self._done]
        self._done += 1
        if recorded != kind:
            raise errors.MismatchError(f"this rank's next call is {kind}, but that of the others was {recorded}; all "
                                       "ranks must make the same calls")
        if error:
            raise getattr(errors, error, errors.PeerError)(result)
        return result

    def _check_kind(self, kind: str) -> None:
        """A rank that has missed steps must leave if its call differs. Without such a rank, this costs nothing."""
        group = self._membership.group
        if not self._missed:
            self._missed = group.gather(self._has_missed_steps)
        if not any(self._missed):
            return
        kinds = group.gather(kind)
        usual = kinds[self._missed.index(min(self._missed))]
        if kind != usual:
            raise errors.MismatchError(f"this rank's next call is {kind}, but that of the others is {usual}; it has "
                                       "joined late, so decide by run.steps instead of counting the loop's turns")
        if len(set(kinds)) > 1:
            raise Changed

    def _carry_out(self, kind: str, function: Callable[[], Any]) -> Any:
        self._check_kind(kind)
        try:
            result = function()
        except Exception as error:
            self._record.append([kind, str(error), type(error).__name__])
            self._done += 1
            raise
        if kind == STEP:
            self.step, self._record = result[0], []
        self._record.append([kind, result, None])
        self._done = len(self._record)
        return result

    def make(self, kind: str, function: Callable[[], Any]) -> Any:
        """Calls `function` again in each new view. Its result is JSON, and for a step a list that begins with the
        step's number. None if this rank is late."""
        while kind == STEP or not self.is_late:
            try:
                if not self._has_view:
                    self._settle(kind)
                elif self._done < len(self._record):
                    return self._recorded(kind)
                else:
                    return self._carry_out(kind, function)
            except Changed:
                self.end_view()
        return None
