# SPDX-License-Identifier: MIT
"""Waits that Ctrl-C ends within two seconds, even if the peer is silent.

Python handles a signal only between calls into C. So a long wait is made of short ones (`slices`), or else runs in a
thread (`call_interruptibly`). The cleanup that follows Ctrl-C must not start a further long wait, so all of its waits
share `GRACE_S` (`wait_in_cleanup`).
"""
import contextlib
import math
import os
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import wait
from typing import TypeVar

from ._daemon_call import DaemonCall
from .errors import InputError

SLICE_S = 0.2
GRACE_S = 1.0

_Result = TypeVar("_Result")
_exit_interrupt: KeyboardInterrupt | None = None  # It has ended an exit handler, and Python continues with the next.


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


def has_exited(process: "subprocess.Popen[bytes]", wait_s: float) -> bool:
    with contextlib.suppress(subprocess.TimeoutExpired):
        process.wait(wait_s)
    return process.returncode is not None


def _is_exiting() -> bool:
    return not threading.main_thread().is_alive()


def call_interruptibly(call: Callable[[], _Result], discard: Callable[[], object] = lambda: None) -> _Result:
    """Makes a call that cannot be cut into short ones. After Ctrl-C it goes on, and `discard` runs at its end."""
    if not handles_signals() or _is_exiting():  # Python 3.12 starts no thread at exit.
        return call()
    results: list[_Result] = []
    errors: list[Exception] = []  # In the future, one would form a cycle that keeps the caller's objects open.

    def run() -> None:
        try:
            results.append(call())
        except Exception as error:
            errors.append(error)

    thread: DaemonCall[None] = DaemonCall()
    try:
        thread.start(run)
        while not wait([thread], SLICE_S).done:  # A signal that a different thread receives ends no wait.
            continue
    except BaseException:
        thread.add_done_callback(lambda _: discard())
        raise
    if errors:
        raise errors.pop()
    return results.pop()


def fatal_interrupt() -> KeyboardInterrupt | None:
    """Returns the Ctrl-C that has ended the script. Python then still joins threads and runs exit handlers."""
    error = vars(sys).get("last_value")  # getattr would build an error message, in each matrix call.
    is_interactive = "ps1" in vars(sys) or sys.flags.inspect
    return error if isinstance(error, KeyboardInterrupt) and not is_interactive else _exit_interrupt


def current_interrupt() -> BaseException | None:
    """Returns the Ctrl-C after which this thread is cleaning up."""
    error = sys.exception()
    while error is not None and not isinstance(error, KeyboardInterrupt):
        error = error.__context__
    return (fatal_interrupt() or error) if error or _is_exiting() else None


def _grace_left_s() -> float:
    """The first wait after Ctrl-C starts the time, which the exception then carries to the later ones."""
    interrupt = current_interrupt()
    if interrupt is None:
        return math.inf
    end: float = vars(interrupt).setdefault("_grace_end", time.monotonic() + GRACE_S)
    return end - time.monotonic()


def wait_in_cleanup(is_done: Callable[[float], object], timeout: float | None = None) -> bool:
    """Repeats `is_done(seconds)`, which may wait so long. Returns False at the timeout, or soon after Ctrl-C."""
    global _exit_interrupt
    try:
        for wait_s in slices(timeout):
            left_s = _grace_left_s()
            if is_done(max(0, min(wait_s, left_s))):
                return True
            if left_s <= wait_s:
                break
    except KeyboardInterrupt as interrupt:
        if _is_exiting():
            _exit_interrupt = interrupt
        raise
    return False
