# SPDX-License-Identifier: MIT
"""The results that a member hands on with its state, and the one that it has to reproduce.

DESIGN: a process reproduces one result before any gradient of its own is used. It gets that in one of three ways:

- Beside a checkpoint lies the result of the next micro-batch that was computed, or else that of the spare.
- A state for a peer includes one, for which the donor's loop runs an extra body.
- A state from outside a loop can have none. Its donor then attaches one when it opens the next loop, as the main member
  does for the first.
"""

from pathlib import Path

from ..errors import MismatchError
from ._checkpointing import SUFFIXES
from ._checkpoints import REFERENCE
from ._results import Position, Reference, Result
from ._settings import Origin


class References:
    def __init__(self, *, is_used: bool) -> None:
        self.is_used = is_used
        self.is_checked = not is_used  # This process has reproduced a result.
        self.owes_attachment = False
        self.is_wanted = is_used  # from the next micro-batch: for a checkpoint, or as the run's first
        self._first_sizes = [0.0, 0.0]
        self._latest: Reference | None = None
        self._is_own = False
        self._origin: Origin = None  # of one that is not

    def at(self, position: Position) -> Reference | None:
        return self._latest if self._latest and self._latest.position == position else None

    def expected_at(self, position: Position) -> Reference | None:
        return None if self.is_checked or self._is_own else self.at(position)

    def forget(self) -> None:
        """The weights may have changed without a step."""
        self._latest = None

    def note_sizes(self, result: Result) -> None:
        self._first_sizes = [first or size for first, size in zip(self._first_sizes, result.sizes(), strict=True)]
        self.is_wanted = False

    def add(self, position: Position, samples: list[int] | None, seed: int, result: Result) -> Reference:
        self.note_sizes(result)
        self._latest, self._is_own = Reference(position, samples, seed, result, self._first_sizes), True
        return self._latest

    def receive(self, reference: Reference | None, origin: Origin) -> None:
        self._latest, self._is_own, self._origin = reference, False, origin
        if reference:
            self._first_sizes = reference.first_sizes

    def refusal(self, miss: str) -> MismatchError:
        causes = "an imported module, a file, or the order of a set"
        if not self._origin:
            return MismatchError(
                f"this member computes a different function than the run: for the same weights and samples, {miss}. "
                f"Look for what differs between the machines, such as {causes}"
            )
        paths = [Path(self._origin).with_suffix(suffix) for suffix in SUFFIXES]
        return MismatchError(
            f"the script computes a different function than when it wrote {self._origin}: for the same weights and "
            f"samples, {miss}. Something has changed, such as {causes}. To start anew, delete "
            f"{' and '.join(path.name for path in paths if path.exists())}. To continue with the change, delete "
            f"{REFERENCE} beside that checkpoint"
        )
