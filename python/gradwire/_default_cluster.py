# SPDX-License-Identifier: MIT
"""The service in which KNeighborsTransformer caches its rows by default. The process starts it at the first use."""

import os
import threading
from collections.abc import Callable
from typing import TypeVar

from ._thread_limit import thread_limit
from ._warnings import warn_caller
from .cluster import Cluster
from .errors import PeerError

_Result = TypeVar("_Result")


class _Default:
    def __init__(self) -> None:
        self.forget()

    def forget(self) -> None:
        self._lock = threading.RLock()
        self._clusters: dict[int | None, Cluster] = {}

    def cluster(self) -> Cluster:
        """A service keeps its number of threads, so each limit on them has its own."""
        limit = thread_limit()
        with self._lock:
            if limit not in self._clusters or self._clusters[limit]._has_lost_service():
                self._clusters[limit] = Cluster.start(threads=limit)
            return self._clusters[limit]


_default = _Default()
os.register_at_fork(after_in_child=_default.forget)


def _compute(request: Callable[[Cluster], _Result]) -> _Result:
    """A request can be repeated, because its result overlaps no operand."""
    cluster = _default.cluster()
    try:
        return request(cluster)
    except PeerError:
        death = cluster._death()
        if death is None:
            raise
    warn_caller(f"{death}; repeating the call with a new one", RuntimeWarning)
    return request(_default.cluster())
