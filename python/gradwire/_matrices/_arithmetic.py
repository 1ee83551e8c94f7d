# SPDX-License-Identifier: MIT
"""Turns products and sums under NumPy's broadcasting rules into single requests."""

import ctypes
import math
from collections.abc import Sequence
from typing import Any

import numpy as np
from numpy.typing import ArrayLike, NDArray

from .._cluster_binding import Args
from ..errors import InputError
from . import _alignment
from ._call import RANK_MAX, Call, Pending, dtype_code
from ._memory import result_array
from ._small_integers import factor_dtypes
from ._values import FLOATS, Value, check_out, common_shape, is_file, real_array, result_dtype, view_of

_FILE_RUN_BYTES_MIN = 1 << 10  # each run of a result's elements in a file takes one system call


def _send(call: Call, name: str, args: Args, result: NDArray[Any], order: Sequence[int] | None = None) -> None:
    args.out, args.out_file, layout = call.place_result(result, order)
    args.dtype = dtype_code(result.dtype)
    if layout.rank > 0:
        args.out_layout = ctypes.pointer(layout)
    call.send(name, args)


def _multiply_stacks(call: Call, left: Value, right: Value, result: NDArray[Any]) -> None:
    """Requests one product for each matrix of the result."""
    stack = result.shape[:-2]
    for factor, dtype in zip((left, right), factor_dtypes(left, right, result.dtype), strict=True):
        is_single = not stack or math.prod(factor.without_repeats().shape[:-2]) == 1
        is_transposed = factor.is_transposed
        stored = factor.swapped() if is_transposed else factor
        if len(stored.shape) > 2:
            stored = stored.transposed((-2, -1)) if is_single else stored.broadcast_to(stack + stored.shape[-2:])
        operand = call.add_operand(stored, dtype)
        operand.transposed, operand.broadcast = is_transposed, is_single
    _send(call, "matmul", Args(batch=math.prod(stack), m=left.shape[-2], n=right.shape[-1], k=left.shape[-1]), result)


def _add_folded(call: Call, factor: Value, axes: tuple[list[int], list[int], list[int]], dtype: np.dtype[Any]) -> None:
    """Adds a factor in the order that needs no copy, or else in the one whose copy keeps its runs of elements."""
    batch, rows, columns = axes
    plain, transposed = factor.transposed(batch + rows + columns), factor.transposed(batch + columns + rows)
    is_plain_dense, is_transposed_dense = (len(view.merged().shape) == 1 for view in (plain, transposed))
    is_transposed = is_transposed_dense if is_plain_dense != is_transposed_dense else factor.is_transposed
    call.add_operand(transposed if is_transposed else plain, dtype).transposed = is_transposed


def _multiply_folded(call: Call, left: Value, right: Value, result: NDArray[Any]) -> bool:
    """Requests a product of stacks in a form that repeats neither. Returns False if that would gain nothing.

    An axis along which only the left factor varies joins its rows, and one along which only the right factor varies
    joins its columns. So (a, 1, m, k) @ (1, b, k, n) becomes (a m, k) @ (k, b n), and the service writes the elements
    of that product to their places in the result.
    """
    row, column = result.ndim - 2, result.ndim - 1
    left_axes, right_axes = (
        {axis for axis in range(row) if factor.without_repeats().shape[axis] > 1} for factor in (left, right)
    )
    if not left_axes or not right_axes or left_axes == right_axes:
        return False
    only_left, only_right = sorted(left_axes - right_axes), sorted(right_axes - left_axes)
    batch = [axis for axis in range(row) if axis not in left_axes ^ right_axes]
    rows, columns = [*only_left, row], [*only_right, column]
    written = view_of(result).transposed(batch + rows + columns).merged()
    has_long_runs = (
        written.strides[-1] == result.itemsize and written.shape[-1] * result.itemsize >= _FILE_RUN_BYTES_MIN
    )
    if sum(size > 1 for size in result.shape) >= RANK_MAX or (written.is_file and not has_long_runs):
        return False
    left_dtype, right_dtype = factor_dtypes(left, right, result.dtype)
    _add_folded(call, left, (batch, rows, [column]), left_dtype)
    _add_folded(call, right, (batch, [row], columns), right_dtype)
    count, m, n = (math.prod(result.shape[axis] for axis in axes) for axes in (batch, rows, columns))
    _send(call, "matmul", Args(batch=count, m=m, n=n, k=left.shape[-1]), result, batch + rows + columns)
    return True


def _multiply_broadcast(call: Call, left: Value, right: Value, result: NDArray[Any]) -> None:
    """Handles factors that may repeat their elements. What the result only repeats is computed once."""
    k = left.shape[-1]
    compact_left, compact_right = left.without_repeats(), right.without_repeats()
    shape = common_shape((*compact_left.shape[:-1], 1), (*compact_right.shape[:-2], 1, compact_right.shape[-1]))
    if shape != result.shape and not is_file(result):
        result = call.stage(result, shape)
    left = compact_left.broadcast_to((*result.shape[:-1], k))
    right = compact_right.broadcast_to((*result.shape[:-2], k, result.shape[-1]))
    if not _multiply_folded(call, left, right, result):
        _multiply_stacks(call, left, right, result)


def _is_transposed_copy(left: Value, right: Value) -> bool:
    """Recognises frame.T @ frame where pandas has copied the values, as it does for columns of mixed types."""
    are_frames = all(len(factor.axes) == 2 and not factor.is_cached and not factor.is_file for factor in (left, right))
    if not are_frames or left.shape != right.shape[::-1]:
        return False
    first, second = left.array(), right.array().T
    if np.may_share_memory(first, second) or not np.array_equal(first[0], second[0], equal_nan=True):
        return False
    return np.array_equal(first, second) or np.array_equal(first, second, equal_nan=True)


def _is_plain_vector_product(matrix: Value, vector: Value) -> bool:
    """Whether nothing needs to be aligned, converted or broadcast."""
    has_shapes = len(matrix.shape) == 2 and matrix.shape[1:] == vector.shape and 0 not in matrix.shape
    has_same_floats = matrix.dtype == vector.dtype and matrix.dtype in FLOATS
    return has_shapes and has_same_floats and not vector.axes and 0 not in matrix.strides + vector.strides


def _multiply_vector(call: Call, matrix: Value, vector: Value) -> Pending[NDArray[Any]]:
    """A solver repeats this product, and the general steps would take as long as the arithmetic of a small one."""
    (m, k), is_transposed = matrix.shape, matrix.is_transposed
    out = result_array(call.connection, (m,), matrix.dtype)
    left = call.add_operand(matrix.swapped() if is_transposed else matrix, matrix.dtype)
    right = call.add_operand(vector, matrix.dtype)
    left.transposed, left.broadcast, right.broadcast = is_transposed, True, True
    _send(call, "matmul", Args(batch=1, m=m, n=1, k=k), out)
    return call.returning(out)


def multiply(call: Call, left: Value, right: Value, out: NDArray[Any] | None) -> Pending[NDArray[Any]]:
    if out is None and _is_plain_vector_product(left, right):
        return _multiply_vector(call, left, right)
    if not left.shape or not right.shape or left.shape[-1] != right.shape[-2:][0]:
        raise InputError(f"cannot multiply the shapes {left.shape} and {right.shape}")
    stack, dtype = common_shape(left.shape[:-2], right.shape[:-2]), result_dtype((left, right))
    shape = stack + left.shape[-2:-1] + right.shape[1:][-1:]
    if out is not None:
        check_out(out, shape, dtype, (left, right))
    left, right = _alignment.align_factors(left, right, call.fetch)
    out = result_array(call.connection, shape, dtype) if out is None else out
    if out.size == 0 or left.shape[-1] == 0:
        out.fill(0)
        return call.returning(out)
    if left.axes and _is_transposed_copy(left, right):
        left = right.swapped()
    are_different_stacks = len(left.shape) > 2 and len(right.shape) > 2 and left.shape[:-2] != right.shape[:-2]
    may_repeat = are_different_stacks or 0 in left.strides + right.strides
    result = np.asarray(out)
    if len(right.shape) == 1:
        right, result = right.transposed((0, None)), result[..., None]
    if len(left.shape) == 1:
        left, result = left.transposed((None, 0)), result[..., None, :]
    if may_repeat:
        _multiply_broadcast(call, left, right, result)
    else:
        _multiply_stacks(call, left, right, result)
    return call.returning(out)


def combine(
    call: Call, name: str, values: list[Value], weights: ArrayLike | None, out: NDArray[Any] | None
) -> Pending[NDArray[Any]]:
    """Requests "add", "sub" or "average"."""
    terms = _alignment.align_terms(values, call.fetch)
    shape, dtype = common_shape(*(term.shape for term in terms)), result_dtype(values)
    args = Args(m=1, n=math.prod(shape), k=len(terms))
    if weights is not None:
        if real_array(weights).shape != (len(terms),):
            raise InputError(f"expected {len(terms)} weights, one for each array")
        args.weights = (ctypes.c_double * len(terms))(*real_array(weights).tolist())
    if out is not None:
        check_out(out, shape, dtype, values)
    files = [value for value in (terms if out is None else [*terms, view_of(out)]) if value.is_file]
    # A sum goes along the rows, which is slow in column-major files. Their transposes are added instead.
    are_column_major = bool(files) and 2 * sum(file.is_transposed for file in files) > len(files)
    transposes = are_column_major and not any(term.is_cached for term in terms)
    terms = [term.broadcast_to(shape).swapped() if transposes else term.broadcast_to(shape) for term in terms]
    if out is None:
        result = result_array(call.connection, terms[0].shape, dtype)
        out = result.swapaxes(-1, -2) if transposes else result
    else:
        result = out.swapaxes(-1, -2) if transposes else out
    if result.size > 0:
        for term in terms:
            call.add_operand(term, dtype)
        _send(call, name, args, result)
    return call.returning(out)
