# SPDX-License-Identifier: MIT
"""The declarations of gradwire/gradwire.h and lib/src/interruptible.h, for ctypes."""
import ctypes
import functools
from ctypes import POINTER, c_bool, c_char_p, c_int, c_int32, c_int64, c_size_t, c_void_p
from typing import Any

from ._native import library
from .errors import Error, InputError, MismatchError, PeerError, Timeout

PENDING, ANY_SOURCE, FOREVER = 1, -1, -1
ALL_LISTENING, TIME_ONLY_WAITS = 1, 2  # of Options.flags
IO_THREADS_MAX = 16
COMPRESS_TOTALS, WILL_WAIT, SAME_DTYPE = 1, 2, 4  # of Args.flags
DTYPES = {name: code for code, name in enumerate(
    "float32 float64 float16 bfloat16 int8 uint8 int16 uint16 int32 uint32 int64 uint64 bool".split())}
REDUCTIONS = {name: code for code, name in enumerate("sum prod min max avg band bor bxor".split())}
_OPERATIONS = "all_reduce reduce reduce_scatter all_gather broadcast gather scatter all_to_all barrier send receive"
_ERRORS: dict[int, type[Error]] = {-1: InputError, -4: PeerError, -5: Timeout, -6: MismatchError}


class Options(ctypes.Structure):
    _fields_ = [("size", c_size_t), ("rank", c_int32), ("world_size", c_int32), ("rendezvous", c_char_p),
                ("bind", c_char_p), ("route_to", c_char_p), ("timeout_ms", c_int64), ("dead_ms", c_int64),
                ("impair", c_char_p), ("key_file", c_char_p), ("interfaces", c_char_p), ("advertise", c_char_p),
                ("flags", ctypes.c_uint64), ("io_threads", c_int64)]


class Args(ctypes.Structure):
    _fields_ = [("size", c_size_t), ("in_", c_void_p), ("out", c_void_p), ("count", c_size_t), ("dtype", c_int),
                ("reduction", c_int), ("peer", c_int32), ("tag", c_int32), ("timeout_ms", c_int64),
                ("in_counts", POINTER(c_size_t)), ("out_counts", POINTER(c_size_t)),
                ("in_blocks", POINTER(c_void_p)), ("out_blocks", POINTER(c_void_p)),
                ("codec", c_char_p), ("residual", c_void_p), ("flags", ctypes.c_uint64)]


@functools.cache
def api() -> ctypes.CDLL:
    result = POINTER(c_void_p)
    signatures: dict[str, tuple[Any, ...]] = {
        "last_error": (c_char_p,),
        "wait": (c_int, c_void_p, c_int64),
        "await_flush": (c_int, c_int64, c_int64),
        "set_interrupted": (None, c_bool),
        "set_timeout": (c_int, c_void_p, c_int64),
        "source": (c_int, c_void_p),
        "request_free": (None, c_void_p),
        "open": (c_int, result, POINTER(Options)),
        "address": (c_char_p, c_void_p),
        "all_addresses": (c_char_p, c_void_p),
        "connect": (c_int, c_void_p, POINTER(c_char_p), result),
        "await_delivery": (c_int, c_void_p, c_int64),
        "abort_now": (None, c_void_p),
        "await_departure": (c_int, c_void_p, c_int64),
        "close_now": (None, c_void_p),
        "encoded_len": (c_int, c_char_p, c_size_t, POINTER(c_size_t)),
        "encode": (c_int, c_char_p, c_void_p, c_size_t, c_void_p),
        "decode": (c_int, c_char_p, c_void_p, c_size_t, c_void_p, c_size_t),
    }
    signatures.update(dict.fromkeys(_OPERATIONS.split(), (c_int, c_void_p, POINTER(Args), result)))
    for name, signature in signatures.items():
        function = getattr(library(), f"gradwire_{name}")
        function.restype, *function.argtypes = signature
    return library()


def check(status: int, source: ctypes.CDLL | None = None) -> int:
    """Raises the calling thread's latest error if `status` is one. `source` is a library other than libgradwire."""
    if status < 0:
        raise _ERRORS.get(status, Error)((source or api()).gradwire_last_error().decode(errors="replace"))
    return status
