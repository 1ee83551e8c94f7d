# SPDX-License-Identifier: MIT
"""Events and progress, on standard error."""
import contextlib
import datetime
import math
import sys
import time

from ._member import MODES, ROLES, Status

_FIRST_S, _EVERY_S = 2, 10


def log(line: str) -> None:
    """A closed terminal must not end the run."""
    with contextlib.suppress(OSError, ValueError):
        print(f"gradwire: {line}\n", end="", file=sys.stderr, flush=True)


class Progress:
    def __init__(self, is_shown: bool) -> None:
        self._is_shown = is_shown
        self._last: tuple[float, Status] | None = None
        self._due = time.monotonic() + _FIRST_S

    def is_due(self) -> bool:
        return self._is_shown and time.monotonic() >= self._due

    def restart(self, status: Status) -> None:
        """Measures the speed from here."""
        self._last = time.monotonic(), status

    def show(self, status: Status) -> None:
        if not self._is_shown:
            return
        now = time.monotonic()
        parts = [f"step {status.steps}" + (f"/{status.steps_total}" if status.steps_total else "")]
        if math.isfinite(status.loss):
            parts.append(f"loss {status.loss:.4f}")
        if self._last and status.steps > self._last[1].steps:
            seconds, before = now - self._last[0], self._last[1]
            parts.append(f"{(status.samples - before.samples) / seconds:.1f} samples/s")
            if status.steps_total > status.steps:
                left = (status.steps_total - status.steps) * seconds / (status.steps - before.steps)
                parts.append(f"{datetime.timedelta(seconds=round(left))} left")
        if ROLES[status.role] == "waiting":
            parts.append("waiting for the coordinator or the other members")
        elif ROLES[status.role] != "active":
            parts.append(ROLES[status.role])
        elif status.view:
            parts.append(f"{status.members} active, mode {MODES[status.mode]}")
        log(", ".join(parts))
        self._last, self._due = (now, status), now + _EVERY_S
