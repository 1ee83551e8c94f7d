# SPDX-License-Identifier: MIT
"""Keeps a wait from being silent, without repeating it in every line. Nothing here does I/O."""

_INTERVAL_MIN_S, INTERVAL_MAX_S = 60, 900


def duration_text(seconds: float) -> str:
    if seconds < 120:
        return f"{seconds:.0f} s"
    return f"{seconds / 60:.0f} min" if seconds < 7200 else f"{seconds / 3600:.0f} h"


class Reminder:
    def __init__(self) -> None:
        self._text = ""
        self._start = self._due = 0.0

    def line(self, text: str, now: float, delay_s: float = 0) -> str:
        """Takes the present reason for waiting, which may be empty. Returns the line to show now, if one is due."""
        if text != self._text:
            self._text, self._start, self._due = text, now, now + delay_s
        if not text or now < self._due:
            return ""
        waited_s = now - self._start
        self._due = now + min(max(waited_s, _INTERVAL_MIN_S), INTERVAL_MAX_S)
        return text if waited_s < _INTERVAL_MIN_S else f"{text} ({duration_text(waited_s)} so far)"
