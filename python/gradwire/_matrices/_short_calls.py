# SPDX-License-Identifier: MIT
"""Products and sums of contiguous floats, which skip the description of a request: see python/native/matrices.

Each function returns None for anything else, including all that is invalid. A request then computes or refuses it.
"""

import contextlib
import ctypes
import functools
import itertools
import math
import operator
import sys
from collections.abc import Callable
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import ArrayLike, NDArray

from .._cluster_binding import ShortProduct, ShortSum, local_api
from ._values import FLOAT64, FLOATS, address_of, first_byte, is_file, may_be_file, real_array

_ONE_THREAD_MAX = 1 << 20  # multiplications; finding the limit on threads would take a part of their time
_RESULT_ELEMENTS_MAX = 1 << 28  # a request explains a larger one that does not fit
_HUGE_PAGES_BYTES_MIN = 1 << 22  # NumPy asks for none for a smaller array
_ALIGNMENT = 64

_form_of = operator.attrgetter("shape", "dtype")

Shape = tuple[int, ...]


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
    if dtype not in FLOATS or len(a) not in (1, 2) or len(b) not in (1, 2) or a[-1] != b[0]:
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
    return out if compute(address_of(a), address_of(b), address_of(out), limit() if is_large else 1, report) else None


def _contiguous_addresses(arrays: list[NDArray[Any]]) -> list[Any] | None:
    """Returns None unless all are in C order."""
    try:
        return list(map(ctypes.addressof, map(first_byte, arrays)))
    except (TypeError, ValueError):  # One is read-only, empty, or not in that order.
        return list(map(address_of, arrays)) if all(array.flags.c_contiguous for array in arrays) else None


def _array_of(term: Any) -> Any:
    """Returns the array of an ordinary tensor in RAM, and anything else as it is."""
    torch = sys.modules.get("torch")
    if torch is not None and type(term) is torch.Tensor:
        with contextlib.suppress(TypeError, RuntimeError):  # It is elsewhere, sparse, or needs a gradient.
            return term.numpy()
    return term


class _Terms(NamedTuple):
    arrays: list[NDArray[Any]]
    addresses: list[Any]


def _terms_of(given: list[Any]) -> _Terms | None:
    arrays = given if type(given[0]) is np.ndarray else list(map(_array_of, given))
    if set(map(type, arrays)) != {np.ndarray}:
        return None
    forms = list(map(_form_of, arrays))
    if arrays[0].dtype not in FLOATS or forms.count(forms[0]) < len(forms):
        return None
    addresses = _contiguous_addresses(arrays)
    if addresses is None or (may_be_file(arrays[0].nbytes) and any(map(is_file, arrays))):
        return None
    return _Terms(arrays, addresses)


def _empty_like_each(arrays: list[NDArray[Any]]) -> list[NDArray[Any]]:
    """Together they may get huge pages. The faults of small ones would take longer than the arithmetic."""
    sizes = [(array.nbytes + _ALIGNMENT - 1) // _ALIGNMENT * _ALIGNMENT for array in arrays]
    if sum(sizes) < _HUGE_PAGES_BYTES_MIN:
        return [np.empty(array.shape, array.dtype) for array in arrays]
    memory = np.empty(sum(sizes), np.uint8)
    starts = itertools.accumulate(sizes, initial=0)
    return [np.ndarray(array.shape, array.dtype, memory, start) for array, start in zip(arrays, starts, strict=False)]


class Sum:
    """Weighted sums or means of `count` terms each, such as those of a model's entries. Only one thread may use it."""

    def __init__(
        self, count: int, weights: ArrayLike | None, is_mean: bool, limit: Callable[[], int], report: Any
    ) -> None:
        given = None if weights is None else real_array(weights)
        self._has_valid_weights = given is None or given.shape == (count,)
        self._addresses = (ctypes.c_void_p * count)()
        self._sum = ShortSum(count=count, terms=self._addresses, is_mean=is_mean)
        if given is not None and self._has_valid_weights:
            self._sum.weights = (ctypes.c_double * count)(*given.tolist())
        self._limit, self._report = limit, report

    @functools.cached_property
    def _threads(self) -> int:
        return self._limit()

    def _compute(self, terms: _Terms, out: NDArray[Any]) -> bool:
        self._addresses[:] = terms.addresses
        self._sum.elements, self._sum.f64 = out.size, out.dtype == FLOAT64
        threads = self._threads if out.size * len(terms.arrays) > _ONE_THREAD_MAX else 1
        return bool(local_api().gradwire_compute_sum(self._sum, address_of(out), threads, self._report))

    def __call__(self, given: list[Any]) -> NDArray[Any] | None:
        terms = _terms_of(given) if self._has_valid_weights else None
        if terms is None:
            return None
        out = np.empty_like(terms.arrays[0], order="C")
        return out if self._compute(terms, out) else None

    def of_entries(self, given: dict[str, list[Any]]) -> dict[str, NDArray[Any]]:
        """Leaves out the entries that need a request."""
        if not self._has_valid_weights:
            return {}
        entries = {name: terms for name, each in given.items() if (terms := _terms_of(each))}
        outs = _empty_like_each([terms.arrays[0] for terms in entries.values()])
        return {
            name: out for (name, terms), out in zip(entries.items(), outs, strict=True) if self._compute(terms, out)
        }
