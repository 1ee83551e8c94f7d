# SPDX-License-Identifier: MIT
"""The client of the matrix service, `gradwire-coordinator serve`."""
from __future__ import annotations

import contextlib
import copy
import ctypes
import math
import os
import weakref
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import ArrayLike, DTypeLike, NDArray

from ._binding import DTYPES, PENDING, check
from ._cluster_binding import Args, Counters, Operand, api
from .errors import Error, InputError

_SHARED_RESULT_BYTES = 1 << 18  # smaller results are copied out of shared memory
_PENDING_MAX = 64
_SIGNAL_CHECK_MS = 100


class Report(NamedTuple):
    """How a result was computed. `bytes_sent` counts operands sent to nodes."""

    blocks: int
    remote_blocks: int
    reissued_blocks: int
    bytes_sent: int
    block_rows: int
    block_columns: int


class _Handle:
    """A C object that is freed with its last reference. Its finalizer keeps the arguments alive until then."""

    def __init__(self, value: Any, free: Callable[..., object], *arguments: object) -> None:
        self._as_parameter_ = value
        self.free = weakref.finalize(self, free, *arguments, value)
        # Other threads may still use it at exit.
        self.free.atexit = False


class Cached:
    """An operand stored in the service, from `Cluster.cache`. It is released when it is no longer referenced."""

    def __init__(self, connection: _Handle, array: NDArray[Any]) -> None:
        self._transposed = False
        number = ctypes.c_uint32()
        check(api().gradwire_cache(connection, array.ctypes.data, array.nbytes, number))
        self._connection = connection
        self._handle = _Handle(number.value, api().gradwire_uncache, connection)
        self.shape: tuple[int, ...] = array.shape
        self.dtype: np.dtype[Any] = array.dtype

    @property
    def T(self) -> Cached:
        """The same operand with its last two axes swapped."""
        other = copy.copy(self)
        if len(self.shape) >= 2:
            other.shape = (*self.shape[:-2], self.shape[-1], self.shape[-2])
            other._transposed = not self._transposed
        return other

    def release(self) -> None:
        """Frees it in the service and on the nodes."""
        self._handle.free()


def _array(value: ArrayLike) -> NDArray[Any]:
    array = np.asarray(value)
    if array.dtype.kind not in "biuf" or array.itemsize > 8:
        raise InputError(f"expected real numbers of at most 64 bits, not {array.dtype}")
    return array


def _dtype(values: Iterable[NDArray[Any] | Cached]) -> np.dtype[Any]:
    """float32 if NumPy would give float32 or float16, else float64."""
    values = list(values)
    common = np.result_type(*({value.dtype for value in values if value.shape} or {value.dtype for value in values}))
    return np.dtype(np.float32 if common.kind == "f" and common.itemsize <= 4 else np.float64)


def _broadcast(*shapes: tuple[int, ...]) -> tuple[int, ...]:
    try:
        return shapes[0] if len(set(shapes)) == 1 else np.broadcast_shapes(*shapes)
    except ValueError:
        raise InputError(f"the shapes {' and '.join(map(str, dict.fromkeys(shapes)))} do not match") from None


class _Call:
    """A request that has been sent."""

    def __init__(self, result: NDArray[Any]) -> None:
        self.result = result
        self.counters = Counters()
        self.future: _Handle | None = None  # None: the result needed no computing


class Cluster:
    """A connection to the service's Unix socket. Threads may share it.

    Operations follow NumPy's rules for shapes, and compute in float32 or float64. With `distribute=None` the service
    uses its nodes when that is faster; True and False decide for it. Each call can override this.
    """

    def __init__(self, path: str | os.PathLike[str] = "gradwire.sock", *, distribute: bool | None = None) -> None:
        pointer = ctypes.c_void_p()
        check(api().gradwire_cluster_open(pointer, os.fsencode(path)))
        self._connection = _Handle(pointer, api().gradwire_cluster_close)
        self._waiters = ThreadPoolExecutor(_PENDING_MAX, "gradwire")
        self.distribute = distribute
        self.last_report: Report | None = None

    def __enter__(self) -> Cluster:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Cancels pending requests and releases cached operands. Results stay valid."""
        api().gradwire_cluster_disconnect(self._connection)
        self._waiters.shutdown(wait=False)

    def matmul(self, a: ArrayLike | Cached, b: ArrayLike | Cached, *, distribute: bool | None = None) -> NDArray[Any]:
        """a @ b, for vectors, matrices or stacks of matrices."""
        return self._wait(self._matmul(a, b, distribute))

    def add(self, a: ArrayLike | Cached, b: ArrayLike | Cached, *, distribute: bool | None = None) -> NDArray[Any]:
        """a + b."""
        return self._wait(self._sum("add", (a, b), None, distribute))

    def sub(self, a: ArrayLike | Cached, b: ArrayLike | Cached, *, distribute: bool | None = None) -> NDArray[Any]:
        """a - b."""
        return self._wait(self._sum("sub", (a, b), None, distribute))

    def average(self, arrays: Iterable[ArrayLike | Cached], weights: ArrayLike | None = None, *,
                distribute: bool | None = None) -> NDArray[Any]:
        """The weighted mean of up to 256 arrays, element by element."""
        return self._wait(self._sum("average", arrays, weights, distribute))

    def matmul_async(self, a: ArrayLike | Cached, b: ArrayLike | Cached, *,
                     distribute: bool | None = None) -> Future[NDArray[Any]]:
        """`matmul` as a future. Do not change the operands of any future until it is done."""
        return self._future(self._matmul(a, b, distribute))

    def add_async(self, a: ArrayLike | Cached, b: ArrayLike | Cached, *,
                  distribute: bool | None = None) -> Future[NDArray[Any]]:
        """`add` as a future."""
        return self._future(self._sum("add", (a, b), None, distribute))

    def sub_async(self, a: ArrayLike | Cached, b: ArrayLike | Cached, *,
                  distribute: bool | None = None) -> Future[NDArray[Any]]:
        """`sub` as a future."""
        return self._future(self._sum("sub", (a, b), None, distribute))

    def average_async(self, arrays: Iterable[ArrayLike | Cached], weights: ArrayLike | None = None, *,
                      distribute: bool | None = None) -> Future[NDArray[Any]]:
        """`average` as a future."""
        return self._future(self._sum("average", arrays, weights, distribute))

    def cache(self, array: ArrayLike) -> Cached:
        """Stores a copy in the service. Each node receives its part once, at the first use."""
        values = _array(array)
        return Cached(self._connection, np.asarray(values, _dtype([values]), order="C"))

    def empty(self, shape: int | Sequence[int], dtype: DTypeLike = np.float32) -> NDArray[Any]:
        """An uninitialized array in shared memory, which operations read without a copy."""
        size = (shape if isinstance(shape, int) else math.prod(shape)) * np.dtype(dtype).itemsize
        pointer = ctypes.c_void_p()
        check(api().gradwire_cluster_alloc(self._connection, size, pointer))
        memory: Any = _Handle(pointer, api().gradwire_cluster_free, self._connection)
        memory.__array_interface__ = {"version": 3, "shape": (size,), "typestr": "|u1", "data": (pointer.value, False)}
        return np.asarray(memory).view(dtype).reshape(shape)

    def _matmul(self, a: ArrayLike | Cached, b: ArrayLike | Cached, distribute: bool | None) -> _Call:
        left, right = values = [value if isinstance(value, Cached) else _array(value) for value in (a, b)]
        if not left.shape or not right.shape or left.shape[-1] != right.shape[-2:][0]:
            raise InputError(f"cannot multiply the shapes {left.shape} and {right.shape}")
        stack, dtype = _broadcast(left.shape[:-2], right.shape[:-2]), _dtype(values)
        rows, columns = left.shape[-2:-1], right.shape[1:][-1:]
        operands = []
        for value in values:
            single = math.prod(value.shape[:-2]) == 1
            operands.append(self._operand(value, value.shape if single else stack + value.shape[-2:], dtype, True))
            operands[-1].broadcast = single
        args = Args(batch=math.prod(stack), m=math.prod(rows), n=math.prod(columns), k=left.shape[-1])
        return self._start("matmul", args, operands, self._result(stack + rows + columns, dtype), distribute)

    def _sum(self, name: str, arrays: Iterable[ArrayLike | Cached], weights: ArrayLike | None,
             distribute: bool | None) -> _Call:
        values = [value if isinstance(value, Cached) else _array(value) for value in arrays]
        if not values:
            raise InputError("expected at least one array")
        shape, dtype = _broadcast(*(value.shape for value in values)), _dtype(values)
        args = Args(m=1, n=math.prod(shape), k=len(values))
        if weights is not None:
            if _array(weights).shape != (len(values),):
                raise InputError(f"expected {len(values)} weights, one for each array")
            args.weights = (ctypes.c_double * len(values))(*_array(weights).tolist())
        operands = [self._operand(value, shape, dtype, False) for value in values]
        return self._start(name, args, operands, self._result(shape, dtype), distribute)

    def _operand(self, value: NDArray[Any] | Cached, shape: tuple[int, ...], dtype: np.dtype[Any],
                 may_transpose: bool) -> Operand:
        if isinstance(value, Cached):
            if value._connection is not self._connection or not value._handle.free.alive:
                raise InputError("the cached operand was released or belongs to another Cluster")
            if value.dtype != dtype or math.prod(value.shape) != math.prod(shape):
                raise InputError(f"the cached operand is {value.dtype} {value.shape}, but this needs {dtype} {shape}")
            return Operand(None, value._handle._as_parameter_, value._transposed)
        array = value if value.shape == shape else np.broadcast_to(value, shape)
        transposed = (may_transpose and array.ndim >= 2 and not array.flags.c_contiguous
                      and array.swapaxes(-1, -2).flags.c_contiguous)
        stored = np.ascontiguousarray(array.swapaxes(-1, -2) if transposed else array, dtype)
        operand = Operand(stored.ctypes.data, 0, transposed)
        operand.keeps_alive = stored
        return operand

    def _result(self, shape: tuple[int, ...], dtype: np.dtype[Any]) -> NDArray[Any]:
        if math.prod(shape) * dtype.itemsize >= _SHARED_RESULT_BYTES:
            with contextlib.suppress(Error):  # the caller holds all shared allocations, so the result is copied
                return self.empty(shape, dtype)
        return np.empty(shape, dtype)

    def _start(self, name: str, args: Args, operands: list[Operand], result: NDArray[Any],
               distribute: bool | None) -> _Call:
        call = _Call(result)
        if result.size == 0 or args.k == 0:
            result.fill(0)
            return call
        distribute = self.distribute if distribute is None else distribute
        args.size, args.where = ctypes.sizeof(args), 0 if distribute is None else 2 if distribute else 1
        args.operands, args.count = (Operand * len(operands))(*operands), len(operands)
        args.out, args.dtype, args.report = result.ctypes.data, DTYPES[result.dtype.name], call.counters
        pointer = ctypes.c_void_p()
        # The handle exists before the call, so that Ctrl-C cannot free the result while the request is pending.
        call.future = _Handle(pointer, _free_future, (self._connection, result, call.counters))
        check(getattr(api(), f"gradwire_{name}")(self._connection, args, pointer))
        return call

    def _wait(self, call: _Call) -> NDArray[Any]:
        while call.future and check(api().gradwire_future_wait(call.future, _SIGNAL_CHECK_MS)) == PENDING:
            pass
        self.last_report = Report(*call.counters)
        return call.result

    def _future(self, call: _Call) -> Future[NDArray[Any]]:
        return self._waiters.submit(self._wait, call)


def _free_future(_in_use: object, pointer: ctypes.c_void_p) -> None:
    api().gradwire_future_free(pointer)
