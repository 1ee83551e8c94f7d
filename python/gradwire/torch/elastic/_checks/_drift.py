# SPDX-License-Identifier: MIT
"""Finds what a script changes besides the optimizer's step, and so what could come to differ between members."""
from collections.abc import Callable, Sequence

import numpy as np
from numpy.typing import NDArray

from ..._hyperparameters import Hyperparameters
from ..._internals import version_of
from ._comparison import Comparison
from ._findings import Findings
from .._fingerprints import fingerprints, is_checked
from ...._elastic._member import Status
from ._plateaus import plateau_schedulers
from .._script_state import ScriptState
from .._weights import Weights

_UNCHECKED = -1.0  # in place of a probe
_STATE_TOLERANCE = 0.01  # of an object's norm; a metric may be computed in 16 bits, and on different hardware
_LAST_STEPS = 2  # of a pass are compared, since the very last may be too short to be divided


class Drift:
    """A synchronous step carries notes from its first micro-batch: the hyperparameters, which every member then
    uses, and at some steps the probes of the script's state, which every member compares with its own."""

    def __init__(self, weights: Weights, hyperparameters: Hyperparameters, script: ScriptState, warnings: Findings,
                 unshared: Callable[[str, str], None], comparison: Comparison) -> None:
        self._comparison = comparison
        self.is_hashed = False  # the library compares the weights in the coming step, and may then align them
        self._weights, self._hyperparameters, self._script = weights, hyperparameters, script
        self._warnings, self._unshared = warnings, unshared
        self.notes_count = len(hyperparameters.names) + len(script.objects)
        self.follows_steps = bool(script.objects)  # the loop's body changes something once for each step
        self._stepped: tuple[list[float], list[int]] | None = None  # hyperparameters and versions, after the step
        self._values: list[int] | None = None  # fingerprints of the parameters, when the script got control
        self._noted: dict[str, int] = {}  # fingerprints of the script's state, with this member's latest notes
        self._assigned: list[float] | None = None  # hyperparameters that the script has not touched
        self._edited: str | None = None  # a parameter that micro-batches change
        self._is_suspicious = False  # the weights have differed, so the next step is checked too
        self._latest_assignment: int | None = None  # a step for which the script has set a hyperparameter in two ways

    def _versions(self) -> list[int]:
        return [version_of(parameter) for parameter in self._weights.parameters]

    def _changed(self) -> str | None:
        before, self._values = self._values, None
        if not before:
            return None
        pairs = zip(self._weights.names(), before, fingerprints(self._weights.parameters), strict=True)
        return next((name for name, old, new in pairs if old != new), None)

    def check_frozen(self) -> None:
        if "frozen" in self._warnings:
            return
        shared = set(map(id, self._script.tensors()))
        for parameter in self._weights.find_moved():
            if id(parameter) not in shared:
                self._unshared("frozen", f"parameter {self._weights.name_of(parameter)} has changed, but none of "
                               "Elastic's optimizers trains it, so members would not share it; add its optimizer to "
                               "the list, or give its module in state=")

    # ---------- in the order of a synchronous step in a group ----------

    def start_micro_batch(self, step: int, is_first: bool) -> None:
        """`is_first` for this member in this step."""
        if is_first and (is_checked(step) or self._is_suspicious):
            self._values, self._is_suspicious = fingerprints(self._weights.parameters), False

    def measure_weights(self, step: int, status: Status) -> None:
        is_due = self.is_hashed or is_checked(step) or 0 < status.steps_total - step <= _LAST_STEPS
        if is_due and status.members > 1 and not self._comparison.probes:
            self._comparison.measure(step)
        self.is_hashed = False

    def end_micro_batch(self) -> None:
        self._edited = self._changed() or self._edited

    def notes(self, step: int) -> list[float]:
        if not is_checked(step):
            return [*self._hyperparameters.read(), *[_UNCHECKED] * len(self._script.objects)]
        self._noted = self._script.fingerprints()
        return [*self._hyperparameters.read(), *(probe for probe, _ in self._script.probes().values())]

    def check_weights(self, step: int, probes: NDArray[np.float32]) -> None:
        if name := self._comparison.find_drifted(step, probes):
            self._warnings.refuse(
                f"the members' weights have drifted apart: after step {step}, parameter {name} differs by more than "
                "rounding, so the result is not that of a plain loop. The optimizer, its hooks and the script must "
                "change weights alike on all members: from the step's .grad and the global generators, and not "
                "from a member's own samples, statistics or noise. If that is not possible, train alone")

    def check_state(self, step: int, notes: Sequence[float], may_differ: Callable[[str], bool], *,
                    are_own: bool) -> None:
        """`are_own` if this member has made the notes. Another's state may also differ by rounding."""
        theirs = notes[len(self._hyperparameters.names):]
        if not theirs or theirs[0] == _UNCHECKED:
            return
        if are_own:
            differing = [name for name, own in self._script.fingerprints().items() if own != self._noted[name]]
        else:
            differing = [name for (name, (own, norm)), first in zip(self._script.probes().items(), theirs, strict=True)
                         if abs(own - first) > _STATE_TOLERANCE * norm]
        for name in differing:
            if not may_differ(name):
                self._warnings.refuse(
                    f"state[{name!r}] differs between the {'micro-batches' if are_own else 'members'} of step "
                    f"{step + 1}, so it depends on how the work is divided. Change it only under `if run.step():` or "
                    "between loops, and either on every member alike or only if run.is_main")

    def use_hyperparameters(self, step: int, notes: Sequence[float], has_computed: bool) -> None:
        """Schedules that follow a rounded metric can disagree once, and the first micro-batch's rate then holds."""
        own, theirs = self._hyperparameters.read(), notes[:len(self._hyperparameters.names)]
        if own == theirs:
            return
        for name, mine, first, before in zip(self._hyperparameters.names, own, theirs, self._assigned or own,
                                             strict=True):
            if has_computed and abs(mine - first) > 0 and mine != before:
                problem = (f"the script set {name} to {mine:g} for step {step + 1}, but to {first:g} in the step's "
                           "first micro-batch. Compute it from run.steps, and not from a count of this member's "
                           "micro-batches")
                may_be_rounding = self._comparison.is_mixed or plateau_schedulers(self._script)
                if self._latest_assignment == step - 1 or not may_be_rounding:
                    self._warnings.refuse(problem)
                self._latest_assignment = step
        self._hyperparameters.write(theirs)

    def end_step(self, step: int) -> None:
        self._assigned = self._hyperparameters.read()
        if not self.follows_steps:
            self._stepped = self._assigned, self._versions()
            self._values = fingerprints(self._weights.parameters) if is_checked(step) else None

    def end_body(self) -> None:
        """The script has run the rest of its loop's body after a step."""
        stepped, self._stepped = self._stepped, None
        if stepped:
            self.follows_steps = self._changed() is not None or stepped != (self._hyperparameters.read(),
                                                                            self._versions())

    def forget(self) -> None:
        """Something other than the script is about to change the model."""
        self._stepped = self._values = None

    # ---------- after the weights have differed ----------

    def explain(self, other_platform: str) -> str:
        self._is_suspicious, own = True, self._comparison.platform()
        if self._edited:
            return f"the cause is that micro-batches change parameter {self._edited}"
        if self._warnings.refusal:
            return "the likely cause is in the script or its optimizer, since rounding does not explain that much"
        if own != other_platform:
            return f"the likely cause is rounding: this member has {own}, and another has {other_platform}"
        if self._comparison.is_mixed:
            return "the likely cause is rounding, since the run's members differ in hardware or in PyTorch's settings"
        return (f"both members have {own}, so the likely cause is in the script: it changes the weights on only some "
                "members, or its optimizer has a generator or other state that is not in its state_dict")
