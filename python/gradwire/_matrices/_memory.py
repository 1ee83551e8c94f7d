# SPDX-License-Identifier: MIT
"""Objects of the C client, and arrays in the memory that it shares with the service."""

import contextlib
import ctypes
import functools
import math
import os
import weakref
from collections.abc import Callable, Sequence
from typing import Any, NoReturn

import numpy as np
from numpy.typing import DTypeLike, NDArray

from .._binding import PENDING, check
from .._cluster_binding import api
from .._waiting import call_interruptibly
from ..errors import Error, InputError

_SHARED_RESULT_BYTES = 1 << 18  # smaller results are copied out of shared memory


class Handle:
    """A C object that is freed with its last reference. Its finalizer keeps the arguments alive until then."""

    def __init__(self, value: Any, free: Callable[..., object], *arguments: object) -> None:
        self._as_parameter_ = value
        self.free = weakref.finalize(self, free, *arguments, value)
        # Other threads may still use it at exit.
        self.free.atexit = False

    def __reduce__(self) -> NoReturn:
        raise InputError(
            "a Cluster or a cached matrix cannot be pickled or deep-copied; open a Cluster in each worker process and "
            "share the matrix as a memmap, with np.load(PATH, mmap_mode='r'), or use threads, which may share both"
        )


class LocalConnection(Handle):
    """Takes the place of a connection to a service, for one call that is computed in this process."""

    has_device = False


class CachedCopy(Handle):
    """An array that the service keeps. To NumPy's rules it holds floats, whatever it was made from."""

    suits_bytes = False  # see _small_integers.suits_bytes
    id_column: int | None = None  # see _id_column.find


def ask_service(
    call: Callable[[], int], discard: Callable[[], object] = lambda: None, library: ctypes.CDLL | None = None
) -> None:
    """Makes a call that may wait for the service, or in the local library open a card. It must refer to all its memory.

    Most calls need not wait, and only the others get a thread.
    """
    library = library or api()
    refuse_waits = library.gradwire_cluster_refuse_waits
    try:
        refuse_waits(True)
        status = check(call(), library)
    finally:
        refuse_waits(False)
    if status == PENDING:
        call_interruptibly(lambda: check(call(), library), discard)


@functools.cache
def machine_bytes() -> int:
    return os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")


def shared_array(
    connection: Handle, shape: int | Sequence[int], dtype: DTypeLike, *, is_private: bool = False
) -> NDArray[Any]:
    """An array that the service uses in place. Forked children share it too, unless it is private."""
    size = (shape if isinstance(shape, int) else math.prod(shape)) * np.dtype(dtype).itemsize
    allocate = api().gradwire_cluster_alloc_private if is_private else api().gradwire_cluster_alloc
    pointer = ctypes.c_void_p()
    memory: Any = Handle(pointer, api().gradwire_cluster_free, connection)
    ask_service(lambda: allocate(connection, size, memory._as_parameter_))
    memory.__array_interface__ = {"version": 3, "shape": (size,), "typestr": "|u1", "data": (pointer.value, False)}
    return np.asarray(memory).view(dtype).reshape(shape)


def result_array(connection: Handle, shape: tuple[int, ...], dtype: np.dtype[Any]) -> NDArray[Any]:
    size = math.prod(shape) * dtype.itemsize
    if size >= _SHARED_RESULT_BYTES:
        if size > machine_bytes():
            raise MemoryError(
                f"a result of {size / 2**30:.1f} GiB does not fit in memory; pass "
                f"out=np.lib.format.open_memmap(PATH, 'w+', '{dtype}', {shape})"
            )
        if not isinstance(connection, LocalConnection):
            with contextlib.suppress(Error):  # the caller holds all shared allocations, so the result is copied
                return shared_array(connection, shape, dtype, is_private=True)
    return np.empty(shape, dtype)
