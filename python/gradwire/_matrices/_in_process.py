# SPDX-License-Identifier: MIT
"""Computes products, sums and searches in this process."""

import ctypes
import functools
import os
from collections.abc import Sequence
from typing import Any, TypeVar

import numpy as np
from numpy.typing import ArrayLike, NDArray

from .. import _cards
from .._binding import check
from .._cluster_binding import Counters, Method, local_api
from .._owned import cpu_group_number
from .._thread_limit import thread_limit
from .._warnings import warn_caller
from . import _arithmetic, _averages, _nearest, _short_calls
from ._call import Call, Pending
from ._memory import LocalConnection, ask_service
from ._values import Value, value_of

_Result = TypeVar("_Result")
_NO_PRODUCT, _BLAS = 0, 1  # enum gradwire_arithmetic
_SIGNS = {"add": np.array([1.0, 1.0]), "sub": np.array([1.0, -1.0])}
_WARNING_BYTES = 512  # MATRIX_DEVICE_TEXT_MAX


def shows_progress(progress: bool | None) -> bool:
    return os.environ.get("GRADWIRE_PROGRESS") != "0" if progress is None else progress


class InProcess:
    """The operations of Cluster, without a service. Any thread or forked child may use it."""

    def __init__(self, threads: int | None = None, progress: bool | None = None, device: str | None = None) -> None:
        self._threads, self._progress = threads, progress
        self._choice = None if device is None else _cards.text_of(device).encode()
        self._may_name_device = self._choice not in (None, b"cpu", b"auto")
        self._device = ctypes.c_void_p()  # lasts as long as the process
        self.counters, self.method = Counters(), Method()  # of the latest call

    def _limit(self) -> int:
        return self._threads or thread_limit() or 0

    def _call(self, has_new_results: bool = False) -> Call:
        api, pointer = local_api(), ctypes.c_void_p()
        connection = LocalConnection(pointer, api.gradwire_cluster_close)
        if self._may_name_device:
            ask_service(lambda: api.gradwire_compute_matrix_device(self._choice, True, self._device), library=api)
        else:
            check(api.gradwire_compute_matrix_device(self._choice, True, self._device), api)
        connection.has_device = bool(self._device)
        check(api.gradwire_compute_open(pointer, self._limit(), cpu_group_number(), self._device, has_new_results), api)
        call = Call(connection, distribute=False)
        call.counters, call.method, call.shows_progress = self.counters, self.method, shows_progress(self._progress)
        return call

    def _wait(self, pending: Pending[_Result]) -> _Result:
        result, warning = pending.wait(), ctypes.create_string_buffer(_WARNING_BYTES)
        if self._device and local_api().gradwire_compute_matrix_warning(self._device, warning):
            warn_caller(warning.value.decode(errors="replace"), RuntimeWarning)
        return result

    def matmul(self, a: ArrayLike, b: ArrayLike, out: NDArray[Any] | None) -> NDArray[Any]:
        product = None if self._may_name_device else _short_calls.multiply(a, b, out, self._limit, self.counters)
        if product is not None:
            self.method.arithmetic, self.method.device = _BLAS, b"cpu"
            return product
        return self._wait(_arithmetic.multiply(self._call(), value_of(a), value_of(b), out))

    def _short_sum(self, count: int, weights: ArrayLike | None, *, is_mean: bool) -> _short_calls.Sum:
        self.method.arithmetic, self.method.device = _NO_PRODUCT, b"cpu"
        return _short_calls.Sum(count, weights, is_mean, self._limit, self.counters)

    def combine(self, name: str, arrays: tuple[ArrayLike, ArrayLike], out: NDArray[Any] | None) -> NDArray[Any]:
        """`name` is "add" or "sub"."""
        if out is None and (total := self._short_sum(2, _SIGNS[name], is_mean=False)(list(arrays))) is not None:
            return total
        return _arithmetic.combine(self._call(), name, list(map(value_of, arrays)), None, out).wait()

    def mean(self, values: list[Value], weights: ArrayLike | None, out: NDArray[Any] | None = None) -> NDArray[Any]:
        if out is None and not any(value.axes for value in values):
            mean = self._short_sum(len(values), weights, is_mean=True)([value.array() for value in values])
            if mean is not None:
                return mean
        return _arithmetic.combine(self._call(), "average", values, weights, out).wait()

    def average(self, copies: Sequence[Any], weights: ArrayLike | None, out: NDArray[Any] | None) -> Any:
        if not _averages.are_models(copies, out):
            return self.mean(_averages.terms_of(copies, value_of), weights, out)
        models = _averages.Models(copies, self._short_sum(len(copies), weights, is_mean=True).of_entries)
        return models.average(functools.partial(self.mean, weights=weights))

    def nearest(self, a: ArrayLike, b: ArrayLike | None, options: _nearest.Options) -> Any:
        a, b = _nearest.rows_of(a), _nearest.rows_of(b)
        call = self._call(has_new_results=options.out is None)
        return self._wait(_nearest.search(call, value_of(a), None if b is None else value_of(b), options))
