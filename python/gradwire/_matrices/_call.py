# SPDX-License-Identifier: MIT
"""One request to the service or to this process: how its operands and results get there, and the wait for its reply."""

import ctypes
import functools
import math
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any, Generic, TypeVar

import numpy as np
from numpy.typing import NDArray

from .. import _memmaps
from .._binding import DTYPES, PENDING, check
from .._cluster_binding import Args, Counters, FileArray, Layout, Method, NearestArgs, Operand, api, local_api
from .._daemon_call import DaemonCall
from .._waiting import fatal_interrupt, wait_in_cleanup
from .._warnings import warn_caller
from ..errors import Error, InputError, PeerError
from . import _id_column
from ._memory import CachedCopy, Handle, LocalConnection, ask_service, result_array
from .._terminal import ProgressLine
from ._small_integers import suits_bytes
from ._values import Value, address_of, is_file, result_dtype, sent_dtype, view_of

RANK_MAX = 8  # of a file or a layout
_EXPANDED_BYTES_MAX = 1 << 20  # up to this size, copying the repeats costs less than describing them
_SHARED_COPY_BYTES_MAX = 1 << 26  # shared memory is kept for later calls
_SIGNAL_CHECK_MS = 100
STOP_WAIT_S = 2  # for a stalled service

_Result = TypeVar("_Result")


@dataclass(slots=True)
class Pending(Generic[_Result]):
    """A request that has been sent. The call's counters are valid once `wait` has returned the result."""

    wait: Callable[[], _Result]
    call: "Call"


# Where the service finds an array: its address or else its handle's number, and its layout.
Place = tuple[int | None, int, Layout]


@functools.cache
def dtype_code(dtype: np.dtype[Any]) -> int:
    return DTYPES[dtype.name]


@functools.cache
def _dense_layout(dtype: np.dtype[Any]) -> Layout:
    return Layout(dtype_code(dtype))


def _layout(value: Value) -> Layout:
    merged = value.merged()
    dtype, shape, strides = merged.dtype, merged.shape, merged.strides
    if strides == (dtype.itemsize,):
        return _dense_layout(dtype)
    sizes = ctypes.c_size_t * len(shape)
    steps = [stride // dtype.itemsize for stride in strides]
    return Layout(dtype_code(dtype), len(shape), sizes(*shape), sizes(*steps))


@functools.lru_cache(maxsize=256)
def _cached_layout(dtype: np.dtype[Any], shape: tuple[int, ...], strides: tuple[int, ...]) -> Layout:
    """That of a cached copy, which is mostly used in the same way again."""
    return _layout(Value(np.empty(0, dtype), dtype, shape, strides))


def _has_contiguous_rows(value: Value) -> bool:
    strides = value.merged().strides
    return len(strides) <= RANK_MAX and strides[-1] == value.dtype.itemsize and min(strides) >= 0


def _free_future(library: ctypes.CDLL, _in_use: object, pointer: ctypes.c_void_p) -> None:
    library.gradwire_future_cancel(pointer)
    library.gradwire_future_free(pointer)


class Call:
    """Collects the arrays of a request, and keeps their memory and their files alive for as long as it needs them."""

    def __init__(self, connection: Handle, distribute: bool | None) -> None:
        self.connection = connection
        self._is_local = isinstance(connection, LocalConnection)
        self._may_wait = not isinstance(connection, LocalConnection) or connection.has_device
        self._api = local_api() if self._is_local else api()
        self.counters, self.method = Counters(), Method()
        self.shows_progress = False  # in `wait`
        self._name, self._sent_at = "", 0.0
        self._where = 0 if distribute is None else 2 if distribute else 1
        self._operands: list[Operand] = []
        self._layouts: list[Layout] = []
        self._places: dict[object, Place] = {}
        self._until_sent: list[object] = []
        self._until_done: list[object] = [connection]
        self._copies: list[tuple[NDArray[Any], NDArray[Any]]] = []  # destination and source, after the reply
        self._future: Handle | None = None  # None: the result needs no computing
        self._earlier_interrupt = fatal_interrupt()

    def _ask(self, call: Callable[[], int]) -> None:
        if self._may_wait:  # After Ctrl-C, the call may still read the operands.
            in_use = [*self._until_sent]
            ask_service(call, lambda: self._discard(in_use), self._api)
        else:
            check(call(), self._api)

    def _discard(self, in_use: list[object]) -> None:
        """Cancels a request that was sent only after the caller had left."""
        if self._future:
            self._future.free()
        in_use.clear()

    def attach(self, stored: _memmaps.Stored, dtype: np.dtype[Any], shape: tuple[int, ...]) -> Place:
        """Passes an array in a file to the service."""
        described = FileArray(
            size=ctypes.sizeof(FileArray),
            fd=stored.file.fileno(),
            offset=stored.offset,
            dtype=dtype_code(dtype),
            big_endian=not dtype.isnative,
            rank=len(shape),
            shape=(ctypes.c_size_t * len(shape))(*shape),
            strides=(ctypes.c_int64 * len(shape))(*stored.strides),
        )
        number = ctypes.c_uint32()
        handle = Handle(number, self._api.gradwire_uncache, self.connection)
        self._until_sent.append(handle)
        self._ask(lambda: self._api.gradwire_attach_file(self.connection, described, handle._as_parameter_))
        return None, number.value, _dense_layout(dtype)

    def _place_file(self, value: Value, *, writes: bool) -> Place | None:
        """Returns None if the memmap has to go through memory."""
        merged = value.merged()
        if len(merged.shape) > RANK_MAX:
            return None
        compact = merged.without_repeats()
        try:
            stored = _memmaps.find(compact.array(), writes=writes)
            if stored is None and writes:
                return None
            stored = stored or _memmaps.spool(compact.array())
            with stored.file:
                strides = replace(compact, strides=stored.strides).broadcast_to(merged.shape).strides
                return self.attach(stored._replace(strides=strides), value.dtype, merged.shape)
        except (InputError, PeerError):
            raise
        except (Error, OSError) as error:  # descriptors or disk space have run out
            message = f"an array of the shape {value.shape} is copied into memory: {error}"
            warn_caller(message, RuntimeWarning)
            return None

    def _contiguous(self, array: NDArray[Any], dtype: np.dtype[Any]) -> NDArray[Any]:
        """A copy goes straight to shared memory, which saves a second one. There are too few buffers for long sums."""
        needs_copy = array.dtype != dtype or not array.flags.c_contiguous or not array.flags.aligned
        if not needs_copy or len(self._operands) >= 2 or array.size * dtype.itemsize > _SHARED_COPY_BYTES_MAX:
            return np.require(array, dtype, ["C", "A"])
        copy = result_array(self.connection, array.shape, dtype)
        copy[...] = array
        return copy

    def _place_array(self, value: Value, dtype: np.dtype[Any]) -> Place:
        is_large = value.size * dtype.itemsize > _EXPANDED_BYTES_MAX
        is_readable = value.dtype == dtype and value.array().flags.aligned and _has_contiguous_rows(value)
        if self._is_local and is_large and is_readable:
            return value.array().ctypes.data, 0, _layout(value)
        has_many_repeats = is_large and 0 in value.strides
        array = self._contiguous((value.without_repeats() if has_many_repeats else value).array(), dtype)
        layout = _layout(view_of(array).broadcast_to(value.shape)) if has_many_repeats else _dense_layout(dtype)
        if layout.rank > RANK_MAX:
            array, layout = np.ascontiguousarray(value.array(), dtype), _dense_layout(dtype)
        self._until_sent.append(array)
        return array.ctypes.data, 0, layout

    def _place(self, value: Value, dtype: np.dtype[Any]) -> Place:
        source = value.source
        if isinstance(source, Handle):
            return None, source._as_parameter_.value, _cached_layout(value.dtype, value.shape, value.strides)
        self._until_sent.append(source)
        in_file = is_file(source)
        if not in_file and value.dtype == dtype and value.array().flags.c_contiguous and source.flags.aligned:
            return address_of(source), 0, _dense_layout(dtype)
        # Both factors of x.T @ x are the same view by now, which is converted and shared once.
        merged = value.merged()
        view = (source.ctypes.data, merged.shape, merged.strides, value.dtype)
        if view not in self._places:
            file = self._place_file(value, writes=False) if in_file else None
            self._places[view] = file or self._place_array(value, dtype)
        return self._places[view]

    def add_operand(self, value: Value, dtype: np.dtype[Any]) -> Operand:
        """Appends the elements of the value, in row-major order. An array in memory is converted to `dtype`."""
        address, handle, layout = self._place(value, dtype)
        self._operands.append(Operand(address, handle))
        self._layouts.append(layout)
        return self._operands[-1]

    def stage(self, destination: NDArray[Any], shape: tuple[int, ...]) -> NDArray[Any]:
        """Returns a new array, which is broadcast into the destination after the reply."""
        staged = result_array(self.connection, shape, destination.dtype)
        self._copies.append((destination, staged))
        return staged

    def place_result(self, result: NDArray[Any], order: Sequence[int] | None = None) -> Place:
        """Lets the service write the result, with its axes in this order."""
        if is_file(result):
            file = self._place_file(view_of(result).transposed(order or range(result.ndim)), writes=True)
            if file:
                return file
        if not result.flags.carray:
            result = self.stage(result, result.shape)
        self._until_done.append(result)
        layout = _layout(view_of(result).transposed(order)) if order else _dense_layout(result.dtype)
        return address_of(result), 0, layout

    def send(self, name: str, args: Args | NearestArgs) -> None:
        """Starts the C client's function of this name, with the operands that were added."""
        count = len(self._operands)
        args.size, args.where, args.report = ctypes.sizeof(args), self._where, self.counters
        args.method = ctypes.pointer(self.method)
        args.operands, args.count = (Operand * count)(*self._operands), count
        args.layouts = (Layout * count)(*self._layouts)
        self._name, self._sent_at = name, time.monotonic()
        pointer = ctypes.c_void_p()
        if self._is_local:  # It reads the operands where they are.
            self._until_done += self._until_sent
        # The handle exists before the call, so that Ctrl-C cannot free the result while the request is pending.
        self._future = Handle(pointer, _free_future, self._api, (args, self._until_done))
        try:
            self._ask(lambda: getattr(self._api, f"gradwire_{name}")(self.connection, args, pointer))
        finally:
            self._until_sent.clear()

    def cancel(self) -> bool:
        """Asks the service to stop the request. Returns False if none was sent, or if the service is too old."""
        return self._future is not None and self._api.gradwire_future_cancel(self._future) == 0

    def stop(self) -> None:
        """Cancels the request, and waits until it no longer writes its result."""
        wait = self._api.gradwire_future_wait
        if not self.cancel():
            return
        try:
            wait_in_cleanup(lambda wait_s: wait(self._future, math.ceil(wait_s * 1000)) != PENDING, STOP_WAIT_S)
        finally:
            if self._is_local and self._may_wait and self._future and wait(self._future, 0) == PENDING:
                DaemonCall[object]().start(self._future.free)  # That waits for the card, and keeps the memory so long.

    def progress(self) -> float:
        return float(self._api.gradwire_future_progress(self._future)) if self._future else 1.0

    def progress_line(self) -> ProgressLine:
        return ProgressLine(self._name, self._sent_at)

    def _is_pending(self) -> bool:
        """Waits for a moment."""
        if not self._future:
            return False
        if check(self._api.gradwire_future_wait(self._future, _SIGNAL_CHECK_MS), self._api) != PENDING:
            return False
        if fatal_interrupt() not in (None, self._earlier_interrupt):
            raise KeyboardInterrupt
        return True

    def _wait_long(self) -> None:
        with self.progress_line() as line:
            while self._is_pending():
                if self.shows_progress:
                    line.update(self.progress())

    def wait(self) -> None:
        try:
            if self._is_pending():
                self._wait_long()
        except BaseException:  # A signal handler may raise anything.
            self.stop()
            raise
        for destination, staged in reversed(self._copies):
            destination[...] = staged

    def returning(self, result: _Result) -> Pending[_Result]:
        def wait() -> _Result:
            self.wait()
            return result

        return Pending(wait, self)

    def fetch(self, value: Value) -> NDArray[Any]:
        """Returns the value's elements. Those of a cached copy come back as a sum of one term."""
        if not value.is_cached:
            return value.array()
        call = Call(self.connection, distribute=False)
        array = result_array(self.connection, value.shape, value.dtype)
        call.add_operand(value, value.dtype)
        address, _, _ = call.place_result(array)
        call.send("add", Args(m=1, n=value.size, dtype=dtype_code(value.dtype), out=address))
        call.wait()
        return array


def cache(connection: Handle, value: Value) -> tuple[Handle, Value]:
    """Stores the value in the service, without its repeats. Returns the copy, and the same value as a view of it."""
    dtype, compact = result_dtype([value]), value.without_repeats()
    call = Call(connection, distribute=False)
    number = ctypes.c_uint32()
    handle = CachedCopy(number, api().gradwire_uncache, connection)
    handle.suits_bytes = suits_bytes(value)
    given_dtype = sent_dtype(value, dtype)
    if handle.suits_bytes and given_dtype == dtype and not value.is_file:
        given_dtype = np.dtype(np.int64)  # the service converts it, and so knows that the copy holds integers
    handle.id_column = _id_column.find(value)
    source = call.add_operand(compact, given_dtype)
    code = dtype_code(dtype if source.cached else given_dtype)
    call._ask(lambda: api().gradwire_cache_typed(connection, source, compact.size, code, handle._as_parameter_))
    strides = tuple(math.prod(compact.shape[axis + 1 :]) * dtype.itemsize for axis in range(len(compact.shape)))
    return handle, replace(Value(handle, dtype, compact.shape, strides).broadcast_to(value.shape), axes=value.axes)
