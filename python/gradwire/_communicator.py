# SPDX-License-Identifier: MIT
"""A libgradwire group on raw memory. Owns the C handles, and keeps buffers alive while C uses them."""
import collections
import contextlib
import ctypes
import functools
import math
import os
import threading
from collections.abc import Callable, Sequence
from ctypes import c_char_p, c_size_t, c_void_p
from typing import Any, NamedTuple, NoReturn

from ._binding import (COMPRESS_TOTALS, DTYPES, FOREVER, IO_THREADS_MAX, PENDING, REDUCTIONS, WILL_WAIT, Args, Options,
                       api, check)
from ._finished import ignore_stop_signal
from ._impair import warn_of_fractions
from ._keys import KeyFile, own_key_path
from ._waiting import SLICE_S, slices, wait_in_cleanup
from .errors import Error, InputError, PeerError, Timeout

_COMPLEX_PARTS = {"complex32": "float16", "complex64": "float32", "complex128": "float64"}
_FAILED_EXIT_MS = 2000  # without progress, after which os._exit with an error status stops waiting
_SLICE_MS = math.ceil(SLICE_S * 1000)
_ARGS_LEN = ctypes.sizeof(Args)
_open: set["Communicator"] = set()


@functools.cache
def _dtype_name(dtype: Any) -> str:
    """NumPy computes the name each time, which takes as long as a small collective."""
    return str(dtype.name)


class Block(NamedTuple):
    """Contiguous memory, and the array or tensor that owns it."""

    address: int
    nbytes: int
    dtype: str
    itemsize: int
    owner: object

    @classmethod
    def of_array(cls, array: Any) -> "Block":
        """Takes a C-contiguous NumPy array."""
        return cls(array.ctypes.data, array.nbytes, _dtype_name(array.dtype), array.itemsize, array)

    def split(self, shares: Sequence[int]) -> list["Block"]:
        """Consecutive parts with sizes in these proportions."""
        unit, rest = divmod(self.nbytes // self.itemsize, sum(shares) or 1)
        if rest:
            raise InputError(f"cannot divide {self.nbytes // self.itemsize} elements among {len(shares)} ranks")
        parts, address = [], self.address
        for share in shares:
            parts.append(self._replace(address=address, nbytes=share * unit * self.itemsize))
            address += parts[-1].nbytes
        return parts


Side = Block | list[Block] | None  # of an operation: one block, one for each rank, or nothing on this rank


def _int32(name: str, value: int) -> int:
    """ctypes would truncate silently."""
    if not -2**31 <= value < 2**31:
        raise InputError(f"{name} is {value}; expected a 32-bit integer")
    return value


def _milliseconds(name: str, seconds: float | None) -> int:
    if seconds is None:
        return 0
    if not seconds > 0:
        raise InputError(f"{name} is {seconds}; expected a positive number of seconds")
    return FOREVER if seconds > 1e9 else math.ceil(seconds * 1000)


def _io_threads(given: int | None) -> int:
    name, text = "io_threads", str(given)
    if given is None:
        name = "GRADWIRE_IO_THREADS"
        text = os.environ.get(name, "")
        if not text:
            return 0  # automatic
    if not text.isdecimal() or not 1 <= int(text) <= IO_THREADS_MAX:
        raise InputError(f"{name} is {text}; expected a whole number from 1 to {IO_THREADS_MAX}")
    return int(text)


@functools.cache
def _function(name: str) -> Callable[..., int]:
    function: Callable[..., int] = getattr(api(), f"gradwire_{name}")
    return function


def _await(event: str, argument: object) -> None:
    wait = _function(f"await_{event}")
    wait_in_cleanup(lambda wait_s: wait(argument, math.ceil(wait_s * 1000)) != PENDING)


def _check_peers(status: int) -> int:
    try:
        return check(status)
    except PeerError:
        ignore_stop_signal()
        raise


def _text(value: str | None) -> bytes | None:
    return value.encode() if value else None


def _element(block: Block, reduction: str | None) -> tuple[int, int]:
    """The library's dtype and its size. Types that it lacks can still be moved, as bytes."""
    if block.dtype in DTYPES:
        return DTYPES[block.dtype], block.itemsize
    if block.dtype in _COMPLEX_PARTS and reduction in (None, "sum", "avg"):
        return DTYPES[_COMPLEX_PARTS[block.dtype]], block.itemsize // 2
    if reduction is None:
        return DTYPES["uint8"], 1
    raise InputError(f"cannot take the {reduction} of {block.dtype} (allowed: {', '.join(DTYPES)})")


def _describe(source: Side, target: Side, reduction: str | None, ranks: int) -> Args:
    if reduction is not None and reduction not in REDUCTIONS:
        raise InputError(f"unknown reduction {reduction!r} (allowed: {', '.join(REDUCTIONS)})")
    code = 0 if reduction is None else REDUCTIONS[reduction]
    if source is target and isinstance(source, Block):  # in place, as most small calls are
        dtype, size = _element(source, reduction)
        return Args(_ARGS_LEN, source.address, source.address, source.nbytes // size, dtype, code)
    args = Args(_ARGS_LEN, reduction=code)
    blocks: list[Block] = []
    for side in (source, target):
        if isinstance(side, list):
            if len(side) != ranks:
                raise InputError(f"got a list of {len(side)} buffers; expected {ranks}, one for each rank")
            blocks += side
        elif side:
            blocks.append(side)
    if not blocks:
        return args
    for block in blocks:
        if block.dtype != blocks[0].dtype:
            raise InputError(f"got both {blocks[0].dtype} and {block.dtype}; expected one dtype in a call")
    args.dtype, size = _element(blocks[0], reduction)
    if isinstance(source, list):
        args.in_blocks = (c_void_p * ranks)(*(block.address for block in source))
        args.in_counts = (c_size_t * ranks)(*(block.nbytes // size for block in source))
    elif source:
        args.in_, args.count = source.address, source.nbytes // size
    if isinstance(target, list):
        args.out_blocks = (c_void_p * ranks)(*(block.address for block in target))
        args.out_counts = (c_size_t * ranks)(*(block.nbytes // size for block in target))
    elif target:
        args.out, args.count = target.address, target.nbytes // size
    return args


class Request:
    """An operation that has started. Its buffers must not be touched until it is done."""

    _has_succeeded = False  # so the library need not be asked again

    def __init__(self, communicator: "Communicator", buffers: object) -> None:
        self._communicator, self._buffers, self._api = communicator, buffers, communicator._api
        self._handle = c_void_p()

    def _status(self, wait_ms: int) -> int:
        if self._communicator.forked:
            self._communicator.check_process()
        if self._has_succeeded:
            return 0
        status: int = self._api.gradwire_wait(self._handle, wait_ms)
        if status != PENDING:
            self._buffers, self._has_succeeded = None, status == 0
        return status

    def done(self) -> bool:
        """Whether `wait` would return or raise at once."""
        return self._status(0) != PENDING

    def wait(self, timeout: float | None = None) -> None:
        """Raises the operation's error. If `timeout` seconds pass first, raises Timeout and can be called again."""
        if timeout is None and self._status(_SLICE_MS) == 0:
            return
        self._communicator.long_waits += 1
        try:
            for wait_s in slices(timeout):
                if _check_peers(self._status(math.ceil(wait_s * 1000))) != PENDING:
                    return
        finally:
            self._communicator.long_waits -= 1
        raise Timeout(f"the operation is still pending after a timeout of {timeout} s")

    @property
    def source(self) -> int:
        """The rank whose message completed a receive."""
        self.wait()
        return int(self._api.gradwire_source(self._handle))

    def __del__(self) -> None:
        if self._communicator.forked:
            return
        if self._has_succeeded:
            self._api.gradwire_request_free(self._handle)
        elif self._handle:
            self._communicator.release(self._handle, self._buffers)


def read_dead_ms(default: int) -> int:
    """Returns for how long a peer may be silent, or 0 for no limit."""
    text = os.environ.get("GRADWIRE_DEAD_MS") or str(default)
    if not text.isdecimal():
        raise InputError(f"GRADWIRE_DEAD_MS is {text!r}; expected a whole number of milliseconds")
    return _int32("GRADWIRE_DEAD_MS", int(text))


class Communicator:
    def __init__(self, rank: int, size: int, *, rendezvous: str | None = None, route_to: str | None = None,
                 bind: str | None = None, timeout: float | None = None, impair: str | None = None,
                 key_file: KeyFile = None, interfaces: str | None = None, flags: int = 0,
                 io_threads: int | None = None, default_dead_ms: int = 0) -> None:
        options = Options(ctypes.sizeof(Options), _int32("rank", rank), _int32("world_size", size), _text(rendezvous),
                          _text(bind or os.environ.get("GRADWIRE_BIND")), _text(route_to),
                          _milliseconds("timeout", timeout), read_dead_ms(default_dead_ms),
                          _text(impair or os.environ.get("GRADWIRE_IMPAIR")), own_key_path(key_file),
                          _text(interfaces), _text(os.environ.get("GRADWIRE_ADVERTISE")), flags,
                          _io_threads(io_threads))
        warn_of_fractions(options.impair)
        self.rank, self.size, self.forked = rank, size, False
        self.long_waits = 0  # in progress
        self.after_close: Callable[[], object] = lambda: None
        self._api, self._handle = api(), c_void_p()
        self._lock = threading.RLock()  # keeps close() from freeing the group under another call
        self._abandoned: collections.deque[tuple[c_void_p, object]] = collections.deque()
        check(self._api.gradwire_open(self._handle, options))
        _open.add(self)
        _flush_before_exit()
        self.address: str = self._api.gradwire_address(self._handle).decode()
        self.all_addresses: str = self._api.gradwire_all_addresses(self._handle).decode()

    def check_process(self) -> None:
        if self.forked:
            raise Error("a group cannot be used in a forked child; create a new one there")

    def _submit(self, function: str, argument: object, buffers: object) -> Request:
        if self.forked:
            self.check_process()
        request = Request(self, buffers)
        with self._lock:
            if not self._handle:
                raise Error("the group is closed")
            if self._abandoned:
                for _ in range(min(2, len(self._abandoned))):  # faster than they can accumulate
                    self.release(*self._abandoned.popleft())
            if status := _function(function)(self._handle, argument, request._handle):
                _check_peers(status)
        return request

    def connect(self, addresses: Sequence[str] | None) -> None:
        if addresses is not None and len(addresses) != self.size:
            raise InputError(f"got {len(addresses)} addresses; expected {self.size}, one for each rank")
        self._submit("connect", addresses and (c_char_p * self.size)(*map(str.encode, addresses)), None).wait()

    def start(self, operation: str, source: Side = None, target: Side = None, *, reduction: str | None = None,
              peer: int = 0, tag: int = 0, timeout: float | None = None, codec: str | None = None,
              residual: Block | None = None, compress_totals: bool = False, flags: int = 0) -> Request:
        args = _describe(source, target, reduction, self.size)
        args.flags = flags | COMPRESS_TOTALS if compress_totals else flags
        if peer or tag:
            args.peer, args.tag = _int32("the rank", peer), _int32("tag", tag)
        if timeout is not None:
            args.timeout_ms = _milliseconds("timeout", timeout)
        if codec:
            args.codec = _text(codec)
        if residual:
            if (residual.dtype, residual.nbytes) != ("float32", 4 * args.count):
                raise InputError(f"residual has {residual.nbytes // residual.itemsize} {residual.dtype} values; "
                                 f"expected {args.count} of float32")
            args.residual = residual.address
        return self._submit(operation, args, (source, target, residual))

    def start_sum(self, address: int, count: int, dtype: int, owner: object, will_wait: bool) -> Request:
        """As `start` for an all-reduce in place without options, but faster. `dtype` is a value of DTYPES."""
        args = Args(_ARGS_LEN, address, address, count, dtype)
        args.flags = WILL_WAIT if will_wait else 0
        return self._submit("all_reduce", args, owner)

    def set_timeout(self, seconds: float) -> None:
        self.check_process()
        with self._lock:
            if self._handle:
                check(self._api.gradwire_set_timeout(self._handle, _milliseconds("timeout", seconds)))

    def release(self, request: c_void_p, buffers: object) -> None:
        """Frees a request, or keeps it with its buffers if it is still pending."""
        if self._api.gradwire_wait(request, 0) == PENDING:
            self._abandoned.append((request, buffers))
        else:
            self._api.gradwire_request_free(request)

    def abort(self) -> None:
        self.check_process()
        with self._lock:
            if self._handle:
                try:
                    _await("delivery", self._handle)
                finally:
                    self._api.gradwire_abort_now(self._handle)

    def close(self) -> None:
        if self.forked:
            return
        with self._lock:
            handle, self._handle = self._handle, c_void_p()
            if not handle:
                return
            try:
                _await("delivery", handle)
                _await("departure", handle)
            finally:
                self._api.gradwire_close_now(handle)
                _open.discard(self)
                while self._abandoned:
                    self._api.gradwire_request_free(self._abandoned.popleft()[0])
                self.after_close()


def close_all() -> None:
    with contextlib.ExitStack() as closings:  # Ctrl-C in one must not leave the others to the library's exit handler.
        for communicator in list(_open):
            closings.callback(communicator.close)


@functools.cache
def _flush_before_exit() -> None:
    """Wraps os._exit, which skips atexit and ends every forked child of multiprocessing."""
    exit_now = os._exit

    def flush_and_exit(status: int) -> NoReturn:
        try:
            _await("flush", _FAILED_EXIT_MS if status else 0)
        finally:
            exit_now(status)

    os._exit = flush_and_exit


def _disown_all() -> None:
    while _open:
        _open.pop().forked = True


os.register_at_fork(after_in_child=_disown_all)
