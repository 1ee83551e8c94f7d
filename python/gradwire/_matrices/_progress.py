# SPDX-License-Identifier: MIT
"""The line on standard error that shows how far a long request is."""

import contextlib
import os
import sys
import time
from typing import Self

from .._terminal import write

_QUIET_S, _REDRAW_S, _LOG_S = 1.0, 0.25, 10.0

# Threads share one line, which the first long request keeps. The key is the process, since a fork copies this.
_owners: dict[int, "ProgressLine"] = {}


def _is_terminal() -> bool:
    with contextlib.suppress(AttributeError, ValueError):
        return sys.stderr.isatty()
    return False


def _is_notebook() -> bool:
    return any(base.__module__.startswith("ipykernel.") for base in type(sys.stderr).__mro__)


def _clock_text(seconds: float) -> str:
    minutes, rest = divmod(round(seconds), 60)
    return f"{minutes}:{rest:02}" if minutes < 60 else f"{minutes // 60}:{minutes % 60:02}:{rest:02}"


class ProgressLine:
    """Terminals and notebooks get one line that is redrawn, and logs a new one at long intervals."""

    def __init__(self, name: str, started: float) -> None:
        self._name, self._started = name, started
        self._shown = self._entered = time.monotonic()
        self._share = 0.0
        self._expected_s = 0.0  # for all of it; it changes only with the share, so that the time left counts down
        self._width = 0

    def __enter__(self) -> Self:
        return self

    def update(self, share: float) -> None:
        now = time.monotonic()
        elapsed = now - self._started
        if share > self._share:
            self._share, self._expected_s = share, elapsed / share
        redraws = _is_terminal() or _is_notebook()
        is_due = now - self._entered >= _QUIET_S and now - self._shown >= (_REDRAW_S if redraws else _LOG_S)
        if not is_due or sys.stderr is None or _owners.setdefault(os.getpid(), self) is not self:
            return
        self._shown = now
        line = f"gradwire: {self._name}: {int(100 * self._share)} % after {_clock_text(elapsed)}"
        if self._expected_s > elapsed:
            line += f", about {_clock_text(self._expected_s - elapsed)} left"
        if redraws:
            self._draw(line)
        else:
            write(line + "\n")

    def _draw(self, line: str, end: str = "") -> None:
        """Notebooks know the carriage return, but no sequence that erases."""
        self._width = max(self._width, len(line))
        write("\r" + line.ljust(self._width) + end)

    def __exit__(self, error_type: object, *_: object) -> None:
        if not _owners or _owners.get(os.getpid()) is not self:
            return
        del _owners[os.getpid()]
        if self._width == 0:
            return
        if error_type:
            write("\n")
        elif _is_notebook():  # An erased line would stay as an empty box.
            self._draw(f"gradwire: {self._name}: done in {_clock_text(time.monotonic() - self._started)}", "\n")
        else:
            self._draw("", "\r")
