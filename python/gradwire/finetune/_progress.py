# SPDX-License-Identifier: MIT
"""Says how long the run will take. Then shows a bar on a terminal, and the usual progress lines elsewhere."""
import contextlib
import math
import sys
import time
from collections.abc import Iterator

from tqdm import tqdm
from tqdm.contrib import DummyTqdmFile

from ..torch._common._console import Position, Progress, log

_MEASURED_S = 3  # before the estimate


def duration_text(seconds: float) -> str:
    if seconds < 100:
        return f"{max(1, round(seconds))} s"
    return f"{seconds / 60:.0f} min" if seconds < 100 * 60 else f"{seconds / 3600:.1f} h"


class Bar(Progress):
    def __init__(self, is_shown: bool, closing_steps: float = 0) -> None:
        """`closing_steps` is the work that follows the last step, in units of one step's time."""
        super().__init__(is_shown)
        self._closing_steps = closing_steps
        self._terminal = sys.stderr if is_shown and sys.stderr.isatty() else None
        self._bar: tqdm | None = None
        self._first: tuple[float, int] | None = None  # the time and number of the first step, which is slower
        self._start_step, self._is_estimated = 0, not is_shown

    @contextlib.contextmanager
    def open(self) -> Iterator[None]:
        """Meanwhile, other lines appear above the bar."""
        with contextlib.ExitStack() as cleanup:
            if self._terminal:
                cleanup.enter_context(contextlib.redirect_stderr(DummyTqdmFile(self._terminal)))
            try:
                yield
            finally:
                if self._bar is not None:
                    self._bar.close()

    def is_due(self) -> bool:
        return bool(self._terminal) or not self._is_estimated or super().is_due()

    def restart(self, status: Position) -> None:
        super().restart(status)
        self._start_step, self._first = status.steps, None

    def _estimate(self, status: Position) -> None:
        now = time.monotonic()
        if not self._first:
            self._first = (now, status.steps) if status.steps > self._start_step else None
        elif status.steps > self._first[1] and now - self._first[0] >= _MEASURED_S:
            self._is_estimated, step_s = True, (now - self._first[0]) / (status.steps - self._first[1])
            if (left := status.steps_total - status.steps) > 0:
                duration = duration_text((left + self._closing_steps) * step_s)
                log(f"a step takes {step_s:.2g} s, so the other {left} will take about {duration}")

    def show(self, status: Position) -> None:
        if not self._is_estimated:
            self._estimate(status)
        is_last = status.steps == status.steps_total > 0
        if not self._terminal:
            is_new = not self._last or self._last[1].steps != status.steps
            if is_new if is_last else super().is_due():
                super().show(status)
            return
        if self._bar is None:
            self._bar = tqdm(initial=status.steps, unit="step", file=self._terminal, dynamic_ncols=True, miniters=0)
        self._bar.total = status.steps_total or None
        loss = f"loss {status.loss:.4f}" if math.isfinite(status.loss) else ""
        note = ", ".join(filter(None, [loss, status.note]))
        if status.steps != self._bar.n:
            self._bar.set_postfix_str(note, refresh=False)
            self._bar.update(status.steps - self._bar.n)
        elif note != self._bar.postfix:
            self._bar.set_postfix_str(note)
