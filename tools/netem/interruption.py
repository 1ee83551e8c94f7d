# SPDX-License-Identifier: MIT
"""Turns the first signal into an exception, and keeps later ones from interrupting the cleanup."""

import contextlib
import signal
from collections.abc import Callable, Iterator

from links import Failure

_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def ignore() -> None:
    for number in _SIGNALS:
        signal.signal(number, lambda *_: None)  # children would inherit SIG_IGN


def _on_signal(number: int, _: object) -> None:
    ignore()
    if number == signal.SIGINT:
        raise KeyboardInterrupt
    raise Failure(f"terminated by signal {number}", 128 + number)


def raise_once() -> None:
    """Leaves a signal alone if the parent has had it ignored, as nohup does."""
    for number in _SIGNALS:
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, _on_signal)


@contextlib.contextmanager
def postponed() -> Iterator[None]:
    """A signal that arrives during the block takes effect after it."""
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def pass_on(stop: Callable[[], None]) -> list[int]:
    """Calls `stop` instead of raising. Returns a list that collects the signals."""
    received: list[int] = []

    def on_signal(number: int, _: object) -> None:
        received.append(number)
        stop()

    for number in _SIGNALS:
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, on_signal)
    return received
