# SPDX-License-Identifier: MIT
"""Where a script is among its loops, and where the state that it has loaded belongs.

A script that resumes or joins starts from its first line, with a state from a later loop. `run.epochs` jumps to the
epoch of that loop. Any other code before it runs again, so the state is restored a second time when the loop begins.
"""
from typing import Any, NamedTuple

from ._settings import Origin, StateDict, mismatch

Settings = dict[str, int]
STEPS_MAX = 2**53


def steps_of(settings: Settings) -> int:
    return settings.get("steps") or settings["epochs"] * -(-settings["samples"] // settings["batch"])


class RunningEpochs(NamedTuple):
    """A call of run.epochs that the script is inside."""

    epochs: int
    epoch: int
    first_pass: int  # of the call
    epoch_pass: int  # the first of that epoch


class Loops:
    def __init__(self) -> None:
        self.next_pass = 0  # the number of the running loop, or between loops, of the next one
        self.behind: tuple[StateDict, Origin] | None = None  # a loaded state that the script has not reached yet
        self.has_skipped = False  # an empty loop, whose surrounding code may have decided to end the run
        self._passes: list[Settings] = []  # the arguments of each loop so far
        self._own: dict[int, Settings] = {}  # those of this script, which differ from a peer's with own_data
        self._must_jump = False  # to the position, although no state has to be restored there
        self._begun = -1  # the latest loop that the script has begun
        self._known = 0  # of those, how many came with a state
        self._origin: Origin = None  # of that state
        # For each call of run.epochs, by its first pass and its number among such: the epoch, or None after the
        # last, and the pass at which that began.
        self._epochs: dict[tuple[int, int], tuple[int | None, int]] = {}
        self._counts: dict[tuple[int, int], int] = {}  # the argument of each of those calls
        self._position: dict[str, Any] = {"pass": 0, "epochs": {}, "is_ending": False}
        self.waits_before: tuple[int, int] | None = None  # the call of run.epochs that is at a barrier
        self._multiples: dict[int, int] = {}  # by the argument of run.every: those that it has reported
        self._reported: set[int] = set()  # since the last micro-batch
        self._first_step = 0  # from which `_multiples` are known

    # ---------- the state ----------

    def _own_passes(self) -> list[Settings]:
        return [self._own.get(number, each) for number, each in enumerate(self._passes)]

    def capture(self) -> StateDict:
        position = self._position
        if self.waits_before:  # the moment before that call yields
            position = {"pass": self.next_pass, "epochs": self._epochs, "is_ending": False, "before": self.waits_before}
        return {"passes": self._own_passes(), "loop": position, **self.capture_multiples()}

    def capture_multiples(self) -> StateDict:
        return {"multiples": dict(self._multiples)}

    def restore(self, state: StateDict, origin: Origin) -> None:
        """Keeps the state, whose tensors are in its open file, until the script has come as far."""
        self.behind, self.waits_before = (state, origin), None
        self._known, self._origin = len(state["passes"]), origin
        self._passes[:self._known] = state["passes"]  # its member may not have begun this script's loop yet
        self._position = state["loop"]
        self._multiples, self._first_step = dict(state["multiples"]), state.get("multiples_from", 0)

    def start_over(self) -> None:
        """Follows loops that were skipped without the script. Its first call of run.epochs jumps to their position."""
        self.note_position()
        self.next_pass, self._epochs, self._begun, self._must_jump = 0, {}, -1, True

    def is_open(self) -> bool:
        """Whether the script has begun the loop `next_pass`."""
        return self._begun == self.next_pass

    def has_arrived(self) -> bool:
        return self.next_pass >= self._position["pass"]

    def has_passed(self) -> bool:
        return bool(self.next_pass > self._position["pass"])

    def is_ending(self) -> bool:
        """Whether the state is from a script that had come to the end of its block."""
        return bool(self._position["is_ending"])

    def note_position(self, *, is_ending: bool = False) -> None:
        """The state now includes all that the script has done."""
        self._position = {"pass": self.next_pass, "epochs": dict(self._epochs), "is_ending": is_ending}

    def is_before_epoch(self, call: tuple[int, int]) -> bool:
        """Whether the loaded state is from the barrier of that call of run.epochs, and of this epoch."""
        return bool(self._position.get("before") == call and self._position["epochs"][call] == self._epochs[call])

    # ---------- run.batches ----------

    def check_pass(self, settings: Settings, old_hash: int) -> None:
        """A resumed run skips the passes that it has completed, so they must be the same ones.

        A pass that began with only the hash of a few samples keeps it."""
        self._begun, self._own[self.next_pass] = self.next_pass, settings
        if self.next_pass >= self._known:
            self._passes[self.next_pass:] = [dict(settings)]
            return
        saved = self._passes[self.next_pass]
        if saved["data_hash"] == old_hash:
            settings["data_hash"] = old_hash
        for key, own in settings.items() if self._origin else ():  # the library compares those of a group
            if saved.get(key, 0) != own:
                raise mismatch(self._origin, f"{key}: {saved.get(key, 0)}", f"{key}: {own}")

    def saved_pass(self) -> Settings:
        """The arguments of the loop `next_pass` in a loaded state; empty if that had not begun it."""
        return self._passes[self.next_pass] if self.next_pass < self._known else {}

    def differs_from_saved(self) -> bool:
        """Whether the running loop has other arguments than in a peer's state, which the library will report."""
        return self.saved_pass() not in ({}, self._own.get(self.next_pass))

    def earlier_passes(self) -> list[Settings]:
        """The arguments of the loops before `next_pass`, including those that the script has skipped."""
        return self._own_passes()[:self.next_pass]

    def begun_passes(self) -> list[Settings]:
        """Returns the arguments of those loops and of the running one."""
        return self._passes[:self.next_pass + 1]

    def steps_here(self, steps: int) -> int:
        """Of the run's `steps`, those that it had taken when it came to the script's position."""
        if not (self.behind and self.has_skipped):
            return steps
        return min(steps, sum(map(steps_of, self._passes[:self.next_pass])))

    # ---------- run.epochs ----------

    def open_epochs(self, count: int = 0) -> tuple[int, int]:
        call = self.next_pass, sum(first == self.next_pass for first, _ in self._epochs)
        self._epochs[call] = 0, self.next_pass
        self._counts[call] = count
        return call

    def enter_epoch(self, call: tuple[int, int], epoch: int) -> int | None:
        """Returns that epoch, a later one, or None if the loaded state is from after the last."""
        saved, first_pass = self._position["epochs"].get(call, (0, 0)) if self.behind or self._must_jump else (0, 0)
        self._must_jump = False
        if saved is not None and saved <= epoch:
            self._epochs[call] = epoch, self.next_pass
            return epoch
        self._epochs[call] = saved, first_pass
        self.next_pass, self.has_skipped = first_pass, False
        return saved

    def is_first_of_phase(self) -> bool:
        """Whether the next loop is the first of the block, or of a call of run.epochs."""
        return self.next_pass == 0 or any(first == self.next_pass for first, _ in self._epochs)

    def epoch(self) -> int:
        """The highest that a call of run.epochs is in."""
        return max((epoch or 0 for epoch, _ in self._epochs.values()), default=0)

    def is_in_epochs(self) -> bool:
        return any(epoch is not None for epoch, _ in self._epochs.values())

    def running_epochs(self) -> list[RunningEpochs]:
        """Returns the outermost call first."""
        return [RunningEpochs(self._counts[call], epoch, call[0], epoch_pass)
                for call, (epoch, epoch_pass) in self._epochs.items() if epoch is not None]

    def steps_of_epochs(self) -> int:
        """Assumes that each further epoch repeats the loops that this one has begun, or the mean earlier one's."""
        steps = list(map(steps_of, self.begun_passes()))
        total = sum(steps)
        for call in reversed(self.running_epochs()):
            before_epoch = sum(steps[:call.epoch_pass])
            earlier_mean = sum(steps[call.first_pass:call.epoch_pass]) // max(call.epoch, 1)
            per_epoch = max(total - before_epoch, earlier_mean)
            total = before_epoch + per_epoch * (call.epochs - call.epoch)
        return total

    def close_epochs(self, call: tuple[int, int]) -> None:
        self._epochs[call] = None, self.next_pass

    # ---------- run.every ----------

    def has_crossed(self, period: int, steps: int) -> bool:
        if steps // period > self._multiples.get(period, self._first_step // period):
            self._multiples[period] = steps // period
            self._reported.add(period)
        return period in self._reported

    def forget_reports(self) -> bool:
        """Returns whether there were any."""
        has_reported = bool(self._reported)
        self._reported.clear()
        return has_reported
