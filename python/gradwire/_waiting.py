# SPDX-License-Identifier: MIT
"""Python handles Ctrl-C only between calls into C, so long waits are made of short ones."""
import math
import os
import threading
import time
from collections.abc import Iterator

from .errors import InputError

SLICE_S = 0.2


def handles_signals() -> bool:
    """Whether this is the thread that handles Ctrl-C, or one of its greenlets."""
    return threading.current_thread() is threading.main_thread() or threading.get_native_id() == os.getpid()


def slices(timeout: float | None, longest: float = SLICE_S) -> Iterator[float]:
    """Yields waits in seconds, at least one, until `timeout` has passed. None has no limit."""
    left = math.inf if timeout is None else timeout
    if not left >= 0:
        raise InputError(f"timeout is {timeout}; expected seconds, at least 0, or None")
    deadline = time.monotonic() + left
    while True:
        yield min(left, longest)
        left = deadline - time.monotonic()
        if left <= 0:
            return
