# SPDX-License-Identifier: MIT
"""Turns Ctrl-C and SIGTERM into an exception, but never while the model is half updated."""
import signal
import threading
from typing import Any

_EXIT_STOPPED = 4  # as for the programs
_DEFAULTS = {signal.SIGINT: signal.default_int_handler, signal.SIGTERM: signal.SIG_DFL}


class Stopped(SystemExit):
    """This member was told to leave. Unless it is caught, the script exits with code 4 and no traceback."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.code = _EXIT_STOPPED


class _Interrupted(Stopped, KeyboardInterrupt):
    """Ctrl-C, which `except KeyboardInterrupt` must still catch."""


class Signals:
    """As a context manager, defers the first signal until the block ends or calls `check`."""

    def __init__(self) -> None:
        self._replaced: list[signal.Signals] = []
        self._depth = 0
        self._pending: Stopped | None = None

    def install(self) -> None:
        """Leaves the script's own handlers in place."""
        if threading.current_thread() is threading.main_thread():
            self._replaced = [number for number, default in _DEFAULTS.items() if signal.getsignal(number) == default]
        for number in self._replaced:
            signal.signal(number, self._on_signal)

    def uninstall(self) -> None:
        for number in self._replaced:
            if signal.getsignal(number) == self._on_signal:
                signal.signal(number, _DEFAULTS[number])  # type: ignore[arg-type]
        self._replaced = []

    def _on_signal(self, number: int, _: Any) -> None:
        is_repeated = self._pending is not None
        self._pending = _Interrupted("interrupted") if number == signal.SIGINT else Stopped("stopped by SIGTERM")
        if self._depth == 0 or is_repeated:
            self.check()

    def is_pending(self) -> bool:
        return self._pending is not None

    def check(self) -> None:
        pending, self._pending = self._pending, None
        if pending:
            raise pending

    def __enter__(self) -> None:
        self._depth += 1

    def __exit__(self, kind: object, *_: object) -> None:
        self._depth -= 1
        if self._depth == 0 and kind is None:
            self.check()
