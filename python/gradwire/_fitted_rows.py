# SPDX-License-Identifier: MIT
"""The copy of an estimator's fitted rows in the service that searches them."""

import os
import weakref
from typing import Any, NamedTuple

from numpy.typing import NDArray

from ._matrices._memory import Handle
from .cluster import Cached, Cluster
from .errors import Error

_COPIES_MAX = 1024  # A connection has 3,584 numbers for cached operands and files, which other calls need too.

_copies: weakref.WeakSet[Cached] = weakref.WeakSet()


def _after_fork_in_child() -> None:
    """Leaves the copies to the parent. Releasing one needs a lock that a thread of the parent may have held."""
    for copy in _copies:
        copy._handle.free.detach()
    _copies.clear()


os.register_at_fork(after_in_child=_after_fork_in_child)


def _copy(cluster: Cluster, rows: NDArray[Any]) -> Cached | NDArray[Any]:
    if len(_copies) >= _COPIES_MAX:
        return rows
    try:
        copy = cluster.cache(rows)
    except (Error, MemoryError, OSError):  # If the cause also prevents a search, the search reports it.
        return rows
    cluster._cached.pop(copy._handle, None)  # It is replaced after a restart, so the user needs no warning.
    _copies.add(copy)
    return copy


class _Entry(NamedTuple):
    pid: int
    connection: Handle  # A cluster has a new one after its service has restarted.
    rows: NDArray[Any]
    operand: Cached | NDArray[Any]


class RowsCache:
    """Caches the rows in one service at a time. The copy is released with this object."""

    def __init__(self) -> None:
        self._entry: _Entry | None = None  # It is replaced as a whole, so that threads never see a mixture.

    def operand(self, cluster: Cluster, rows: NDArray[Any]) -> Cached | NDArray[Any]:
        """Returns the cluster's copy of the rows, or the rows themselves if the cluster cannot keep them."""
        entry, connection = self._entry, cluster._connected()
        if entry is None or entry.pid != os.getpid() or entry.connection is not connection or entry.rows is not rows:
            entry = self._entry = None  # The old copy makes space for the new one.
            entry = self._entry = _Entry(os.getpid(), connection, rows, _copy(cluster, rows))
        return entry.operand
