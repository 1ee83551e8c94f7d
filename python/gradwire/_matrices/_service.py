# SPDX-License-Identifier: MIT
"""A matrix service that belongs to this process.

The two share a socket pair, so there is no path to clean up and nothing that others can connect to. The service exits
when this end closes, which the kernel does however the process dies. A forked child must therefore drop its copy.
The parent-death signal would not do, because it comes when the starting thread ends.
"""

import collections
import contextlib
import ctypes
import fcntl
import functools
import gc
import numbers
import os
import select
import signal
import socket
import subprocess
import sys
import threading
import weakref
from pathlib import Path

from .. import _cards
from .._binding import check
from .._cluster_binding import api
from .._coordinator import failure
from .._memory_file import memory_file
from .._native import program
from .._owned import cpu_group
from .._scratch import above_standard_streams
from .._terminal import plain, write
from .._thread_limit import THREADS_MAX, thread_limit
from .._ticket_output import is_private
from .._waiting import current_interrupt, has_exited, wait_in_cleanup
from .._warnings import warn_caller, warning_in
from ..errors import Error, InputError, PeerError
from ._memory import Handle

_POLL_S = 0.1
_EXIT_WAIT_S = 20  # for a pool's host to release its machines
_NODES_WAIT_S = 300  # long enough to take a new ticket to them
_READ_BYTES = 1 << 16
_NODES_MAX = 1024
_ERROR_STARTS = ("gradwire: error: ", "gradwire-coordinator: ")

# The package may be on this process's path alone. Its directory must not hide the standard library afterwards.
_RUN_COMMAND = """import runpy, sys
sys.path.insert(0, sys.argv.pop(1)); import gradwire; del sys.path[0]
runpy.run_module("gradwire", run_name="__main__")"""

_fork_lock = threading.RLock()  # is held while there are descriptors that a forked child would not close
_services: set["OwnService"] = set()


def _after_fork_in_child() -> None:
    _fork_lock.release()
    for service in _services:
        service.disown()
    _services.clear()


os.register_at_fork(before=_fork_lock.acquire, after_in_parent=_fork_lock.release, after_in_child=_after_fork_in_child)


def _count_option(name: str, count: object, maximum: int) -> list[str]:
    if count is None:
        return []
    if not isinstance(count, numbers.Integral) or isinstance(count, bool) or not 1 <= int(count) <= maximum:
        raise InputError(f"{name} is {count!r}; expected an integer from 1 to {maximum}")
    return [f"--{name}", str(count)]


def _command(pool: str | None, nodes: int | None, listen: str | None, threads: int | None) -> list[str]:
    options = _count_option("threads", thread_limit() if threads is None else threads, THREADS_MAX)
    if pool is None:
        if nodes not in (None, 1) or listen is not None:
            given = f"nodes is {nodes!r}" if listen is None else f"listen is {listen!r}"
            raise InputError(f"{given}, but other machines need a pool; pass pool='NAME'")
        return [str(program("coordinator")), "serve", "--standalone", "0", *options]
    if not isinstance(pool, str) or not pool:
        raise InputError(f"pool is {pool!r}; expected the name of a pool, or None for this machine alone")
    options += _count_option("nodes", 1 if nodes is None else nodes, _NODES_MAX)
    options += ["--wait", str(_NODES_WAIT_S), *([] if listen is None else [f"--listen={listen}"])]
    return [
        sys.executable,
        "-P",
        "-c",
        _RUN_COMMAND,
        str(Path(__file__).parents[2]),
        "serve",
        f"--pool={pool}",
        *options,
    ]


def _check_not_held(pool: str) -> None:
    """A notebook's cell that runs again would wait forever for the Cluster that it is about to replace."""

    def is_held() -> bool:
        return any(service.holds_for_this_thread(pool) for service in _services.copy())

    if is_held():
        gc.collect()  # Only a cycle may be keeping it.
    if is_held():
        raise InputError(
            f"an earlier Cluster of this thread still has the pool {pool}, which runs one job at a time; "
            "use that Cluster, or call its close() first"
        )


class OwnService:
    """Its messages go to a file in memory. Unlike a pipe, that never blocks the service and needs no thread."""

    def __init__(
        self, pool: str | None, nodes: int | None, listen: str | None, threads: int | None, device: str | None
    ) -> None:
        command = [*_command(pool, nodes, listen, threads), *_cards.arguments(device)]
        if pool is not None:
            _check_not_held(pool)
        self._pool, self._starter = pool, threading.current_thread()
        self._owner: int | None = os.getpid()  # None once it is stopped
        self._connection: Handle | None = None
        self._read_bytes = 0
        self._read_lock = threading.RLock()
        self._seen_warnings: set[str] = set()
        self._pending_warnings: collections.deque[str] = collections.deque()
        self._relay: threading.Thread | None = None
        with _fork_lock, contextlib.ExitStack() as on_failure:
            pair = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
            self._socket, other = (socket.socket(fileno=above_standard_streams(end.detach())) for end in pair)
            on_failure.enter_context(self._socket)
            with other:
                self._log = above_standard_streams(memory_file("gradwire-log"))
                weakref.finalize(self, os.close, self._log).atexit = False
                # A pool's host prints its ticket only to a private file, and this one is copied to stderr.
                os.fchmod(self._log, 0o600 if pool and is_private(sys.stderr) else 0o644)
                fcntl.fcntl(self._log, fcntl.F_SETFL, os.O_APPEND)
                self._process = subprocess.Popen(
                    [*command, "--client-fd", str(other.fileno())],
                    stdin=subprocess.DEVNULL,
                    stdout=self._log,
                    stderr=self._log,
                    pass_fds=[other.fileno()],
                    env=None if pool else os.environ | cpu_group(),
                    process_group=0,  # Ctrl-C is for the request, and not for the service.
                )
            _services.add(self)
            on_failure.pop_all()

    def _events(self, wanted: int = 0, wait_s: float = 0) -> int:
        """A hang-up is always reported."""
        poller = select.poll()
        try:
            poller.register(self._socket, wanted)
        except ValueError:  # It is closed.
            return select.POLLHUP
        return sum(events for _, events in poller.poll(wait_s * 1000))

    def _read_messages(self) -> None:
        """Shows a pool's ticket, queue and machines, and keeps new warnings for a thread of the caller."""
        with self._read_lock:
            unread_bytes = os.lseek(self._log, 0, os.SEEK_END) - self._read_bytes
            if unread_bytes == 0:
                return
            data = os.pread(self._log, unread_bytes, self._read_bytes)
            data = data[: data.rfind(b"\n") + 1]
            self._read_bytes += len(data)
            for line in map(plain, data.decode(errors="replace").splitlines()):
                warning = warning_in(line)
                if warning is None and self._pool:
                    write(line + "\n")
                elif warning and warning not in self._seen_warnings:
                    self._seen_warnings.add(warning)
                    self._pending_warnings.append(warning)

    def issue_warnings(self) -> None:
        """Issues the warnings that the service has printed since the previous call."""
        self._read_messages()
        while self._pending_warnings:
            with contextlib.suppress(IndexError):  # Other threads take from the queue too.
                warn_caller(self._pending_warnings.popleft(), RuntimeWarning)

    def _relay_messages(self) -> None:
        while not self._events(wait_s=_POLL_S):
            self._read_messages()

    def _last_message(self) -> str:
        tail = os.pread(self._log, _READ_BYTES, max(os.fstat(self._log).st_size - _READ_BYTES, 0))
        lines = tail.decode(errors="replace").strip().split("\n")
        errors = [line.removeprefix(start) for line in lines for start in _ERROR_STARTS if line.startswith(start)]
        return plain((errors or lines)[-1])

    def _reap(self) -> int:
        try:
            return self._process.wait(_EXIT_WAIT_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            return self._process.wait()

    def connect(self) -> Handle:
        """Waits until the service is ready, which with a pool includes the wait for its turn."""
        while not self._events(select.POLLIN, _POLL_S):
            self.issue_warnings()
        if self._events():
            raise failure(self._reap(), self._last_message())
        self.issue_warnings()
        pointer = ctypes.c_void_p()
        connection = Handle(pointer, api().gradwire_cluster_close)
        with _fork_lock:
            check(api().gradwire_cluster_open_fd(pointer, self._socket.fileno()))
        self._connection = connection
        if self._pool:
            relay = threading.Thread(target=self._relay_messages, name="gradwire-pool", daemon=True)
            relay.start()
            self._relay = relay
        return connection

    @property
    def is_connected(self) -> bool:
        return not self._events()

    def holds_for_this_thread(self, pool: str) -> bool:
        return self._pool == pool and self._starter is threading.current_thread() and self.is_connected

    def death(self) -> Error | None:
        """Returns an error that says why the service has ended, unless it runs or this process has ended it."""
        if self.is_connected or self._owner != os.getpid():
            return None
        code = self._reap()
        if code < 0:
            hint = ", perhaps for lack of memory" if code == -signal.SIGKILL else ""
            cause = f"was killed by signal {-code}{hint}"
        else:
            cause = f"has ended with code {code}: {self._last_message()}" if code else "was stopped"
        error = PeerError(f"the matrix service {cause}")
        error.exit_code = code
        return error

    def stop(self) -> None:
        """Ends the service and waits for that. Without a pool it has nothing to clean up."""
        if self._owner != os.getpid():
            return
        self._owner = None
        _services.discard(self)
        with self._socket:
            self._socket.shutdown(socket.SHUT_RDWR)
            if not self._pool:
                self._process.kill()
            if self._connection:  # This frees its spare buffers, even if results outlive it.
                api().gradwire_cluster_disconnect(self._connection)
            has_ended = wait_in_cleanup(functools.partial(has_exited, self._process), _EXIT_WAIT_S)
            if not has_ended and not current_interrupt():  # After Ctrl-C, a pool's host ends by itself.
                self._process.kill()
                self._process.wait()
            if self._relay and self._relay is not threading.current_thread():
                self._relay.join(_EXIT_WAIT_S)

    def disown(self) -> None:
        """Leaves the service to the parent, in a forked child."""
        self._socket.close()
        self._read_lock = threading.RLock()  # A thread of the parent may have held it.
        self._process.returncode = 0  # Popen would otherwise warn of a running child.
