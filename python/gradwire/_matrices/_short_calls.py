# SPDX-License-Identifier: MIT
"""Products and means of contiguous floats, which skip the description of a request: see python/native/matrices.

Each function returns None for anything else, including all that is invalid. A request then computes or refuses it.
"""

import ctypes
import functools
import math
from collections.abc import Callable
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import ArrayLike, NDArray

from .._cluster_binding import ShortProduct, ShortSum, local_api
from ._values import FLOAT32, FLOAT64, Value, is_file, may_be_file, real_array

_FLOATS = (FLOAT32, FLOAT64)
_ONE_THREAD_MAX = 1 << 20  # multiplications; finding the limit on threads would take a part of their time
_RESULT_ELEMENTS_MAX = 1 << 28  # a request explains a larger one that does not fit

_first_byte = ctypes.c_char.from_buffer

Shape = tuple[int, ...]


def _address(array: NDArray[Any]) -> int:
    try:
        return ctypes.addressof(_first_byte(array))  # This is several times as fast as the next line.
    except (TypeError, ValueError):  # It is read-only, or in Fortran order.
        return array.ctypes.data


class _Product(NamedTuple):
    compute: Callable[..., bool]
    result_shape: Shape
    is_large: bool


def _is_transposed(shape: Shape, strides: Shape, item: int) -> bool | None:
    """Returns None unless it is a contiguous vector or matrix."""
    if len(shape) == 1 or 1 in shape:
        is_dense = all(size == 1 or stride == item for size, stride in zip(shape, strides, strict=True))
        return False if is_dense else None
    return {(shape[1] * item, item): False, (item, shape[0] * item): True}.get((strides[0], strides[1]))


@functools.lru_cache(maxsize=256)
def _plan_product(a: Shape, a_strides: Shape, b: Shape, b_strides: Shape, dtype: np.dtype[Any]) -> _Product | None:
    if dtype not in _FLOATS or len(a) not in (1, 2) or len(b) not in (1, 2) or a[-1] != b[0]:
        return None
    m, n, k = math.prod(a[:-1]), math.prod(b[1:]), b[0]
    transposed = _is_transposed(a, a_strides, dtype.itemsize), _is_transposed(b, b_strides, dtype.itemsize)
    if None in transposed or m * n * k == 0 or m * n > _RESULT_ELEMENTS_MAX:
        return None
    described = ctypes.pointer(ShortProduct(m, n, k, dtype == FLOAT64, transposed))
    is_large = m * n * k > _ONE_THREAD_MAX or may_be_file(max(m * k, k * n, m * n) * dtype.itemsize)
    return _Product(functools.partial(local_api().gradwire_compute_product, described), a[:-1] + b[1:], is_large)


def _can_receive(out: Any, shape: Shape, a: NDArray[Any], b: NDArray[Any]) -> bool:
    fits = type(out) is np.ndarray and out.shape == shape and out.dtype == a.dtype and out.flags.carray
    return fits and not np.may_share_memory(out, a) and not np.may_share_memory(out, b)


def multiply(a: Any, b: Any, out: NDArray[Any] | None, limit: Callable[[], int], report: Any) -> NDArray[Any] | None:
    if type(a) is not np.ndarray or type(b) is not np.ndarray or (dtype := a.dtype) != b.dtype:
        return None
    plan = _plan_product(a.shape, a.strides, b.shape, b.strides, dtype)
    if plan is None:
        return None
    compute, shape, is_large = plan
    if out is None:
        out = np.empty(shape, dtype)
    elif not _can_receive(out, shape, a, b):
        return None
    if is_large and (is_file(a) or is_file(b) or is_file(out)):
        return None
    return out if compute(_address(a), _address(b), _address(out), limit() if is_large else 1, report) else None


def average(
    values: list[Value], weights: ArrayLike | None, limit: Callable[[], int], report: Any
) -> NDArray[Any] | None:
    """The values have one shape, unless they have labels."""
    count, dtype, addresses = len(values), values[0].dtype, []
    for value in values:
        array = value.array()
        if value.axes or value.dtype != dtype or not array.flags.c_contiguous or is_file(array):
            return None
        addresses.append(_address(array))
    given = None if weights is None else real_array(weights)
    if dtype not in _FLOATS or (given is not None and given.shape != (count,)):
        return None
    mean = np.empty(values[0].shape, dtype)
    terms = (ctypes.c_void_p * count)(*addresses)
    factors = None if given is None else (ctypes.c_double * count)(*given.tolist())
    threads = limit() if mean.size * count > _ONE_THREAD_MAX else 1
    described = ShortSum(mean.size, count, terms, factors, dtype == FLOAT64)
    return mean if local_api().gradwire_compute_sum(described, _address(mean), threads, report) else None
