# SPDX-License-Identifier: MIT
"""Keeps an object in a child process, so that the command itself never imports its libraries.

Calls and their results are pickled over a socket pair that only these two processes have.
"""
import contextlib
import gc
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Mapping
from multiprocessing.connection import Connection, Pipe
from typing import Any, NoReturn, TypeVar, TypeVarTuple, cast

from ..._host_memory import allocator_variables, resident_bytes, trim_heap
from ...errors import Error
from ._processes import Process, ending_text

_CHILD = f"import sys, {__name__} as worker; worker.serve(*map(int, sys.argv[1:]))"
_Arguments = TypeVarTuple("_Arguments")
_Held = TypeVar("_Held")
_Result = TypeVar("_Result")


class _Proxy:
    def __init__(self, request: Callable[..., Any]) -> None:
        self._request = request

    def __getattr__(self, method: str) -> Callable[..., Any]:
        return lambda *arguments, **keywords: self._request("call", method, arguments, keywords)


class Worker:
    """The child has a session of its own, so Ctrl-C reaches only the parent, which must then call `close`."""

    def __init__(self, purpose: str, environment: Mapping[str, str] | None = None) -> None:
        """`purpose` completes "the process that" in an error message."""
        self._purpose = purpose
        self._is_owned = True
        self._calls, child_calls = Pipe()
        child_watch, self._watch = Pipe(duplex=False)  # the child ends if this closes without a message
        variables = {**(environment or os.environ), **allocator_variables()}
        with child_calls, child_watch:
            descriptors = [child_calls.fileno(), child_watch.fileno()]
            self._process = subprocess.Popen([sys.executable, "-P", "-u", "-c", _CHILD, *map(str, descriptors)],
                                             pass_fds=descriptors, start_new_session=True, env=variables)

    def _request(self, verb: str, *arguments: object) -> Any:
        try:
            self._calls.send((verb, arguments))
            result = self._calls.recv()
        except (EOFError, ConnectionError):
            self.close()
            raise Error(f"the process that {self._purpose} {ending_text(self._process.returncode)}") from None
        if isinstance(result, Exception):
            raise result
        return result

    def create(self, factory: Callable[[*_Arguments], _Held], *arguments: *_Arguments) -> _Held:
        """Makes the object in the child, and returns a proxy that has only its methods.

        An Error or OSError in the child is raised here.
        """
        self._request("create", factory, *arguments)
        return cast(_Held, _Proxy(self._request))

    def run(self, function: Callable[[*_Arguments], _Result], *arguments: *_Arguments) -> _Result:
        """Calls the function in the child, and raises as `create` does."""
        return cast(_Result, self._request("run", function, *arguments))

    def preload(self, load: Callable[[], None]) -> None:
        """Has the child call `load`, and does not wait for that."""
        with contextlib.suppress(ConnectionError):  # the next request reports it
            self._calls.send(("preload", (load,)))

    def drop(self) -> int:
        """Frees the object. Returns the bytes by which the child is still larger than after `preload`."""
        return int(self._request("drop"))

    def become(self, main: Callable[..., NoReturn], *arguments: object) -> Process | None:
        """Has the child run `main`. Returns the process, which the caller must end, or None if it has died."""
        with contextlib.closing(self), contextlib.suppress(ConnectionError):
            self._watch.send(None)  # first, because `main` may end the child at once
            self._calls.send(("become", (main, *arguments)))
            self._is_owned = False
        return None if self._is_owned else self._process

    def kill(self) -> None:
        """Makes the call of a different thread fail. That thread must still call `close`."""
        if self._is_owned and self._process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self._process.pid, signal.SIGKILL)

    def close(self) -> None:
        """Ends the child, and whatever it has started. It may be called again."""
        if self._is_owned:
            self.kill()
            self._process.wait()
        self._calls.close()
        self._watch.close()


class _Child:
    """Carries out the requests of `Worker`."""

    def __init__(self) -> None:
        self._held: object = None
        self._loaded_bytes = 0

    def create(self, factory: Callable[..., object], *arguments: object) -> None:
        self._held = factory(*arguments)

    def run(self, function: Callable[..., object], *arguments: object) -> object:
        return function(*arguments)

    def call(self, method: str, arguments: tuple[object, ...], keywords: dict[str, object]) -> object:
        return getattr(self._held, method)(*arguments, **keywords)

    def preload(self, load: Callable[[], None]) -> None:
        load()
        self._loaded_bytes = resident_bytes()

    def drop(self) -> int:
        self._held = None
        gc.collect()
        trim_heap()
        return resident_bytes() - self._loaded_bytes

    def become(self, main: Callable[..., NoReturn], *arguments: object) -> None:
        with open(os.devnull) as nothing:  # a library's question must not wait at the user's terminal
            os.dup2(nothing.fileno(), 0)
        main(*arguments)


def _end_with_parent(descriptor: int) -> None:
    if not os.read(descriptor, 1):
        os.killpg(os.getpid(), signal.SIGKILL)


def serve(calls_descriptor: int, watch_descriptor: int) -> None:
    """The child's main function."""
    threading.Thread(target=_end_with_parent, args=[watch_descriptor], daemon=True).start()
    calls = Connection(calls_descriptor)
    child = _Child()
    while True:
        try:
            verb, arguments = calls.recv()
        except (EOFError, ConnectionError):
            return
        if verb in ("preload", "become"):  # these have no answer
            getattr(child, verb)(*arguments)
            continue
        try:
            result = getattr(child, verb)(*arguments)
        except Error as error:
            result = error
        except OSError as error:
            result = OSError(str(error))  # unpickling a library's subclass would import that library
        except Exception:
            sys.excepthook(*sys.exc_info())
            os._exit(1)  # at once, because the parent kills this process as soon as the connection closes
        calls.send(result)
