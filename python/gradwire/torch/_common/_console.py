# SPDX-License-Identifier: MIT
"""Events and progress, on standard error."""
import contextlib
import datetime
import logging
import math
import sys
import time
from collections.abc import Iterator
from typing import NamedTuple

_FIRST_S, _EVERY_S = 2, 10


def log(line: str) -> None:
    """A closed terminal must not end the run."""
    with contextlib.suppress(OSError, ValueError):
        print(f"gradwire: {line}\n", end="", file=sys.stderr, flush=True)


class Warnings:
    """Logs the first warning on each topic."""

    def __init__(self) -> None:
        self._topics: set[str] = set()

    def __contains__(self, topic: str) -> bool:
        return topic in self._topics

    def once(self, topic: str, line: str) -> None:
        if topic not in self._topics:
            self._topics.add(topic)
            log(f"warning: {line}")


@contextlib.contextmanager
def muted(name: str) -> Iterator[None]:
    """For those of PyTorch's loggers that print pages about an exception before they raise it."""
    logger = logging.getLogger(name)
    was_disabled, logger.disabled = logger.disabled, True
    try:
        yield
    finally:
        logger.disabled = was_disabled


def size_text(count: float) -> str:
    return f"{count / 2**30:.2f} GiB" if count >= 2**30 else f"{math.ceil(count / 2**20)} MiB"


class Position(NamedTuple):
    steps: int
    steps_total: int  # 0 if unknown
    samples: int
    loss: float
    note: str = ""


class Progress:
    def __init__(self, is_shown: bool) -> None:
        self._is_shown = is_shown
        self._last: tuple[float, Position] | None = None
        self._due = time.monotonic() + _FIRST_S

    def is_due(self) -> bool:
        return self._is_shown and time.monotonic() >= self._due

    def restart(self, status: Position) -> None:
        """Measures the speed from here."""
        self._last = time.monotonic(), status

    def show(self, status: Position) -> None:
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
        if status.note:
            parts.append(status.note)
        log(", ".join(parts))
        self._last, self._due = (now, status), now + _EVERY_S
