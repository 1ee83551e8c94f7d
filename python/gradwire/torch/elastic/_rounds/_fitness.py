# SPDX-License-Identifier: MIT
"""Measures whether rounds suit the job, and tells the planner.

DESIGN: it only reads what training computes anyway. It never runs the loop's body, draws a random number or changes a
tensor, so the script cannot notice it. The first window of steps decides whether rounds may begin. In rounds, further
windows follow at growing intervals. One objection from any member holds for the rest of the run.
"""

import math
from collections.abc import Callable

from torch import Tensor

from ...._terminal import log
from ._gradient_window import BEFORE_ROUNDS, IN_ROUNDS, GradientWindow, Limits
from ...._elastic._member import Task, Verdict
from ._own_step import OwnStep, gradient_norm
from .._checks._plateaus import compare_rates
from .._replica import Replica

_PAUSE_WINDOWS_MAX = 3
_SHORTENED_STEPS_MAX = 24  # Rounds end within three of the longest.
_OVERSHOOT = "SGD overshoots on a part of the batch, or run.step() gets a smaller loss than backward()"
_OCCASIONAL_STEPS = 16  # From this period on, `run.every` is true about as often in rounds as in exact steps.


class Fitness:
    def __init__(self, replica: Replica, judge: Callable[[Verdict, str], None]) -> None:
        self._replica, self._judge = replica, judge
        self._own = OwnStep(replica.update)
        weights = replica.weights
        matrices = [each for each in weights.layout.parameters if each.dim() > 1 and each.numel()]
        self._matrices = {str(weights.name_of(each)): each for each in matrices}
        self._window: GradientWindow | None = None  # None: nothing is measured
        self._windows = 0  # that have passed
        self._pause = 0  # local steps until the next one begins
        self._is_measured = False  # the coming step
        self._squares = self._falls = 0.0  # of its gradients, each times the square of its count
        self._steps = 0
        self._state: dict[str, int] = {}  # fingerprints, at the last step that was measured
        self._loads = 0  # of the script's state by then
        self._is_named = True  # The user has asked for the rounds, with a mode or a codec.
        self._has_described_steps = False
        self.needs_equal_rates = False  # They are compared although nothing else is measured.

    def start(self, objection: str | None) -> None:
        """`objection` is one that is known without measuring."""
        self._judge(Verdict.UNSUITED if objection else Verdict.PENDING, objection or "")
        self._is_named = False
        if not objection:
            self._own.shortenings_left = _SHORTENED_STEPS_MAX
            self._open_window(BEFORE_ROUNDS)

    def _open_window(self, limits: Limits) -> None:
        """The inputs are judged only once, since a trained model may well make some of its features large."""
        tables = set(map(id, self._replica.weights.tables))
        layers = (name for name, matrix in self._matrices.items() if id(matrix) not in tables)
        self._window = GradientWindow(limits, self._matrices, None if self._windows else next(layers, None))

    def _pass(self, finding: str) -> None:
        self._replica.admission = finding
        self._judge(Verdict.PASSED, finding)
        self._pause = min(self._windows, _PAUSE_WINDOWS_MAX) * IN_ROUNDS.steps
        self._windows += 1
        self._open_window(IN_ROUNDS)

    def _object(self, cause: str) -> None:
        self._window = None
        self._judge(Verdict.UNSUITED, cause)

    # ---------- the script's state ----------

    def excuse_state(self, period: float = math.inf) -> None:
        """The script may now change its state, as it may once in so many steps."""
        if period >= _OCCASIONAL_STEPS:
            self._state = {}

    def _check_state(self) -> None:
        """A counter or an average would follow each member's own steps."""
        script = self._replica.script
        before = self._state if self._loads == script.loads else {}
        self._loads = script.loads
        self._state = {f"state[{name!r}]": value for name, value in script.fingerprints().items()}
        for name, scheduler in script.schedulers.items():
            self._state[f"its scheduler {name}"] = getattr(scheduler, "last_epoch", 0)
        for group in self._replica.weights.buffers:
            self._state.update({f"the buffer {name}": value for name, value in group.counters().items()})
        if changed := [name for name, value in self._state.items() if before.get(name, value) != value]:
            self._object(f"the script changes {changed[0]} from step to step, and members' steps differ in rounds")

    def _check_rates(self) -> None:
        objection = compare_rates(self._replica.script, self._replica.warnings)
        if objection:
            cure = "Give it a metric that is the same on all members"
            self._replica.warnings.refuse(f"{objection}, and rounds would never align them. {cure}")

    # ---------- gradients ----------

    def begin_step(self, task: Task, members: int) -> None:
        """Call it for this member's first micro-batch of a step."""
        if self._window and not self._windows and self._replica.admission:
            self._pass(self._replica.admission)  # The stricter first limits are not meant for a trained model.
        has_peers = members > 1 and not task.is_rehearsal
        self._own.begin(is_local=has_peers and not task.is_synchronous)
        self._is_measured = has_peers and not self._pause and (self._own.is_local or not self._windows)
        self._squares = self._falls = 0
        if self._window:
            self._window.begin_step()

    def _measure(self, window: GradientWindow, weight: float) -> None:
        """The micro-batches of a synchronous step count as independent, so their squares add up."""
        norm = weight * float(gradient_norm(self._replica.weights.parameters))
        self._squares += norm * norm
        self._falls += weight**2 * self._own.predicted_fall()
        window.add_gradients()

    @property
    def measures_micro_batches(self) -> bool:
        return bool(self._window) and self._is_measured and not self._own.is_local

    def add_micro_batch(self, part: float, loss: float | None, count: float) -> None:
        """If it `measures_micro_batches`, call it while the parameters have the gradient of this part of the batch."""
        self._own.add(part, loss, count)
        if self._window and self.measures_micro_batches and count:
            scaler = self._replica.update.scaler
            self._measure(self._window, count * self._replica.factor / (scaler.get_scale() if scaler else 1))

    def _end_step(self, window: GradientWindow) -> None:
        own, clip = self._own, self._replica.update.clip
        if own.is_local:
            self._measure(window, own.count)
        if not math.isfinite(self._squares):  # A loss scale has overflowed, or the run has diverged.
            return
        norm = math.sqrt(self._squares) / own.count
        clipping = clip / norm if clip and norm > clip else 1
        # The noise of a sum grows with the root of its samples, so this size does not jump with the share.
        window.end_step(math.sqrt(self._squares / own.part), clipping * self._falls / own.count**2, own.loss)
        if not window.is_full():
            return
        if objection := window.find_objection():
            self._object(objection)
            return
        self._pass(window.describe())

    def _describe_named_steps(self) -> None:
        self._has_described_steps = True
        text = "a local step has only a part of the batch, which changes a loss that compares samples"
        log(f"{text}; clip limits an estimate of the whole batch's norm" if self._replica.update.clip else text)

    def _report_overshoot(self) -> None:
        if self._is_named:
            outcome = "The rate stays as you set it; if the loss suffers, use mode auto without a codec"
        else:
            outcome = f"Mode auto avoids rounds from here on, and shortens at most {_SHORTENED_STEPS_MAX} local steps"
            self._object(_OVERSHOOT)
        log(f"{_OVERSHOOT}. {outcome}")

    def limit_gradient(self, parameters: list[Tensor]) -> None:
        """Runs before each step of the optimizer, when the parameters have its unscaled gradient."""
        self._steps += 1
        if self._window and (self._is_measured or self._steps <= BEFORE_ROUNDS.steps):
            self._check_state()
        if (self._window or self.needs_equal_rates) and self._own.is_local:
            self._check_rates()
        if self._window and self._is_measured and self._own.count:
            self._end_step(self._window)
        elif self._pause and self._own.is_local:
            self._pause -= 1
        if self._is_named and self._own.is_local and 0 < self._own.part < 1 and not self._has_described_steps:
            self._describe_named_steps()
        had_overshot = self._own.has_overshot
        self._own.limit(parameters)
        if self._own.has_overshot and not had_overshot:
            self._report_overshoot()
        self._own.begin(is_local=False)
        self._is_measured = False
