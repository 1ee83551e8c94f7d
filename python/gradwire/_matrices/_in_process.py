# SPDX-License-Identifier: MIT
"""Computes products, sums and searches in this process."""

import ctypes
import functools
import os
from collections.abc import Iterable, Sequence
from typing import Any

from numpy.typing import ArrayLike, NDArray

from .._binding import check
from .._cluster_binding import Counters, local_api
from .._owned import cpu_group_number
from .._thread_limit import thread_limit
from . import _arithmetic, _averages, _nearest, _short_calls
from ._call import Call
from ._memory import LocalConnection
from ._values import Value, value_of


def shows_progress(progress: bool | None) -> bool:
    return os.environ.get("GRADWIRE_PROGRESS") != "0" if progress is None else progress


class InProcess:
    """The operations of Cluster, without a service. Any thread or forked child may use it."""

    def __init__(self, threads: int | None = None, progress: bool | None = None) -> None:
        self._threads, self._progress = threads, progress
        self.counters = Counters()  # of the latest call

    def _limit(self) -> int:
        return self._threads or thread_limit() or 0

    def _call(self, has_new_results: bool = False) -> Call:
        api, pointer = local_api(), ctypes.c_void_p()
        connection = LocalConnection(pointer, api.gradwire_cluster_close)
        check(api.gradwire_compute_open(pointer, self._limit(), cpu_group_number(), has_new_results), api)
        call = Call(connection, distribute=False)
        call.counters, call.shows_progress = self.counters, shows_progress(self._progress)
        return call

    def matmul(self, a: ArrayLike, b: ArrayLike, out: NDArray[Any] | None) -> NDArray[Any]:
        product = _short_calls.multiply(a, b, out, self._limit, self.counters)
        if product is not None:
            return product
        return _arithmetic.multiply(self._call(), value_of(a), value_of(b), out).wait()

    def combine(self, name: str, arrays: Iterable[ArrayLike], out: NDArray[Any] | None) -> NDArray[Any]:
        """`name` is "add" or "sub"."""
        return _arithmetic.combine(self._call(), name, list(map(value_of, arrays)), None, out).wait()

    def mean(self, values: list[Value], weights: ArrayLike | None, out: NDArray[Any] | None = None) -> NDArray[Any]:
        mean = _short_calls.average(values, weights, self._limit, self.counters) if out is None else None
        if mean is not None:
            return mean
        return _arithmetic.combine(self._call(), "average", values, weights, out).wait()

    def average(self, copies: Sequence[Any], weights: ArrayLike | None, out: NDArray[Any] | None) -> Any:
        if not _averages.are_models(copies, out):
            return self.mean(_averages.terms_of(copies, value_of), weights, out)
        return _averages.Models(copies).average(functools.partial(self.mean, weights=weights))

    def nearest(self, a: ArrayLike, b: ArrayLike | None, options: _nearest.Options) -> Any:
        a, b = _nearest.rows_of(a), _nearest.rows_of(b)
        call = self._call(has_new_results=options.out is None)
        return _nearest.search(call, value_of(a), None if b is None else value_of(b), options).wait()
