# SPDX-License-Identifier: MIT
"""The client of the matrix service, `gradwire-coordinator serve`."""
from __future__ import annotations

import copy
import ctypes
import dataclasses
import functools
import os
import threading
import weakref
from collections.abc import Callable, Collection, Iterable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, NamedTuple, Self, TypeVar

import numpy as np
from numpy.typing import ArrayLike, DTypeLike, NDArray

from ._addresses import Address, optional_address_text
from ._binding import check
from ._cluster_binding import Method, api
from ._matrices import _arithmetic, _averages, _memory, _nearest, _values
from ._matrices._call import Call, Pending, cache
from ._matrices._future import CallFuture
from ._matrices._in_process import InProcess, shows_progress
from ._matrices._nearest import Neighbours
from ._matrices._service import OwnService
from ._paths import absolute
from ._waiting import call_interruptibly
from ._warnings import warn_caller
from .errors import Error, InputError, PeerError

__all__ = ["Cached", "Cluster", "Neighbours", "Report"]

_PENDING_MAX = 64
_PATH_BYTES_MAX = 107
_LISTED_MAX = 8  # cached matrices in a message

_Result = TypeVar("_Result")


class _Counts(NamedTuple):
    blocks: int
    remote_blocks: int
    reissued_blocks: int
    bytes_sent: int
    block_rows: int
    block_columns: int


class Report(_Counts):
    """How a result was computed: the tuple `blocks`, `remote_blocks`, `reissued_blocks`, `bytes_sent`, `block_rows`
    and `block_columns`, and two further attributes. `bytes_sent` counts operands sent to nodes."""

    arithmetic: str | None = None  #: Of a product: "blas", or "ordered" if it began on a GPU.
    device: str = "cpu"  #: Or "nodes", or for example "gpu:0 (NAME)".


def _report_of(counters: ctypes.Array[ctypes.c_uint64], method: Method) -> Report:
    report = Report._make(counters[:])
    report.arithmetic = (None, "blas", "ordered")[method.arithmetic]
    report.device = method.device.decode(errors="replace") or "cpu"
    return report


class Cached:
    """An operand stored in the service, from `Cluster.cache`. It is released when it is no longer referenced.

    It multiplies with `@` or `np.dot` on either side, and SciPy's iterative solvers take it as a linear operator. As in
    NumPy, a float32 matrix times a float64 operand is computed in float64.
    """

    def __init__(self, cluster: Cluster, connection: _memory.Handle, handle: _memory.Handle,
                 value: _values.Value) -> None:
        self._cluster = cluster
        self._connection = connection
        self._handle = handle
        self._value = value
        self.shape = value.shape
        self.dtype = value.dtype

    def __repr__(self) -> str:
        return f"Cached(shape={self.shape}, dtype={self.dtype})"

    def __matmul__(self, other: ArrayLike | Cached) -> NDArray[Any]:
        return self._cluster.matmul(self, other)

    def __rmatmul__(self, other: ArrayLike) -> NDArray[Any]:
        return self._cluster.matmul(other, self)

    def __array__(self, dtype: object = None, copy: object = None) -> NDArray[Any]:
        raise InputError("a cached operand stays in the service, but this call needs its values; instead of "
                         "`v.dot(A)`, write `v @ A` or `np.dot(v, A)`. There and in `A @ v`, v must be a dense NumPy "
                         "array, not a sparse or masked one (for a DataFrame, use its to_numpy()). For other calls, "
                         "pass the original array, or use a solver of scipy.sparse.linalg")

    def __array_ufunc__(self, ufunc: np.ufunc, method: str, *inputs: Any, **options: Any) -> NDArray[Any]:
        """Serves np.matmul, through which NumPy also computes `array @ cached`."""
        out, = options.pop("out", (None,))
        if ufunc is not np.matmul or method != "__call__" or options:
            raise TypeError(f"a cached operand does not support this call of np.{ufunc.__name__}; "
                            "write `A @ v`, or use the methods of Cluster")
        return self._cluster.matmul(*inputs, out=out)

    def __array_function__(self, function: Callable[..., Any], types: Collection[type], args: Sequence[Any],
                           options: dict[str, Any]) -> Any:
        """Serves np.dot. Other functions behave as without this method, so np.transpose calls `transpose`."""
        if function is np.dot:
            return self._dot(*args, **options)
        return getattr(function, "_implementation", function)(*args, **options)

    def _dot(self, a: ArrayLike | Cached, b: ArrayLike | Cached, out: NDArray[Any] | None = None) -> NDArray[Any]:
        cluster = self._cluster
        call, left, right = cluster._call(None), cluster._value(a), cluster._value(b)
        if not left.shape or len(right.shape) not in (1, 2):  # NumPy's dot and matmul differ there
            raise InputError(f"dot takes a vector or a matrix, not the shapes {left.shape} and {right.shape}; "
                             "write `A @ v` for stacks")
        return cluster._wait(_arithmetic.multiply(call, left, right, out))

    def dot(self, other: ArrayLike | Cached, out: NDArray[Any] | None = None) -> NDArray[Any]:
        """self @ other, for a vector or a matrix."""
        return self._dot(self, other, out)

    def transpose(self, *axes: Any) -> Cached:
        """The same operand with its axes reversed, or in the given order, as in NumPy."""
        try:
            order = np.empty(range(self.ndim)).transpose(*axes).shape  # Each axis has its number as its length.
        except ValueError as error:
            raise InputError(f"cannot transpose the shape {self.shape}: {error}") from None
        labels = tuple(self._value.axes[axis] for axis in order) if self._value.axes else ()
        other = copy.copy(self)
        other._value = dataclasses.replace(self._value.transposed(order), axes=labels)
        other.shape = other._value.shape
        return other

    def matvec(self, x: ArrayLike) -> NDArray[Any]:
        """self @ x, for a vector or one column."""
        return self @ x

    def rmatvec(self, x: ArrayLike) -> NDArray[Any]:
        """self.T @ x, for a vector or one column."""
        return self.T @ x

    def matmat(self, x: ArrayLike) -> NDArray[Any]:
        """self @ x, for a matrix."""
        return self @ x

    def rmatmat(self, x: ArrayLike) -> NDArray[Any]:
        """self.T @ x, for a matrix."""
        return self.T @ x

    @property
    def ndim(self) -> int:
        """The number of axes."""
        return len(self.shape)

    @property
    def T(self) -> Cached:
        """The same operand with its last two axes swapped."""
        other = copy.copy(self)
        if len(self.shape) >= 2:
            other._value = self._value.swapped()
            other.shape = other._value.shape
        return other

    def release(self) -> None:
        """Frees it in the service and on the nodes."""
        self._handle.free()


def _connect(path: str | os.PathLike[str]) -> _memory.Handle:
    connection = _memory.Handle(ctypes.c_void_p(), api().gradwire_cluster_close)
    call_interruptibly(lambda: check(api().gradwire_cluster_open(connection._as_parameter_, os.fsencode(path))))
    return connection


class Cluster:
    """A connection to the service's Unix socket. Threads may share it, but each process opens its own.

    `Cluster(path)` connects to a running service, and `Cluster.start()` starts a private one.

    Operations follow NumPy's rules for shapes, and compute in float32 or float64. With `distribute=None` the service
    uses its nodes when that is faster; True and False decide for it. Each call can override this. A call that is
    certain to stay on this machine runs in the caller's process, unless it is asynchronous or has a cached operand.
    A service whose --device names a device, such as "gpu", also computes those products and searches.

    If a running service is restarted, the next call connects again, and warns of the cached operands that are gone.

    The service reads a memmap, or any view of one, from its file in parts. `out` is an array or memmap that receives
    the result and is returned. It must have the result's shape and dtype, and overlap no operand. Sparse and complex
    operands, and those with masked values, raise InputError. Operands from pandas or xarray are aligned by their
    labels, and the result is a NumPy array. An operand may also be a PyTorch tensor of any real type on any device, or
    a list or pandas column of rows.
    """

    def __init__(self, path: str | os.PathLike[str] = "gradwire.sock", *, distribute: bool | None = None) -> None:
        self._set_up(_connect(path), distribute)
        # A socket's path is short, so a relative one may work where the absolute one would not.
        whole = absolute(path)
        self._path = whole if len(os.fsencode(whole)) <= _PATH_BYTES_MAX else path

    @classmethod
    def start(cls, pool: str | None = None, *, nodes: int | None = None, listen: Address | None = None,
              threads: int | None = None, distribute: bool | None = None, progress: bool | None = None,
              device: str | None = None) -> Self:
        """Starts a service for this Cluster alone. It ends at `close()`, with the last reference, or with the process.

        Without `pool` it computes on this machine and opens no port. With the name of a pool, it waits for its turn,
        prints the ticket or how to show it, and also uses the machines that ran `gradwire join --stay`. It then returns
        once `nodes` machines are there, including this one. They have five minutes, and others can join later. `listen`
        is the ADDR[:PORT] or (host, port) for them, which the pool remembers.

        `threads` limits the threads on this machine. The default is the limit of OMP_NUM_THREADS or threadpoolctl, or
        else all CPUs. Long calls show their progress on standard error, unless `progress` is False, or is None and
        GRADWIRE_PROGRESS is 0. `device` is this machine's --device for products and searches, such as "gpu".

        Raises InputError for an invalid argument, or if a Cluster that this thread started still has the pool.
        Raises PeerError if the service cannot start. If it dies later, calls raise PeerError.
        """
        service = OwnService(pool, nodes, optional_address_text(listen), threads, device)
        cluster = cls.__new__(cls)
        try:
            weakref.finalize(cluster, service.stop)
            cluster._set_up(service.connect(), distribute)
        except BaseException:
            service.stop()
            raise
        cluster._service = service
        cluster._has_nodes = pool is not None
        cluster._shows_progress = shows_progress(progress)
        own_device = "cpu" if cluster._service_has_device() else device
        cluster._in_process = InProcess(None if threads is None else int(threads), cluster._shows_progress, own_device)
        return cluster

    def _set_up(self, connection: _memory.Handle, distribute: bool | None) -> None:
        self._connection = connection
        self._service: OwnService | None = None
        self._has_nodes, self._is_closed, self._shows_progress = True, False, False
        self._in_process = InProcess(progress=False)
        self._cached: weakref.WeakKeyDictionary[_memory.Handle, str] = weakref.WeakKeyDictionary()  # their names
        self._connecting = threading.Lock()
        self._waiters = ThreadPoolExecutor(_PENDING_MAX, "gradwire")
        self.distribute = distribute
        self.last_report: Report | None = None

    def __enter__(self) -> Cluster:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Cancels pending requests, releases cached operands, and ends the service of `start`. Results stay valid."""
        self._is_closed = True
        if self._service:
            self._service.stop()
        api().gradwire_cluster_disconnect(self._connection)
        self._waiters.shutdown(wait=False)
        self._issue_warnings()

    def matmul(self, a: ArrayLike | Cached, b: ArrayLike | Cached, *, out: NDArray[Any] | None = None,
               distribute: bool | None = None) -> NDArray[Any]:
        """a @ b, for vectors, matrices or stacks of matrices."""
        if self._stays_here(distribute, (a, b)) and not self._service_has_device():
            return self._compute_here(self._in_process.matmul, a, b, out)
        return self._wait(self._matmul(a, b, out, distribute))

    def add(self, a: ArrayLike | Cached, b: ArrayLike | Cached, *, out: NDArray[Any] | None = None,
            distribute: bool | None = None) -> NDArray[Any]:
        """a + b."""
        if self._stays_here(distribute, (a, b)):
            return self._compute_here(self._in_process.combine, "add", (a, b), out)
        return self._wait(self._sum("add", a, b, out, distribute))

    def sub(self, a: ArrayLike | Cached, b: ArrayLike | Cached, *, out: NDArray[Any] | None = None,
            distribute: bool | None = None) -> NDArray[Any]:
        """a - b."""
        if self._stays_here(distribute, (a, b)):
            return self._compute_here(self._in_process.combine, "sub", (a, b), out)
        return self._wait(self._sum("sub", a, b, out, distribute))

    def average(self, arrays: Iterable[Any], weights: ArrayLike | None = None, *, out: NDArray[Any] | None = None,
                distribute: bool | None = None) -> Any:
        """The weighted mean of up to 256 arrays or models, element by element.

        A model is a list, tuple or dictionary of arrays or tensors, and may be nested. The mean has the form of the
        first model, and each entry keeps its kind, device and floating-point type. An integer tensor, such as a counter
        in a `state_dict`, is rounded and keeps its type. The entries may be views of one allocation. `out` is only for
        arrays.

        Raises InputError if the keys or the shapes differ. Nothing is broadcast.
        """
        copies = _averages.list_copies(arrays)
        if self._stays_here(distribute, copies):
            return self._compute_here(self._in_process.average, copies, weights, out)
        return self._wait(self._average(copies, weights, out, distribute))

    def nearest(self, a: ArrayLike | Cached, b: ArrayLike | Cached | None = None, *, top: int | None = None,
                within: float | None = None, metric: str | None = None, out: Sequence[NDArray[Any]] | None = None,
                distribute: bool | None = None, check_ids: bool = True) -> Any:
        """Finds the rows of `b` that best match each row of `a`. Without `b`, it searches the other rows of `a`.

        `metric` is "cosine", "dot" or "euclidean". The default is the cosine, but it is required for rows of up to
        three values, which may be coordinates. The search is exact, and its scores are float64. A vector is one query
        if `b` is a matrix with rows of that length, and otherwise a column. Give `top`, `within` or both.

        The vectors of a DataFrame are the columns that `gradwire nearest` would take, so ids and text are left out.
        An array with a column that looks like ids raises InputError, unless `check_ids` is false.

        `top` is the number of matches for each row. The result is a `Neighbours`, whose `indices` and `scores` have
        the shape (rows of a, top). `out` may be a pair of int64 and float64 arrays or memmaps that receive them.

        `within` is the least similarity, or the greatest distance, of a match. The result is a SciPy CSR matrix of
        the scores, with the shape (rows of a, rows of b). With `top` it stays a `Neighbours`, in which the places
        without a match have the index -1 and the score NaN.

        Raises InputError for NaN or infinity, and MemoryError if the result does not fit. Under the cosine, zero rows
        have the similarity 0 with every row, and cause a RuntimeWarning.
        """
        options = _nearest.Options(top, within, metric, out, check_ids)
        if self._stays_here(distribute, (a, b)) and not self._service_has_device():
            return self._compute_here(self._in_process.nearest, a, b, options)
        return self._wait(self._search(a, b, options, distribute))

    def matmul_async(self, a: ArrayLike | Cached, b: ArrayLike | Cached, *, out: NDArray[Any] | None = None,
                     distribute: bool | None = None) -> Future[NDArray[Any]]:
        """`matmul` as a future. Do not change the operands of any future until it is done.

        Its `cancel()`, or Ctrl-C in its `result()`, stops the request on the nodes too.
        """
        return self._future(self._matmul(a, b, out, distribute))

    def add_async(self, a: ArrayLike | Cached, b: ArrayLike | Cached, *, out: NDArray[Any] | None = None,
                  distribute: bool | None = None) -> Future[NDArray[Any]]:
        """`add` as a future."""
        return self._future(self._sum("add", a, b, out, distribute))

    def sub_async(self, a: ArrayLike | Cached, b: ArrayLike | Cached, *, out: NDArray[Any] | None = None,
                  distribute: bool | None = None) -> Future[NDArray[Any]]:
        """`sub` as a future."""
        return self._future(self._sum("sub", a, b, out, distribute))

    def average_async(self, arrays: Iterable[Any], weights: ArrayLike | None = None, *,
                      out: NDArray[Any] | None = None, distribute: bool | None = None) -> Future[Any]:
        """`average` as a future."""
        return self._future(self._average(_averages.list_copies(arrays), weights, out, distribute))

    def nearest_async(self, a: ArrayLike | Cached, b: ArrayLike | Cached | None = None, *, top: int | None = None,
                      within: float | None = None, metric: str | None = None,
                      out: Sequence[NDArray[Any]] | None = None, distribute: bool | None = None,
                      check_ids: bool = True) -> Future[Any]:
        """`nearest` as a future."""
        return self._future(self._search(a, b, _nearest.Options(top, within, metric, out, check_ids), distribute))

    def cache(self, array: ArrayLike) -> Cached:
        """Stores a copy in the service, which later changes to the array do not affect.

        The copy of a memmap is a temporary file. Each node receives its part once, at the first use.
        """
        connection = self._connected()
        cached = Cached(self, connection, *cache(connection, _values.value_of(array)))
        self._cached[cached._handle] = repr(cached)
        return cached

    def empty(self, shape: int | Sequence[int], dtype: DTypeLike = np.float32) -> NDArray[Any]:
        """An uninitialized array in shared memory, which operations read without a copy. Forked children share it."""
        return _memory.shared_array(self._connected(), shape, dtype)

    def _value(self, given: ArrayLike | Cached) -> _values.Value:
        if not isinstance(given, Cached):
            return _values.value_of(given)
        if given._cluster is not self or not given._handle.free.alive:
            raise InputError("the cached operand was released or belongs to another Cluster")
        if given._connection is not self._connection:
            raise PeerError(f"{given!r} is gone, because the matrix service was restarted; cache the array again")
        return given._value

    def _has_lost_service(self) -> bool:
        return self._service is not None and not self._service.is_connected

    def _death(self) -> Error | None:
        return self._service.death() if self._service else None

    def _issue_warnings(self) -> None:
        if self._service:
            self._service.issue_warnings()

    def _reconnect(self) -> None:
        self._connection = _connect(self._path)
        gone = [name for handle, name in self._cached.items() if handle.free.alive]
        self._cached.clear()
        if gone:
            more = f" and {len(gone) - _LISTED_MAX} more" if len(gone) > _LISTED_MAX else ""
            warn_caller(f"the matrix service was restarted, so these operands are gone: "
                        f"{', '.join(gone[:_LISTED_MAX])}{more}; cache the arrays again", RuntimeWarning)

    def _connected(self) -> _memory.Handle:
        """Returns the connection, which is a new one if the service that others run has been restarted."""
        if api().gradwire_cluster_is_connected(self._connection):
            return self._connection
        if death := self._death():
            raise death
        if self._service is None and not self._is_closed:
            with self._connecting:
                if not api().gradwire_cluster_is_connected(self._connection):
                    self._reconnect()
        return self._connection

    def _stays_here(self, distribute: bool | None, operands: Iterable[Any]) -> bool:
        """Only the service knows what its nodes would gain, and only it has the cached operands."""
        is_declined = (self.distribute if distribute is None else distribute) is False
        if self._is_closed or (self._has_nodes and not is_declined):
            return False
        return not any(isinstance(operand, Cached) for operand in operands)

    def _service_has_device(self) -> bool:
        """It then gets the products and searches that stay on this machine. A card may admit only one process."""
        return bool(api().gradwire_cluster_has_device(self._connection))

    def _compute_here(self, operation: Callable[..., _Result], *arguments: Any) -> _Result:
        result = operation(*arguments)
        self.last_report = _report_of(self._in_process.counters, self._in_process.method)
        self._issue_warnings()
        return result

    def _call(self, distribute: bool | None) -> Call:
        return Call(self._connected(), self.distribute if distribute is None else distribute)

    def _matmul(self, a: ArrayLike | Cached, b: ArrayLike | Cached, out: NDArray[Any] | None,
                distribute: bool | None) -> Pending[NDArray[Any]]:
        return _arithmetic.multiply(self._call(distribute), self._value(a), self._value(b), out)

    def _sum(self, name: str, a: ArrayLike | Cached, b: ArrayLike | Cached, out: NDArray[Any] | None,
             distribute: bool | None) -> Pending[NDArray[Any]]:
        return _arithmetic.combine(self._call(distribute), name, [self._value(a), self._value(b)], None, out)

    def _average(self, copies: list[Any], weights: ArrayLike | None, out: NDArray[Any] | None,
                 distribute: bool | None) -> Pending[Any]:
        call = self._call(distribute)
        if not _averages.are_models(copies, out):
            return _arithmetic.combine(call, "average", _averages.terms_of(copies, self._value), weights, out)
        mean_here = functools.partial(self._in_process.mean, weights=weights)
        return _averages.Models(copies).request(call, weights, mean_here)

    def _search(self, a: ArrayLike | Cached, b: ArrayLike | Cached | None, options: _nearest.Options,
                distribute: bool | None) -> Pending[Any]:
        a, b = _nearest.rows_of(a), b if isinstance(b, Cached) else _nearest.rows_of(b)
        return _nearest.search(self._call(distribute), self._value(a), None if b is None else self._value(b), options)

    def _wait(self, pending: Pending[_Result]) -> _Result:
        pending.call.shows_progress = self._shows_progress
        result = self._result(pending)
        self._issue_warnings()
        return result

    def _result(self, pending: Pending[_Result]) -> _Result:
        try:
            result = pending.wait()
        except PeerError:
            if death := self._death():
                raise death from None
            raise
        self.last_report = _report_of(pending.call.counters, pending.call.method)
        return result

    def _future(self, pending: Pending[_Result]) -> Future[_Result]:
        future: CallFuture[_Result] = CallFuture(pending.call, shows_progress=self._shows_progress)
        self._waiters.submit(future.settle, lambda: self._result(pending))
        self._issue_warnings()  # The waiting thread has no caller, so those of this request come with a later call.
        return future
