# SPDX-License-Identifier: MIT
"""Keeps an object in a child process, so that the memory of its libraries is returned when its work is done.

Calls and their results are pickled over a socket pair that only these two processes have.
"""
import contextlib
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Callable
from multiprocessing.connection import Connection, Pipe
from typing import Any

from ..errors import Error
from ._processes import ending_text

_CHILD = f"import sys, {__name__} as worker; worker.serve(*map(int, sys.argv[1:]))"


class Worker:
    """The child has a session of its own, so Ctrl-C reaches only the parent, which must then call `close`."""

    def __init__(self, purpose: str) -> None:
        """`purpose` completes "the process that" in an error message."""
        self._purpose = purpose
        self._calls, child_calls = Pipe()
        child_watch, self._watch = Pipe(duplex=False)  # carries nothing; the child only sees it close
        with child_calls, child_watch:
            descriptors = [child_calls.fileno(), child_watch.fileno()]
            self._process = subprocess.Popen([sys.executable, "-P", "-u", "-c", _CHILD, *map(str, descriptors)],
                                             pass_fds=descriptors, start_new_session=True)

    def _request(self, target: str | Callable[..., object], arguments: tuple[object, ...]) -> Any:
        try:
            self._calls.send((target, arguments))
            result = self._calls.recv()
        except (EOFError, ConnectionError):
            self.close()
            raise Error(f"the process that {self._purpose} {ending_text(self._process.returncode)}") from None
        if isinstance(result, Exception):
            raise result
        return result

    def create(self, factory: Callable[..., object], *arguments: object) -> None:
        """Makes the object in the child."""
        self._request(factory, arguments)

    def call(self, method: str, *arguments: object) -> Any:
        """Calls a method of the object. An Error or OSError in the child is raised here."""
        return self._request(method, arguments)

    def close(self) -> None:
        """Ends the child, and whatever it has started. It may be called again."""
        if self._process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self._process.pid, signal.SIGKILL)
            self._process.wait()
        self._calls.close()
        self._watch.close()


def _end_with_parent(descriptor: int) -> None:
    os.read(descriptor, 1)
    os.killpg(os.getpid(), signal.SIGKILL)


def serve(calls_descriptor: int, watch_descriptor: int) -> None:
    """The child's main function."""
    threading.Thread(target=_end_with_parent, args=[watch_descriptor], daemon=True).start()
    calls = Connection(calls_descriptor)
    held = None
    while True:
        try:
            target, arguments = calls.recv()
        except (EOFError, ConnectionError):
            return
        result = None
        try:
            if isinstance(target, str):
                result = getattr(held, target)(*arguments)
            else:
                held = target(*arguments)
        except Error as error:
            result = error
        except OSError as error:
            result = OSError(str(error))  # unpickling a library's subclass would import that library
        except Exception:
            sys.excepthook(*sys.exc_info())
            os._exit(1)  # at once, because the parent kills this process as soon as the connection closes
        calls.send(result)
