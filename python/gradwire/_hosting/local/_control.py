# SPDX-License-Identifier: MIT
"""The Unix sockets through which `status`, `top` and `stop` find this user's running commands.

A request is one byte. DESCRIBE gets a JSON object. STOP gets no answer, and its connection ends with the command.
Unlike a stored process ID, a socket cannot lead to the wrong process after a reboot or in a shared home directory.
"""
import contextlib
import errno
import json
import os
import secrets
import socket
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from ..._cache import cache_directory
from ..._json_files import read_object, write_object
from ..._shares import posix_path
from ..._terminal import log
from ...errors import InputError

_DESCRIBE, _STOP = b"d", b"s"
_ANSWER_S = 30
_LAST = "last.json"
_FILES = ".files"

Description = dict[str, Any]


def _directory() -> Path:
    return posix_path(cache_directory() / "commands")


@contextlib.contextmanager
def _address(path: Path) -> Iterator[str]:
    """The path itself may be longer than the 107 bytes of a socket's address."""
    descriptor = os.open(path.parent, os.O_PATH)
    try:
        yield f"/proc/self/fd/{descriptor}/{path.name}"
    finally:
        os.close(descriptor)


class Listener:
    def __init__(self, describe: Callable[[], Description], stop: Callable[[], None], name: str = "") -> None:
        """`name` is that of an earlier listener of this command, whose directory it then keeps."""
        self.name = name or secrets.token_hex(8)
        self._describe, self._stop = describe, stop
        self._path = _directory() / f"{self.name}.sock"
        self.directory = self._path.with_suffix(_FILES)  # The command may make it, for files that have no other place.
        for directory in (cache_directory(), _directory()):
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        with contextlib.ExitStack() as stack, _address(self._path) as address:
            self._socket = stack.enter_context(socket.socket(socket.AF_UNIX))
            self._socket.bind(address)
            stack.callback(self._remove_socket)
            self._socket.listen()
            self._stack = stack.pop_all()
        self._thread = threading.Thread(target=self._accept, daemon=True)
        self._thread.start()

    def _remove_socket(self) -> None:
        with contextlib.suppress(OSError):  # The cache may have become unusable.
            self._path.unlink()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):  # which `close` causes
            while True:
                self._answer(self._socket.accept()[0])

    def _answer(self, connection: socket.socket) -> None:
        with connection, contextlib.suppress(OSError):
            connection.settimeout(_ANSWER_S)
            if connection.recv(1) == _STOP:
                self._stack.enter_context(connection.dup())
                self._stop()
            else:
                connection.sendall(json.dumps(self._describe()).encode())

    def is_reachable(self) -> bool:
        """A user or a cleaner of old files may have removed the socket."""
        return os.path.exists(self._path)

    def close(self) -> None:
        self._socket.shutdown(socket.SHUT_RDWR)
        self._thread.join()
        self._stack.close()


def _ask(path: Path, request: bytes, timeout: float | None) -> bytes:
    """Returns nothing if the command has ended."""
    with (contextlib.suppress(ConnectionError, FileNotFoundError), socket.socket(socket.AF_UNIX) as connection,
          _address(path) as address):
        connection.settimeout(timeout)
        connection.connect(address)
        connection.sendall(request)
        with connection.makefile("rb") as answer:
            return answer.read()
    return b""


def describe(path: Path) -> Description | None:
    try:
        answer = _ask(path, _DESCRIBE, _ANSWER_S)
    except TimeoutError:
        log(f"warning: a command has not answered for {_ANSWER_S} s; it may be suspended")
        return None
    return dict(json.loads(answer)) if answer else None


def running() -> dict[Path, Description]:
    return {path: found for path in sorted(_directory().glob("*.sock")) if (found := describe(path))}


def _is_stale(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as connection, _address(path) as address:
        connection.setblocking(False)
        return path.is_socket() and connection.connect_ex(address) == errno.ECONNREFUSED


def stale_sockets() -> list[Path]:
    """Returns those that killed commands have left."""
    return list(filter(_is_stale, sorted(_directory().glob("*.sock"))))


def stale_directories() -> list[Path]:
    """Returns those of commands that have ended."""
    sockets = {directory: directory.with_suffix(".sock") for directory in sorted(_directory().glob(f"*{_FILES}"))}
    return [directory for directory, path in sockets.items() if not path.exists() or _is_stale(path)]


def stop(path: Path) -> None:
    """Returns when the command has ended."""
    _ask(path, _STOP, None)


def note_last(description: Description) -> None:
    """Only a later message depends on it, so a cache that cannot be written is no error."""
    with contextlib.suppress(OSError):
        write_object(_directory() / _LAST, description, writer=f".{os.getpid()}")


def last() -> Description | None:
    """Describes the command that has started or ended most recently."""
    with contextlib.suppress(OSError, InputError):
        return read_object(_directory() / _LAST)
    return None
