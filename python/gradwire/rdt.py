# SPDX-License-Identifier: MIT
"""Reliable, ordered messages over UDP or TCP: the blocking interface of librdt. Timeouts are in seconds."""
import contextlib
import ctypes
import logging
import math
import numbers
import os
import sys
import threading
import time
import types
import weakref
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator
from ctypes import byref, c_char_p, c_size_t, c_uint64, c_void_p
from typing import Any, NoReturn, Self, TypeVar

from ._addresses import Address, address_text
from ._daemon_call import DaemonCall
from ._keys import KeyFile, key_path
from ._native import library
from ._readiness import Readiness
from ._waiting import SLICE_S, call_interruptibly, current_interrupt, handles_signals, slices, wait_in_cleanup
from .errors import Error, InputError, PeerError, Timeout


class _Refused(PeerError):
    """The peer has answered, and does not accept the connection or the message."""


class Unreachable(Timeout):
    """Neither UDP nor TCP has reached the peer. The attributes say why, and are 0 if time was too short to tell.

    ETIMEDOUT stands for silence and ECONNREFUSED for a closed port. For TCP, ECONNRESET means that the stream was
    accepted and then closed, ENODATA that it stayed silent, and EPROTO that a different service answered.
    """

    udp_errno = 0
    tcp_errno = 0


class Interrupted(Error):
    """`Interrupt.set` has ended the wait."""


_EMSGSIZE, _ETIMEDOUT, _ECLOSED, _EINTR = -5, -12, -13, -16
_ERRORS: dict[int, type[Error]] = {-2: InputError, -4: PeerError, _EMSGSIZE: InputError, -9: PeerError,
                                   -10: _Refused, _ETIMEDOUT: Timeout, _ECLOSED: PeerError, -14: InputError,
                                   _EINTR: Interrupted}
_Result = TypeVar("_Result")
_TEXT_MAX = 256
_CONNECTIONS_MAX = 1 << 20
_GUESS_MIN, _GUESS_MAX = 2048, 1 << 18  # bytes that a receive provides before it knows the length
_NO_LENGTH = c_size_t(-1).value
_LINGER_S = 5  # how long queued messages may take after an exception, or without a close
_OUTAGE_S = 60  # how long `close` waits for a silent peer that has all messages
_FOREVER_NS = 2**64 - 1
_SILENCE_MIN_S = 0.1
_REFUSAL_LOG_S = 600  # a machine that keeps trying a wrong key is logged once in this time
_REFUSAL_CHECK_S = 1  # a refused peer does not make a listener readable
_REFUSALS_PER_CHECK = 16  # as many as librdt keeps; without a limit, a flood of them would hold up `accept`
_DIAL_TCP_S = 8  # each attempt also opens a new stream, perhaps through a congested tunnel
_YIELD_INTERVAL_S = 0.001  # a peer that is always ready must not starve the other tasks for longer
_NO_WAIT, _ONE_SLICE = c_uint64(0), c_uint64(round(SLICE_S * 1e9))


# Given no source, it returns uninitialized bytes, which their creator may fill before anyone else sees them.
_new_bytes = ctypes.PYFUNCTYPE(ctypes.py_object, c_void_p, ctypes.c_ssize_t)(
    ("PyBytes_FromStringAndSize", ctypes.pythonapi))


class _EndpointConfig(ctypes.Structure):
    """The first fields of struct rdt_config."""

    _fields_ = [("size", c_size_t), ("entropy", ctypes.c_uint8 * 32), ("allocator", c_void_p * 3),
                ("listen", ctypes.c_bool), ("cc", ctypes.c_int), ("connections_max", ctypes.c_uint32)]


class _Config(ctypes.Structure):
    _fields_ = [("size", c_size_t), ("why", c_char_p), ("why_cap", c_size_t), ("buffer_bytes", c_uint64),
                ("message_max", c_uint64), ("endpoint", c_void_p), ("driver", c_void_p), ("key_file", c_char_p),
                ("dead_ns", c_uint64), ("plain", ctypes.c_bool), ("rate_limit_bits_per_s", c_uint64)]

    def __init__(self, key_file: KeyFile, message_max: int, silence_timeout: float | None = None,
                 plain: bool = False, rate_limit: str | None = None) -> None:
        super().__init__(ctypes.sizeof(self), ctypes.cast(ctypes.create_string_buffer(_TEXT_MAX), c_char_p), _TEXT_MAX)
        self.key_file = None if plain and key_file is None else key_path(key_file)
        self.plain = plain or os.environ.get("GRADWIRE_PLAIN") == "1"
        self.message_max = message_max
        if rate_limit is not None:
            self.rate_limit_bits_per_s = _bits_per_s("rate_limit", rate_limit)
        if silence_timeout is not None:
            if not (isinstance(silence_timeout, numbers.Real) and silence_timeout >= _SILENCE_MIN_S):
                raise InputError(f"silence_timeout is {silence_timeout!r}; expected seconds, at least "
                                 f"{_SILENCE_MIN_S}, or None")
            self.dead_ns = round(min(float(silence_timeout) * 1e9, _FOREVER_NS))

    def set_connections_max(self, count: int) -> None:
        if not (isinstance(count, numbers.Integral) and 1 <= count <= _CONNECTIONS_MAX):
            raise InputError(f"connections_max is {count!r}; expected an integer from 1 to {_CONNECTIONS_MAX}")
        self._endpoint = _EndpointConfig(size=ctypes.sizeof(_EndpointConfig), connections_max=count)
        self.endpoint = ctypes.addressof(self._endpoint)


class _Stats(ctypes.Structure):
    """struct rdt_stats. Some of its fields count only for a whole endpoint of the C library."""

    NAMES = ("datagrams_sent", "datagrams_received", "bytes_sent", "bytes_received", "payload_sent",
             "payload_retransmitted", "payload_received", "datagrams_retransmitted", "lost", "spurious", "duplicate",
             "reordered", "corrupt", "malformed", "stray", "pool_full", "ptos", "messages_sent", "messages_received",
             "connections", "rtt_min_ns", "rtt_smoothed_ns", "cwnd_bytes", "in_flight_bytes", "pacing_bps",
             "datagram_bytes", "cookies_sent", "versions_sent", "resets_sent", "resets_received", "half_open",
             "paths_changed", "mtu_probes", "mtu_falls", "marks_received", "marks_reported", "ecn_capable",
             "payload_given_up", "payload_missing", "messages_gapped", "messages_lost", "gaps_full", "unplaced",
             "cipher", "key_exchanges", "handshakes_rejected", "silent_ns", "batching_stops", "drops_batches",
             "payload_delivered", "delivery_ns", "delivery_bytes_per_s", "memory_refusals", "repairs_sent",
             "repair_bytes_sent", "repairs_received", "datagrams_restored")
    ENDPOINT_ONLY = ("connections", "cookies_sent", "versions_sent", "resets_sent", "resets_received", "half_open",
                     "key_exchanges", "handshakes_rejected", "memory_refusals")
    _fields_ = [("size", c_size_t), ("values", c_uint64 * len(NAMES))]


class _Path(ctypes.Structure):
    _fields_ = [("remote", ctypes.c_uint32 * 6), ("udp_error", ctypes.c_int), ("tcp_error", ctypes.c_int),
                ("is_tcp", ctypes.c_bool)]


class _Rejection(ctypes.Structure):
    _fields_ = [("peer", ctypes.c_uint32 * 6), ("reason", ctypes.c_int)]

    def address(self) -> str:
        text = ctypes.create_string_buffer(_TEXT_MAX)
        _function("addr_format")(self.peer, text)
        return text.value.decode()

    def __str__(self) -> str:
        describe = _function("key_problem")
        describe.restype = c_char_p
        return f"refused {self.address()}: {describe(self.reason).decode()}"


def _function(name: str) -> Any:
    return getattr(library("rdt"), f"rdt_{name}")


def _nanoseconds(seconds: float) -> c_uint64:
    return c_uint64(round(min(seconds * 1e9, _FOREVER_NS)))


def _bits_per_s(name: str, rate: str) -> int:
    """A bare number is refused, since it could mean bits or bytes."""
    bits_per_s, why = c_uint64(), ctypes.create_string_buffer(_TEXT_MAX)
    text = str(rate).replace("\0", "?").encode(errors="replace")
    if _function("rate_parse")(byref(bits_per_s), text, why, c_size_t(_TEXT_MAX)) < 0:
        raise InputError(f"{name}: {why.value.decode(errors='replace')}")
    return bits_per_s.value


def _time_left(timeout: float | None, start: float) -> float:
    return math.inf if timeout is None else max(0, timeout - (time.monotonic() - start))


def _check(status: int, action: str, why: bytes = b"") -> None:
    if status < 0:
        describe = _function("last_error")
        describe.restype = c_char_p
        cause = describe().decode(errors="replace").replace("dead_ns", "silence_timeout")
        message = why.decode(errors="replace") or f"cannot {action}: {cause}"
        raise _ERRORS.get(status, Error)(message)


def _address(getter: str, handle: c_void_p) -> str:
    address, text = (ctypes.c_uint32 * 6)(), ctypes.create_string_buffer(_TEXT_MAX)  # struct rdt_addr
    _function(getter)(handle, address)
    _function("addr_format")(address, text)
    return text.value.decode()


def _stats(socket: c_void_p) -> dict[str, int]:
    stats = _Stats(ctypes.sizeof(_Stats))
    _check(_function("socket_last_stats")(socket, byref(stats)), "read the statistics")
    fields = zip(_Stats.NAMES, stats.values, strict=True)
    return {name: value for name, value in fields if name not in _Stats.ENDPOINT_ONLY}


def _dial_tcp(address: str, timeout: float | None, config: _Config, name: str = "dial_tcp") -> c_void_p:
    pointer, path, error = c_void_p(), _Path(), Unreachable()
    for wait_s in slices(timeout, _DIAL_TCP_S):
        status = _function(name)(byref(pointer), address.encode(), byref(config), _nanoseconds(wait_s), byref(path))
        if status != _ETIMEDOUT:
            _check(status, f"connect to {address}", config.why)
            return pointer
        if wait_s == _DIAL_TCP_S or not error.tcp_errno:  # a short last attempt learns less than a whole one
            error = Unreachable(config.why.decode(errors="replace"))
            error.udp_errno, error.tcp_errno = path.udp_error, path.tcp_error
    raise error


def _free_at_once(name: str, *arguments: object) -> None:
    """librdt would repeat an unanswered CLOSE for up to 2 s. An interrupt prevents that."""
    with Interrupt() as interrupt:
        interrupt.set()
        _function(name)(*arguments)


def _is_in_event_loop() -> bool:
    if asyncio := sys.modules.get("asyncio"):
        with contextlib.suppress(RuntimeError):
            return bool(asyncio.get_running_loop())
    return False


def _in_background(call: Callable[[], None]) -> None:
    """The end of the process waits for the call."""
    try:
        threading.Thread(target=call, name="rdt close", daemon=False).start()
    except RuntimeError:  # Python 3.12 starts no thread at exit.
        call()


def _is_caused_by(error: BaseException | None, *kinds: Any) -> bool:
    while error is not None:
        if isinstance(error, kinds):
            return True
        error = error.__context__
    return False


def _is_out_of_time(error: BaseException | None) -> bool:
    """Whether a timeout, a cancellation or an interrupt has led to the error."""
    cancelled = getattr(sys.modules.get("asyncio"), "CancelledError", ())
    return _is_caused_by(error, TimeoutError, KeyboardInterrupt, Interrupted, cancelled)


def _is_task_cancelled() -> bool:
    """Whether the running task is cleaning up after its own cancellation, which is how asyncio delivers Ctrl-C."""
    if not _is_in_event_loop():
        return False
    import asyncio

    task = asyncio.current_task()
    return bool(task and task.cancelling()) and _is_caused_by(sys.exception(), asyncio.CancelledError)


class _Closing:
    """Ends a connection and frees its socket. Ctrl-C ends the waits.

    The peer takes an orderly end to mean that the sender has finished. Only the program knows that, so an endpoint that
    is merely dropped delivers its messages and then aborts.
    """

    def __init__(self, socket: c_void_p) -> None:
        self._socket = socket
        self.is_finished = False
        self.wait_s: float | None = None  # how long the caller can wait; None: the endpoint was dropped

    def __call__(self) -> None:
        if self.wait_s is not None:
            self._end(self.wait_s)
        elif _is_in_event_loop():
            _in_background(self._end_dropped)
        else:
            self._end_dropped()

    def _wait(self, name: str, timeout: float) -> bool:
        """Returns False if the time was too short."""
        def is_done(wait_s: float) -> bool:
            if current_interrupt() and not self.is_finished:
                return True
            return bool(_function(name)(self._socket, _nanoseconds(wait_s)) != _ETIMEDOUT)

        return wait_in_cleanup(is_done, timeout) or current_interrupt() is not None

    def _end_dropped(self) -> None:
        try:
            self._wait("socket_flush", _LINGER_S)
        finally:
            self._end(_LINGER_S)

    def _end(self, wait_s: float) -> None:
        """If the caller cannot wait long enough to repeat a lost CLOSE, a thread does that."""
        needs_longer = False
        try:
            if not self.is_finished:
                _function("socket_abort")(self._socket)
            needs_longer = not self._wait("socket_shutdown", wait_s) and wait_s < _LINGER_S
        finally:
            if needs_longer:
                _in_background(lambda: self._end(_LINGER_S))
            else:
                _free_at_once("socket_close", self._socket, _nanoseconds(0))


class _ListenerClosing:
    """Frees a listener, which lingers if it is the last user of its port. Ctrl-C ends the wait."""

    def __init__(self, listener: c_void_p) -> None:
        self._listener = listener
        self.is_dropped = True

    def __call__(self) -> None:
        if current_interrupt():
            _free_at_once("listener_close", self._listener)
        elif not self.is_dropped:
            _call_interruptibly(self._free)
        elif _is_in_event_loop():
            _in_background(self._free)
        else:
            self._free()  # The garbage collector may hold a lock that a thread would need.

    def _free(self) -> None:
        _function("listener_close")(self._listener)


class _Turns:
    """Lets the tasks of an event loop through one at a time, in order. Unlike a lock, it is not tied to one loop."""

    def __init__(self) -> None:
        self._queues: dict[object, deque[Any]] = {}  # of asyncio.Event, for each loop that has any

    @property
    def is_idle(self) -> bool:
        return not self._queues

    @contextlib.asynccontextmanager
    async def take(self) -> AsyncIterator[None]:
        import asyncio

        loop, turn = asyncio.get_running_loop(), asyncio.Event()
        queue = self._queues.setdefault(loop, deque())
        queue.append(turn)
        try:
            if queue[0] is not turn:
                await turn.wait()
            yield
        finally:
            queue.remove(turn)
            if queue:
                queue[0].set()
            else:
                del self._queues[loop]


class _Attached(threading.local):
    """The interrupts whose `with` blocks this thread is in, the innermost last."""

    def __init__(self) -> None:
        self.interrupts: list[Interrupt] = []


_attached = _Attached()


class Interrupt:
    """Lets one thread end the waits of others, including `Endpoint.connect` and `Endpoint.close`.

    After `set`, this module's calls inside `with interrupt:` raise `Interrupted` instead of waiting, and `accept`,
    `send` and `receive` always do. Any number of threads may enter one interrupt. Where blocks are nested, only the
    innermost one counts.
    """

    def __init__(self) -> None:
        self._pointer = c_void_p()
        _check(_function("interrupt_open")(byref(self._pointer)), "create an interrupt")
        free = weakref.finalize(self, _function("interrupt_free"), self._pointer)
        free.atexit = False  # a daemon thread may still be waiting then

    def set(self) -> None:
        """Ends the present waits and all later ones. Connections stay open."""
        _function("interrupt_raise")(self._pointer)

    def __enter__(self) -> Self:
        _check(_function("interrupt_attach")(self._pointer), "use an interrupt")
        _attached.interrupts.append(self)
        return self

    def __exit__(self, *_: object) -> None:
        _function("interrupt_attach")(None)
        _attached.interrupts.pop()
        if _attached.interrupts:
            _function("interrupt_attach")(_attached.interrupts[-1]._pointer)


@contextlib.contextmanager
def _ending_with_block(call: Callable[[], _Result]) -> Iterator[Callable[[], _Result]]:
    """Returns the call in a form for a different thread. The end of the block interrupts it."""
    own_interrupt = Interrupt()
    interrupt = _attached.interrupts[-1] if _attached.interrupts else own_interrupt

    def run() -> _Result:
        with interrupt:
            return call()

    try:
        yield run
    finally:
        own_interrupt.set()


def _call_interruptibly(call: Callable[[], _Result]) -> _Result:
    with _ending_with_block(call) as run:
        return call_interruptibly(run)


async def _call_async(call: Callable[[], _Result]) -> _Result:
    """Makes a long call whose end no descriptor shows. Cancelling the task interrupts it."""
    import asyncio

    outcome: DaemonCall[_Result] = DaemonCall()
    with _ending_with_block(call) as run:
        outcome.start(run)
        return await asyncio.wrap_future(outcome)


# `os.getpid` would be a sixth of a call's cost. librdt itself refuses a call after a fork that Python has not seen.
_process = types.SimpleNamespace(pid=os.getpid())
os.register_at_fork(after_in_child=lambda: setattr(_process, "pid", os.getpid()))


class _NextYield(threading.local):
    """From this time on, a task of this thread must let the others run before it makes a call."""

    time = -math.inf


class _Handle:
    """A C object that several threads may use, and that is freed only when none does."""

    def __init__(self, pointer: c_void_p, free: Callable[[], object],
                 before_close: Callable[[], object] = lambda: None) -> None:
        self.closed = False
        self._before_close = before_close
        self._pointer, self._free, self._pid = pointer, free, os.getpid()
        self._users: set[object] = set()
        self._changed = threading.Condition()
        self._on_close = Interrupt()
        self._readable, self._writable = Readiness(), Readiness(writing=True)
        self.next_yield = _NextYield()

    def __reduce__(self) -> NoReturn:
        raise InputError("an endpoint or listener cannot be passed to a different process; create a new one there")

    @property
    def is_inherited(self) -> bool:
        return self._pid != os.getpid()

    def _borrow(self, user: object) -> c_void_p:
        """It takes no lock, which Ctrl-C could leave held. A close sets `closed` before it looks for users."""
        if self._pid != _process.pid and self.is_inherited:
            raise Error("an endpoint cannot be used in a forked child; create a new one there")
        self._users.add(user)
        if self.closed:
            raise Error("the endpoint is closed")
        return self._pointer

    def _wake_closer(self) -> None:
        if self.closed and not self.is_inherited:
            with self._changed:
                self._changed.notify_all()

    @contextlib.contextmanager
    def borrowed(self) -> Iterator[c_void_p]:
        user = object()  # unlike a count, safe to remove if Ctrl-C came before it was added
        try:
            yield self._borrow(user)
        finally:
            self._users.discard(user)
            self._wake_closer()

    def call_once(self, name: str, *arguments: object) -> int:
        user = object()
        try:  # not `with self.borrowed()`, whose cleanup Ctrl-C can skip
            status: int = getattr(library("rdt"), "rdt_" + name)(self._borrow(user), *arguments)
            return status
        finally:
            self._users.discard(user)
            if self.closed:
                self._wake_closer()

    def fileno(self, getter: str) -> int:
        descriptor = self.call_once(getter)
        _check(descriptor, "open a descriptor")
        return descriptor

    def _copy_fileno(self, getter: str) -> int:
        with self.borrowed():
            return os.dup(self.fileno(getter))

    async def let_others_run(self) -> None:
        import asyncio

        await asyncio.sleep(0)
        self.next_yield.time = time.monotonic() + _YIELD_INTERVAL_S

    async def wait(self, getter: str, *, writing: bool = False, timeout: float | None = None) -> None:
        """Waits until the descriptor may be ready."""
        await (self._writable if writing else self._readable).wait(lambda: self._copy_fileno(getter), timeout)
        self.next_yield.time = time.monotonic() + _YIELD_INTERVAL_S

    async def retry_when_ready(self, getter: str, attempt: Callable[[], _Result], *, writing: bool = False,
                               interval_s: float | None = None) -> _Result:
        """Repeats `attempt` until it raises no `Timeout`. Nothing is awaited after that, so no result is lost."""
        if time.monotonic() >= self.next_yield.time:
            await self.let_others_run()
        while True:
            with contextlib.suppress(Timeout):
                return attempt()
            await self.wait(getter, writing=writing, timeout=interval_s)

    def call(self, name: str, timeout: float | None, *arguments: object) -> int:
        if timeout == 0:
            return self.call_once(name, *arguments, _NO_WAIT)
        if timeout is None and (status := self.call_once(name, *arguments, _ONE_SLICE)) != _ETIMEDOUT:
            return status
        start = time.monotonic()
        for wait_s in slices(timeout):
            status = self.call_once(name, *arguments, _nanoseconds(wait_s))
            if status != _ETIMEDOUT:
                return status
            if not handles_signals() and not _attached.interrupts:
                # A server may have thousands of idle threads, which must not poll. `close` wakes them.
                with self._on_close:
                    status = self.call_once(name, *arguments, _nanoseconds(_time_left(timeout, start)))
                if status == _EINTR:
                    raise Error("the endpoint is closed")
                return status
        return _ETIMEDOUT

    def closer(self, owner: object) -> Callable[[], None]:
        """Returns a function that closes the object once. The end of `owner` does so too, but not in a forked child.

        A daemon closes all inherited descriptors, so their numbers may belong to its own files by then.
        """
        finalizer = weakref.finalize(owner, self._close_own)

        def close() -> None:
            if not self.is_inherited:
                finalizer()
            elif finalizer.detach():
                self.closed = True
                self._free()  # a forked child has none of the users, and may find the lock taken

        return close

    def _close_own(self) -> None:
        if not self.is_inherited:
            with self._changed:
                self._before_close()
                self.closed = True
                self._on_close.set()
                while self._users:
                    self._changed.wait(SLICE_S)  # Ctrl-C may keep a user from notifying
            self._free()


class Endpoint:
    """One end of a connection, from `Endpoint.connect` or `Listener.accept`. Iterating yields its messages,
    and raises `PeerError` after the last one unless the peer has finished.

    Only `close` and the normal end of a `with` block tell the peer that this side has finished. An exception that ends
    the block aborts, and so does dropping the endpoint. Queued messages then get 5 s, but no time after a timeout, a
    cancellation or Ctrl-C.

    With a timeout of 0, a call raises `Timeout` instead of waiting. For asyncio, there are the methods that end in
    `_async`, `async for` and `async with`.
    """

    def __init__(self, pointer: c_void_p) -> None:
        self.peer = _address("socket_peer", pointer)
        final_stats: dict[str, int] = {}  # a reference from the handle to `self` would keep the endpoint open
        self._final_stats = final_stats
        self._guessed_length = _GUESS_MIN
        closing = _Closing(pointer)
        self._handle = _Handle(pointer, closing, before_close=lambda: final_stats.update(_stats(pointer)))
        self._closing = closing
        self._send_turns = _Turns()
        self._close = self._handle.closer(self)

    @classmethod
    def connect(cls, address: Address, timeout: float | None = 10, *, key_file: KeyFile = None, plain: bool = False,
                message_max: int = 0, tcp: bool = False, silence_timeout: float | None = None,
                rate_limit: str | None = None) -> Self:
        """`address` is "HOST:PORT" or (host, port).

        Receiving a message of more than `message_max` bytes ends the connection; 0 stands for 1 GiB.

        An address beyond loopback needs `key_file` (by default GRADWIRE_KEY_FILE), or else `plain` or GRADWIRE_PLAIN=1
        for clear text.

        With `tcp`, the connection uses TCP whenever UDP does not pass, and a timeout raises `Unreachable`.

        The connection ends after `silence_timeout` without a packet from the peer. The default is 60 s, but 2.5 s
        once the peer's port has closed (15 s on TCP). `math.inf` has no limit. To outlast an outage, both sides need
        about 2 s more than its length.

        `rate_limit`, such as "20mbit", is the most that this side sends, including headers and retransmissions.
        """
        pointer, config = c_void_p(), _Config(key_file, message_max, silence_timeout, plain, rate_limit)
        text = address_text(address)

        def dial(kind: type[Self]) -> Self:
            if tcp:
                return kind(_dial_tcp(text, timeout, config))
            wait_ns = _nanoseconds(next(slices(timeout, math.inf)))
            status = _function("dial")(byref(pointer), text.encode(), byref(config), wait_ns)
            _check(status, f"connect to {text}", config.why)
            return kind(pointer)

        # Each attempt starts a new handshake, so short ones would never finish on a slow path.
        return _call_interruptibly(lambda: dial(cls))

    @classmethod
    async def connect_async(cls, address: Address, timeout: float | None = 10, **options: Any) -> Self:
        """As `connect`, with the same options."""
        return await _call_async(lambda: cls.connect(address, timeout, **options))

    def fileno(self) -> int:
        """Returns a descriptor for `select`, or -1 after `close`. Do not read, write or close it.

        It is readable while a message is queued, writable while the send queue has capacity, and both once the
        connection has ended.
        """
        return -1 if self._handle.closed else self._handle.fileno("socket_fd")

    @property
    def is_tcp(self) -> bool:
        """Whether the connection is on TCP now. It is not once it has ended."""
        _function("socket_is_tcp").restype = ctypes.c_bool
        with contextlib.suppress(Error):  # another thread may close the endpoint at any time
            return bool(self._handle.call_once("socket_is_tcp"))
        return False

    @property
    def peer_finished(self) -> bool:
        """Whether the peer has closed after all its messages had arrived, and has not aborted. Ask before `close`."""
        _function("socket_peer_finished").restype = ctypes.c_bool
        return bool(self._handle.call_once("socket_peer_finished"))

    def stats(self) -> dict[str, int]:
        """Returns counters and round-trip times, named as in `struct rdt_stats` of rdt/rdt.h.

        They stay readable after the connection has ended, and after `close`.
        """
        try:
            with self.borrowed() as pointer:
                return _stats(pointer)
        except Error:
            if not self._handle.closed:
                raise
        return dict(self._final_stats)

    def _remote(self) -> str | None:
        """Unlike `peer`, it follows the peer's moves. None if that is unknown."""
        address, text = (ctypes.c_uint32 * 6)(), ctypes.create_string_buffer(_TEXT_MAX)  # struct rdt_addr
        with contextlib.suppress(Error):  # another thread may close the endpoint at any time
            if self._handle.call_once("socket_remote", address) == 0:
                _function("addr_format")(address, text)
        return text.value.decode() or None

    def send(self, message: bytes | bytearray | memoryview, timeout: float | None = None) -> None:
        """Queues one message, waiting while the queue is full."""
        if type(message) is bytes:
            status = self._handle.call("socket_send", timeout, message, c_size_t(len(message)))
        else:
            with memoryview(message) as view:
                data: bytes | c_void_p
                if view.c_contiguous and not view.readonly and view.nbytes > 0:
                    data = c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(view)))
                else:
                    data = view.tobytes()
                status = self._handle.call("socket_send", timeout, data, c_size_t(view.nbytes))
        if status:
            _check(status, f"send to {self.peer}")

    async def send_async(self, message: bytes | bytearray | memoryview) -> None:
        """As `send`. Concurrent calls keep their order. If it is cancelled, it has queued nothing."""
        if self._send_turns.is_idle and time.monotonic() < self._handle.next_yield.time:
            try:
                return self.send(message, 0)
            except Timeout:
                pass
        async with self._send_turns.take():
            await self._handle.retry_when_ready("socket_fd", lambda: self.send(message, 0), writing=True)

    def receive(self, timeout: float | None = None) -> bytes | None:
        """The next message, or None once the peer has closed the connection. A timeout or Ctrl-C loses no message."""
        return self._receive(timeout, None)

    def _receive(self, timeout: float | None, on_timeout: _Result) -> bytes | _Result | None:
        """Unless `on_timeout` is None, a timeout returns it, which costs less than an exception."""
        capacity, length = self._guessed_length, c_size_t(_NO_LENGTH)
        try:
            while True:
                buffer: bytes = _new_bytes(None, capacity)
                status = self._handle.call("socket_receive", timeout, buffer, c_size_t(capacity), byref(length))
                if status != _EMSGSIZE:
                    break
                length.value, capacity = _NO_LENGTH, length.value
            if status:
                if status == _ECLOSED:
                    return None
                if status == _ETIMEDOUT and on_timeout is not None:
                    return on_timeout
                _check(status, f"receive from {self.peer}")
            self._guessed_length = length.value if _GUESS_MIN < length.value <= _GUESS_MAX else _GUESS_MIN
            return buffer[:length.value]  # A slice of the whole is not a copy.
        except BaseException:
            # Python runs a signal's handler after the C call, which may have taken a message. `length` shows that.
            if length.value <= capacity and not self._handle.closed:
                _check(self._handle.call_once("socket_unreceive", buffer, length), f"keep a message from {self.peer}")
            raise

    async def receive_async(self) -> bytes | None:
        """As `receive`. If it is cancelled, for example by `asyncio.wait_for`, the message stays queued."""
        if time.monotonic() >= self._handle.next_yield.time:
            await self._handle.let_others_run()
        while isinstance(message := self._receive(0, False), bool):
            await self._handle.wait("socket_fd")
        return message

    def _end(self, time_left_s: float) -> None:
        """A near peer answers within the shortest wait, so the port is then free when this returns."""
        self._closing.wait_s = max(SLICE_S, min(time_left_s, _OUTAGE_S))
        self._close()

    def _deliver_and_end(self, timeout: float | None, is_finished: bool) -> None:
        start, time_left_s = time.monotonic(), 0.0
        try:
            if not self._handle.closed:
                _check(self._handle.call("socket_flush", timeout), f"deliver all messages to {self.peer}")
                self._closing.is_finished = is_finished
                time_left_s = _time_left(timeout, start)
        finally:
            self._end(time_left_s)

    def close(self, timeout: float | None = None) -> None:
        """Waits until the peer has every message, and raises if it does not. Closes in either case.

        The peer sees an abort if it raises, or if it cleans up after Ctrl-C. A task that cleans up after its
        cancellation aborts at once.
        """
        if _is_task_cancelled():
            self.abort()
        else:
            self._deliver_and_end(timeout, self._send_turns.is_idle and not current_interrupt())

    async def close_async(self, timeout: float | None = None) -> None:
        """As `close`, after the waiting `send_async` calls. It aborts if it is cancelled, or cleans up after that."""
        if _is_task_cancelled() or current_interrupt():
            await _call_async(self.abort)
        else:
            await self._finish_async(timeout)

    async def _finish_async(self, timeout: float | None) -> None:
        import asyncio

        start = time.monotonic()
        try:
            await asyncio.sleep(0)  # Tasks that were just created may send too.
            if not self._send_turns.is_idle:
                async with asyncio.timeout(timeout), self._send_turns.take():
                    pass
        except (TimeoutError, asyncio.CancelledError) as error:
            await _call_async(self.abort)
            if isinstance(error, TimeoutError):
                raise Timeout(f"cannot deliver all messages to {self.peer}: timed out") from None
            raise
        # An invalid timeout is passed on, to be refused there.
        time_left_s = _time_left(timeout, start) if timeout and timeout > 0 else timeout
        await _call_async(lambda: self._deliver_and_end(time_left_s, is_finished=True))

    def abort(self, timeout: float = 0) -> None:
        """Closes without an error, after at most `timeout` for queued messages. Calls in other threads end."""
        start, time_left_s = time.monotonic(), 0.0
        try:
            if not self._handle.closed and not self._handle.is_inherited:
                self._handle.call("socket_flush", timeout)
                self._handle.call_once("socket_abort")
                time_left_s = _time_left(timeout, start)
        finally:
            self._end(time_left_s)

    def borrowed(self) -> contextlib.AbstractContextManager[c_void_p]:
        """The `struct rdt_socket *`, for C code. It stays valid within the block."""
        return self._handle.borrowed()

    def _check_end(self, message: bytes | None) -> bytes | None:
        """It must follow the receive directly, whose cause it reports."""
        if message is None and not self.peer_finished:
            _check(_ECLOSED, f"receive from {self.peer}")
        return message

    def __iter__(self) -> Iterator[bytes]:
        return iter(lambda: self._check_end(self.receive()), None)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> None:
        if error is None:
            self._deliver_and_end(None, self._send_turns.is_idle)
        else:
            with contextlib.suppress(Error):  # another thread may close the endpoint at any time
                self.abort(0 if _is_out_of_time(error) else _LINGER_S)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> bytes:
        message = self._check_end(await self.receive_async())
        if message is None:
            raise StopAsyncIteration
        return message

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, error_type: object, error: BaseException | None, traceback: object) -> None:
        if error is None:
            await self._finish_async(None)
        else:
            await _call_async(lambda: self.__exit__(error_type, error, traceback))


class Listener:
    """Accepts connections at "HOST:PORT", ":PORT" or (host, port). Port 0 picks a free port; `address` says which.

    With `tcp`, it also listens on the TCP port of the same number. `key_file`, `plain`, `message_max` and
    `silence_timeout` are as in `Endpoint.connect`. Peers beyond `connections_max` at a time are refused.
    All accepted connections share `rate_limit`, which is as in `Endpoint.connect` too.
    """

    def __init__(self, address: Address, *, key_file: KeyFile = None, plain: bool = False, message_max: int = 0,
                 tcp: bool = False, silence_timeout: float | None = None, connections_max: int = 64,
                 rate_limit: str | None = None) -> None:
        config = _Config(key_file, message_max, silence_timeout, plain, rate_limit)
        config.set_connections_max(connections_max)
        self._open("listen_tcp" if tcp else "listen", address_text(address), config)

    def _open(self, name: str, address: str, config: _Config, *further: int) -> None:
        pointer = c_void_p()
        status = _function(name)(byref(pointer), address.encode(), byref(config), *further)
        _check(status, f"listen at {address}", config.why)
        self.address = _address("listener_address", pointer)
        self._closing = _ListenerClosing(pointer)
        self._handle = _Handle(pointer, self._closing)
        self._close = self._handle.closer(self)
        self._refusal_times: dict[tuple[str, int], float] = {}

    def _log_refusal(self, rejection: _Rejection) -> None:
        """Each attempt comes from a new port, so only the machine and the reason are compared."""
        now, cause = time.monotonic(), (rejection.address().rpartition(":")[0], rejection.reason)
        recent = {key: logged for key, logged in self._refusal_times.items() if now - logged < _REFUSAL_LOG_S}
        self._refusal_times = {cause: now, **recent}
        if cause not in recent:
            logging.getLogger(__name__).warning(str(rejection))

    def _log_refusals(self) -> None:
        rejection = _Rejection()
        _function("listener_next_rejection").restype = ctypes.c_bool
        for _ in range(_REFUSALS_PER_CHECK):
            if not self._handle.call_once("listener_next_rejection", byref(rejection)):
                return
            self._log_refusal(rejection)

    def accept(self, timeout: float | None = None) -> Endpoint:
        """Logs a warning for each machine whose key does not match, at most every 10 minutes, and keeps waiting."""
        pointer = c_void_p()
        for wait_s in slices(timeout):
            self._log_refusals()  # also for a caller that accepts only when a connection is pending
            status = self._handle.call_once("accept", byref(pointer), _nanoseconds(wait_s))
            if status != _ETIMEDOUT:
                break
        else:
            self._log_refusals()
        _check(status, f"accept at {self.address}")
        return Endpoint(pointer)

    async def accept_async(self) -> Endpoint:
        """As `accept`. If it is cancelled, the connection stays pending."""
        return await self._handle.retry_when_ready("listener_fd", lambda: self.accept(0), interval_s=_REFUSAL_CHECK_S)

    def fileno(self) -> int:
        """Returns a descriptor for `select` that is readable while a connection is pending, or -1 after `close`."""
        return -1 if self._handle.closed else self._handle.fileno("listener_fd")

    def close(self) -> None:
        """Accepted endpoints stay open."""
        self._closing.is_dropped = False
        self._close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class _PrimaryListener(Listener):
    """Accepts the peers that use `_connect_primary`, and passes the others to `descriptor`: see rdt/sharing.h."""

    def __init__(self, address: str, key_file: KeyFile, message_max: int, descriptor: int) -> None:
        self._open("listen_primary", address, _Config(key_file, message_max), descriptor)


def _connect_primary(address: str, timeout: float, key_file: KeyFile, message_max: int, prefers_tcp: bool) -> Endpoint:
    config = _Config(key_file, message_max)
    endpoint = _call_interruptibly(lambda: Endpoint(_dial_tcp(address, timeout, config, "dial_primary")))
    if prefers_tcp:
        _check(endpoint._handle.call_once("socket_prefer_tcp"), f"prefer TCP for {address}")
    return endpoint
