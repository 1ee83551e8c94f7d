# SPDX-License-Identifier: MIT
"""Lets Ctrl-C end a wait within a device's backward pass.

DESIGN: autograd runs that pass on a thread of its own. Python handles signals only on the main thread, which waits in
C++ meanwhile. `faulthandler` is the one handler that a different thread can install. It writes to a pipe that the wait
watches, and then passes the signal on to Python. It is installed only once a wait has become long.
"""

import contextlib
import faulthandler
import os
import select
import signal
import sys
import threading
from collections.abc import Callable, Iterator

from ..._waiting import SLICE_S, handles_signals
from .. import _internals

AUTOGRAD = "torch.autograd.graph"  # the module that starts a backward pass

_watching = threading.Lock()  # A signal has one handler, and each device has a thread.


def _holds_up_ctrl_c() -> bool:
    """A script with its own handler may want to finish the pass."""
    main_frame = sys._current_frames().get(threading.main_thread().ident or 0)
    is_main_waiting = main_frame is not None and main_frame.f_globals.get("__name__") == AUTOGRAD
    return is_main_waiting and signal.getsignal(signal.SIGINT) is signal.default_int_handler


@contextlib.contextmanager
def _watched_ctrl_c() -> Iterator[Callable[[], object]]:
    """Yields a function that tells whether it has been pressed."""
    with contextlib.ExitStack() as cleanup:
        reader, writer = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        cleanup.callback(os.close, reader)
        cleanup.callback(os.close, writer)
        faulthandler.register(signal.SIGINT, writer, all_threads=False, chain=True)
        cleanup.callback(faulthandler.unregister, signal.SIGINT)
        poller = select.poll()
        poller.register(reader, select.POLLIN)
        yield lambda: poller.poll(0)


def wait_in_backward(is_done: Callable[[float], bool]) -> None:
    """On a device's thread, repeats `is_done(seconds)`, which may wait so long, or raises KeyboardInterrupt.

    On any other thread it returns at once, so the caller's own wait must follow.
    """
    if handles_signals() or not _internals.in_backward():
        return
    while not is_done(SLICE_S):
        if _holds_up_ctrl_c() and _watching.acquire(blocking=False):
            try:
                with _watched_ctrl_c() as is_pressed:
                    while not is_done(SLICE_S):
                        if is_pressed():
                            raise KeyboardInterrupt
            finally:
                _watching.release()
