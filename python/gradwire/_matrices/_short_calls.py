# SPDX-License-Identifier: MIT
"""Products and means of contiguous floats, which skip the description of a request: see python/native/matrices.

Each function returns None for anything else, including all that is invalid. A request then computes or refuses it.
"""

import contextlib
import ctypes
import functools
import math
import operator
import sys
from collections.abc import Callable
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import ArrayLike, NDArray

from .._cluster_binding import ShortProduct, ShortSum, local_api
from ._values import FLOAT32, FLOAT64, is_file, may_be_file, real_array

_FLOATS = (FLOAT32, FLOAT64)
_ONE_THREAD_MAX = 1 << 20  # multiplications; finding the limit on threads would take a part of their time
_RESULT_ELEMENTS_MAX = 1 << 28  # a request explains a larger one that does not fit

_first_byte = ctypes.c_char.from_buffer
_form_of = operator.attrgetter("shape", "dtype")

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


def _contiguous_addresses(arrays: list[NDArray[Any]]) -> list[Any] | None:
    """Returns None unless all are in C order."""
    try:
        return list(map(ctypes.addressof, map(_first_byte, arrays)))
    except (TypeError, ValueError):  # One is read-only, empty, or not in that order.
        return list(map(_address, arrays)) if all(array.flags.c_contiguous for array in arrays) else None


def _array_of(term: Any) -> Any:
    """Returns the array of an ordinary tensor in RAM, and anything else as it is."""
    torch = sys.modules.get("torch")
    if torch is not None and type(term) is torch.Tensor:
        with contextlib.suppress(TypeError, RuntimeError):  # It is elsewhere, sparse, or needs a gradient.
            return term.numpy()
    return term


class Mean:
    """Weighted means of `count` terms each, such as those of a model's entries. Only one thread may use it."""

    def __init__(self, count: int, weights: ArrayLike | None, limit: Callable[[], int], report: Any) -> None:
        given = None if weights is None else real_array(weights)
        self._has_valid_weights = given is None or given.shape == (count,)
        self._addresses = (ctypes.c_void_p * count)()
        self._sum = ShortSum(count=count, terms=self._addresses)
        if given is not None and self._has_valid_weights:
            self._sum.weights = (ctypes.c_double * count)(*given.tolist())
        self._limit, self._report = limit, report

    @functools.cached_property
    def _threads(self) -> int:
        return self._limit()

    def __call__(self, terms: list[Any]) -> NDArray[Any] | None:
        if type(terms[0]) is not np.ndarray:
            terms = list(map(_array_of, terms))
        if set(map(type, terms)) != {np.ndarray} or not self._has_valid_weights:
            return None
        forms = list(map(_form_of, terms))
        shape, dtype = forms[0]
        if dtype not in _FLOATS or forms.count(forms[0]) < len(forms):
            return None
        addresses = _contiguous_addresses(terms)
        if addresses is None or (may_be_file(terms[0].nbytes) and any(map(is_file, terms))):
            return None
        mean = np.empty(shape, dtype)
        self._addresses[:] = addresses
        self._sum.elements, self._sum.f64 = mean.size, dtype == FLOAT64
        threads = self._threads if mean.size * len(terms) > _ONE_THREAD_MAX else 1
        return mean if local_api().gradwire_compute_sum(self._sum, _address(mean), threads, self._report) else None
