# SPDX-License-Identifier: MIT
"""The requests and the results of Cluster.nearest."""

import contextlib
import ctypes
import importlib
import math
import numbers
import operator
import os
import resource
from collections.abc import Sequence
from typing import IO, Any, NamedTuple

import numpy as np
from numpy.typing import DTypeLike, NDArray

from .. import _host_memory, _memmaps
from .._cluster_binding import Found, NearestArgs
from .._memory_file import memory_file
from .._warnings import warn_caller
from ..errors import Error, InputError
from . import _alignment, _frames, _id_column
from ._call import Call, Pending
from ._memory import machine_bytes, result_array
from ._values import FLOAT64, Value, check_out, join_batches, sent_dtype, view_of

_METRICS = ("cosine", "dot", "euclidean")
_INT64 = np.dtype(np.int64)
_MATCH_BYTES = _INT64.itemsize + FLOAT64.itemsize
_TOP_MAX = 1 << 20
_COORDINATES_MAX = 3  # rows this short are more likely points than directions
_MOVED_ELEMENTS = 1 << 20
_MEMORY_SHARE = 0.75  # of the free memory, that the matches of a threshold may take


class Neighbours(NamedTuple):
    """The matches of each row, best first, with ties in the order of their indices.

    If `within` leaves a row fewer than `top`, its last places have the index -1 and the score NaN.
    """

    indices: NDArray[np.int64]
    scores: NDArray[np.float64]


class Options(NamedTuple):
    """The arguments of Cluster.nearest with these names."""

    top: int | None
    within: float | None
    metric: str | None
    out: Sequence[NDArray[Any]] | None
    check_ids: bool


def rows_of(given: Any) -> Any:
    """Takes the vectors out of a data frame or a list of batches. Returns anything else as it is."""
    return join_batches(_frames.vectors_of(given))


def _matrices(call: Call, a: Value, b: Value | None) -> list[Value]:
    """Returns the operands as matrices with the same columns. A vector is one row if that fits, and else one column."""
    given = [a] if b is None else [a, b]
    for name, value in zip("ab", given, strict=False):
        _frames.refuse_cached_ids(value)
        if len(value.shape) not in (1, 2):
            raise InputError(f"{name} has the shape {value.shape}; nearest takes a matrix or a vector")
    if b is not None and 2 in (len(a.shape), len(b.shape)) and a.shape[-1] == b.shape[-1]:
        a = _alignment.align_columns(a, b, call.fetch)
        return [value.broadcast_to((1, *value.shape)[-2:]) for value in (a, b)]
    matrices = [value.transposed((0, None)) if len(value.shape) == 1 else value for value in given]
    if matrices[0].shape[1] != matrices[-1].shape[1]:
        raise InputError(f"a has the shape {a.shape} and b has {given[-1].shape}; their rows must be equally long")
    return matrices


def _send(call: Call, args: NearestArgs, matrices: list[Value]) -> None:
    for matrix in matrices:
        call.add_operand(matrix, sent_dtype(matrix, FLOAT64))
    call.send("nearest", args)


def _wait(call: Call, found: Found) -> None:
    try:
        call.wait()
    except Error as error:
        if str(error).startswith("too many matches"):
            raise MemoryError(f"{error}, or let `gradwire-coordinator nearest` write them to a file") from None
        raise
    if not any(found.zero_rows[:]):
        return
    counts = [
        f"{count} in {name} (the first is row {first})"
        for name, count, first in zip("ab", found.zero_rows, found.first_zero_row, strict=True)
        if count
    ]
    warn_caller(f"zero rows have the cosine similarity 0 with every row: {' and '.join(counts)}", RuntimeWarning)


def _top_result(
    call: Call, shape: tuple[int, int], matrices: list[Value], out: Sequence[NDArray[Any]] | None
) -> Neighbours:
    if out is None:
        size = math.prod(shape) * _MATCH_BYTES
        if size > machine_bytes():
            raise MemoryError(
                f"a result of {size / 2**30:.1f} GiB does not fit in memory; pass out=(indices, scores), from "
                f"np.lib.format.open_memmap with the types int64 and float64 and the shape {shape}"
            )
        return Neighbours(result_array(call.connection, shape, _INT64), result_array(call.connection, shape, FLOAT64))
    if not isinstance(out, tuple | list) or len(out) != 2:
        raise InputError("out must be a pair of arrays or memmaps: (indices, scores)")
    check_out(out[0], shape, _INT64, matrices)
    check_out(out[1], shape, FLOAT64, [*matrices, view_of(out[0])])
    return Neighbours(*out)


def _search_top(call: Call, args: NearestArgs, matrices: list[Value], options: Options) -> Pending[Neighbours]:
    candidates = args.n if len(matrices) == 2 else args.n - 1
    if candidates < 1:
        raise InputError("top needs a row in b, or two rows in a if there is no b")
    top, top_max = options.top, min(candidates, _TOP_MAX)
    if not isinstance(top, int | np.integer) or isinstance(top, bool) or not 1 <= top <= top_max:
        raise InputError(f"top is {top!r}; expected an integer from 1 to {top_max}")
    args.top = operator.index(top)
    result = _top_result(call, (args.m, args.top), matrices, options.out)
    if args.m > 0:
        args.indices, args.indices_file, _ = call.place_result(result.indices)
        args.scores, args.scores_file, _ = call.place_result(result.scores)
        _send(call, args, matrices)

    def wait() -> Neighbours:
        _wait(call, args.found.contents)
        return result

    return Pending(wait, call)


def _capacity(pairs: int) -> int:
    """How many matches of a threshold this process can take."""
    capacity = min(pairs, int(_MEMORY_SHARE * _host_memory.free_host_bytes()) // _MATCH_BYTES)
    file_bytes_max = resource.getrlimit(resource.RLIMIT_FSIZE)[0]
    if file_bytes_max != resource.RLIM_INFINITY:
        capacity = min(capacity, file_bytes_max // FLOAT64.itemsize)
    return max(capacity, 1)


def _move_out(file: IO[bytes], count: int, stored: np.dtype[Any], dtype: DTypeLike) -> NDArray[Any]:
    """Reads a file in memory from its end while shortening it, so that its values never exist twice."""
    array = np.empty(count, dtype)
    for first in reversed(range(0, count, _MOVED_ELEMENTS)):
        part = array[first : first + _MOVED_ELEMENTS]
        part[:] = np.frombuffer(os.pread(file.fileno(), part.size * stored.itemsize, first * stored.itemsize), stored)
        file.truncate(first * stored.itemsize)
    return array


def _search_within(call: Call, args: NearestArgs, matrices: list[Value], options: Options) -> Pending[Any]:
    if options.out is not None:
        raise InputError("out needs top; `gradwire-coordinator nearest --within` writes such matches to a file")
    try:
        sparse = importlib.import_module("scipy.sparse")
    except ImportError as error:
        raise ImportError("nearest(within=...) returns a SciPy matrix; run `pip install scipy`, or use top") from error
    if args.m * args.n == 0:
        return call.returning(sparse.csr_matrix((args.m, args.n)))
    args.capacity = _capacity(args.m * args.n)
    row_starts = np.empty(args.m + 1, _INT64)
    args.row_starts, _, _ = call.place_result(row_starts)
    with contextlib.ExitStack() as cleanup:
        # The number of matches is unknown. A sparse file takes neither memory nor address space for the rest.
        def attach_new_file(dtype: np.dtype[Any]) -> tuple[IO[bytes], int]:
            file = cleanup.enter_context(os.fdopen(memory_file("gradwire"), "r+b", buffering=0))
            file.truncate(args.capacity * dtype.itemsize)
            _, handle, _ = call.attach(_memmaps.Stored(file, 0, (dtype.itemsize,)), dtype, (args.capacity,))
            return file, handle

        indices_file, args.indices_file = attach_new_file(_INT64)
        scores_file, args.scores_file = attach_new_file(FLOAT64)
        _send(call, args, matrices)
        files = cleanup.pop_all()

    def wait() -> Any:
        with files:
            _wait(call, args.found.contents)
            count = args.found.contents.matches
            index_dtype = np.int32 if count <= np.iinfo(np.int32).max else np.int64  # as SciPy would convert them
            indices = _move_out(indices_file, count, _INT64, index_dtype)
            scores = _move_out(scores_file, count, FLOAT64, FLOAT64)
        return sparse.csr_matrix((scores, indices, row_starts.astype(index_dtype)), shape=(args.m, args.n))

    return Pending(wait, call)


def search(call: Call, a: Value, b: Value | None, options: Options) -> Pending[Any]:
    if options.top is None and options.within is None:
        raise InputError("nearest needs either top or within, or both")
    if options.within is not None and not isinstance(options.within, numbers.Real):
        raise InputError(f"within is {options.within!r}; expected a number")
    metric = "cosine" if options.metric is None else options.metric
    if metric not in _METRICS:
        raise InputError(f"metric is {options.metric!r}; expected 'cosine', 'dot' or 'euclidean'")
    matrices = _matrices(call, a, b)
    for name, value in (("a", a), ("b", b)):
        if options.check_ids and value is not None:
            _id_column.refuse(name, value)
    (m, k), n = matrices[0].shape, matrices[-1].shape[0]
    if k == 0:
        raise InputError(f"a has the shape {a.shape}; a row needs at least one value")
    if options.metric is None and k <= _COORDINATES_MAX:
        raise InputError(
            f"the default metric, cosine, compares only the directions of these {k}-column rows; "
            "pass metric='euclidean' for coordinates, or metric='cosine'"
        )
    args = NearestArgs(m=m, n=n, k=k, metric=_METRICS.index(metric), found=ctypes.pointer(Found()))
    if options.within is not None:
        args.within, args.has_within = float(options.within), True
    if options.top is None:
        return _search_within(call, args, matrices, options)
    return _search_top(call, args, matrices, options)
