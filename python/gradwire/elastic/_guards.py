# SPDX-License-Identifier: MIT
"""Refuses a script whose result would depend on which members run it, or on where it was resumed.

DESIGN: within a loop, the model and the state change only in a step, and a step depends on nothing but them, its
gradient and its number. A member that joins or resumes then has nothing to replay. These checks find out by experiment
whether a script keeps to that.
"""

import math
import time
from collections.abc import Callable
from typing import NamedTuple

import numpy as np

from ..errors import InputError
from ._layout import Layout
from ._tree import Array, Entries, Tree, are_equal

_TIME_SHARE = 0.005  # that the checks of a long run may take
_FIRST_CHECKS = 4
_STEPS_TO_DOUBT, _STEPS_TO_CHANGE, _UNWATCHED_STEPS = 3, 10, 256
_DOUBT_GROWTH = 4  # of the steps after which a step is repeated again
_REPETITIONS = 10  # Random losses are in order once in 1.8 million times.
_STEADY_GROWTH = 0.05  # the difference between two increments, as a part of one
_ROUNDING = 1e-3  # of an array's norm; `exp` and the like differ between CPUs

Update = Callable[[list[Array]], object]


class Seal:
    """Notices a change between `close` and `open`. It hashes everything, so it checks only some of those periods."""

    def __init__(self, tree: Tree, advice: str) -> None:
        self._tree, self._advice = tree, advice
        self._hashes: dict[str, int] | None = None
        self._due = 0.0
        self.forced_checks = _FIRST_CHECKS

    def close(self) -> None:
        start = time.monotonic()
        if self.forced_checks or start >= self._due:
            self.forced_checks = max(self.forced_checks - 1, 0)
            self._hashes = self._tree.hashes()
            self._due = start + 2 * (time.monotonic() - start) / _TIME_SHARE

    def find_change(self) -> str | None:
        hashes = self._hashes
        return None if hashes is None else _first_difference(hashes, self._tree.hashes())

    def open(self) -> None:
        if name := self.find_change():
            raise InputError(f"{name} has changed outside of a step, which other members would miss; {self._advice}")
        self._hashes = None

    def forget(self) -> None:
        self._hashes = None


class Movement:
    """Notices that the script trains other arrays than those that it has passed.

    An array that steps do not change raises only a doubt: the run may have converged, or have a rate of 0. The same
    step is then repeated from the same model and state. If its loss keeps moving one way, something else is learning.
    """

    def __init__(self, tree: Tree, layout: Layout, *, is_function: bool, has_update: bool) -> None:
        """A step of the script's own may change what cannot be undone, so it is repeated only if no array moves."""
        self._tree, self._is_function, self._needs_each = tree, is_function, has_update and not is_function
        self._names = frozenset(slot.name for slot in layout.slots if slot.stop > slot.start)
        self._unchanged = self._names  # It is empty while no step is watched.
        self._hashes: dict[str, int] | None = None
        self._steps = 0  # since the watch began or ended
        self._has_moved = False
        self._doubt_after = _STEPS_TO_DOUBT
        self._losses: list[float] = []  # of the repetitions

    def note_training(self) -> None:
        """The model comes from a run that has taken steps."""
        self._needs_each, self._has_moved = False, True

    def watch_again(self) -> None:
        """The script may have replaced its containers since."""
        if not (self._unchanged or self._is_function):
            self._unchanged, self._needs_each, self._steps = self._names, False, 0
            self._doubt_after = _STEPS_TO_CHANGE

    def before_step(self, gradient: list[Array] | None = None) -> None:
        if self._steps >= _UNWATCHED_STEPS:
            self.watch_again()
        is_near = self._doubt_after - self._steps <= _STEPS_TO_CHANGE
        is_watched = self._unchanged and is_near and (gradient is None or any(array.any() for array in gradient))
        self._hashes = self._tree.hashes() if is_watched else None
        self._steps += not (self._unchanged and is_near)

    def after_step(self) -> None:
        if self._hashes is None:
            return
        now = self._tree.hashes()
        changed = {name for name in self._unchanged if now[name] != self._hashes[name]}
        self._unchanged = frozenset() if changed and not self._needs_each else self._unchanged - changed
        self._has_moved |= bool(changed)
        self._steps += 1

    @property
    def is_in_doubt(self) -> bool:
        """Call `add_repetition` while this holds."""
        return bool(self._unchanged) and self._steps >= self._doubt_after

    def add_repetition(self, loss: float | None) -> None:
        self._losses.append(math.nan if loss is None else loss)
        changes = np.diff(self._losses)
        is_steady = bool((changes < 0).all() or (changes > 0).all())
        if not self._has_moved and self._steps >= _STEPS_TO_CHANGE:
            # A model that has never changed passes only if nothing else does, as with a rate of 0.
            if loss is None or changes.any():
                self._refuse(", and the script gives no loss" if loss is None else ", although the loss changes")
            is_steady = len(self._losses) < _REPETITIONS
        if not is_steady:
            self._losses, self._doubt_after = [], _DOUBT_GROWTH * self._steps
        elif len(self._losses) == _REPETITIONS:
            self._refuse(", although the script is learning")

    def _refuse(self, detail: str) -> None:
        raise InputError(
            f"{self._steps} steps have not changed {min(self._unchanged)}{detail}. If your code replaces arrays or "
            "lists, pass a function that returns the present ones, as in Elastic(lambda: (net.weights, net.biases)). "
            "What `update` returns is not used"
        )


class _Step(NamedTuple):
    """One call of `update`."""

    update: Update
    gradient: list[Array]
    before: Entries


class UpdateTrial:
    """Tries `update` at the first step that changes the model, and repeats that step once at the next."""

    def __init__(self, tree: Tree, layout: Layout) -> None:
        self._tree, self._layout = tree, layout
        self._steps_left = _STEPS_TO_CHANGE
        self._earlier: tuple[_Step, Entries, int] | None = None  # with its results, and its loop
        self.needs_elementwise = False

    @property
    def is_pending(self) -> bool:
        return self._steps_left > 0

    def _results(self, step: _Step) -> Entries:
        """Leaves the model and the state as they are."""
        present = self._tree.copy()
        self._tree.set(step.before)
        step.update([array.copy() for array in step.gradient])
        results = self._tree.copy()
        self._tree.set(present)
        return results

    def _check_repetition(self, first: Entries, second: Entries) -> None:
        if name := _first_difference(first, second):
            raise InputError(
                f"`update` gave two different results for {name} from the same model, state, gradient and step, so "
                "members would differ. Pass all that it changes, such as momentum, as state=. Compute counters, rates "
                "and seeds from the step that it gets, and not in the loop's body"
            )

    def _check_use_of_gradient(self, step: _Step, expected: Entries) -> None:
        negated = step._replace(gradient=[np.asarray(-array) for array in step.gradient])
        if any(array.any() for array in step.gradient) and not _first_difference(expected, self._results(negated)):
            raise InputError(
                "`update` does not use the gradient that it gets. A gradient that the layers have kept is only that of "
                "one micro-batch"
            )

    def _check_elementwise(self, step: _Step, expected: Entries) -> None:
        """A rule that transforms whole matrices amplifies the errors of compression. A changed sign keeps all norms."""
        gradient = list(step.gradient)
        number = max(range(len(gradient)), key=lambda each: gradient[each].size)
        gradient[number] = flipped = gradient[number].copy()
        flipped.flat[np.abs(flipped).argmax()] *= -1
        name = self._layout.slots[number].name
        if np.count_nonzero(self._results(step._replace(gradient=gradient))[name] != expected[name]) > 1:
            raise InputError(
                f"`update` mixes the values of {name}, as Muon and Shampoo do, so mode auto could compress its "
                'gradient too much; leave out mode, or pass codec="rot8"'
            )

    def before_step(self, update: Update, gradient: list[Array], loop: int) -> None:
        """Between two loops, a script may well change a variable that `update` reads, such as the epoch's rate."""
        self._steps_left -= 1
        earlier, self._earlier = self._earlier, None
        if earlier:
            self._steps_left = 0
            if earlier[2] == loop:
                self._check_repetition(earlier[1], self._results(earlier[0]))
            return
        step = _Step(update, [array.copy() for array in gradient], self._tree.copy())
        results = self._results(step)
        self._check_repetition(results, self._results(step))
        if _first_difference({slot.name: step.before[slot.name] for slot in self._layout.slots}, results):
            self._check_use_of_gradient(step, results)
            if self.needs_elementwise:
                self._check_elementwise(step, results)
            self._earlier, self._steps_left = (step, results, loop), 1


def _first_difference(first: Entries, second: Entries) -> str | None:
    return next((name for name, each in first.items() if not are_equal(each, second.get(name))), None)


def check_accumulation(gradients: list[Array]) -> None:
    """Takes those of three bodies, of which the last two are equal. Each of those adds the same to a buffer."""
    first, second = np.diff(gradients, axis=0)
    if np.linalg.norm(second - first) < _STEADY_GROWTH * np.linalg.norm(first):
        raise InputError(
            "each micro-batch's gradient includes those before it; set it to zero before each backward pass, and not "
            "in `update`"
        )


def check_drift(own: Entries, theirs: Entries) -> None:
    """Takes the weights of two members after the same steps, in which they have applied the same gradients."""
    for name, array in own.items():
        if np.linalg.norm(np.ravel(np.subtract(array, theirs[name]))) > _ROUNDING * np.linalg.norm(np.ravel(array)):
            raise InputError(
                f"{name} differs between members by more than rounding, so `update` uses a variable that they do not "
                "share. Keep it in state=, or compute it from the step"
            )
