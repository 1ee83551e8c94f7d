# SPDX-License-Identifier: MIT
"""The declarations of gradwire/cluster.h and of python/native/matrices, for ctypes."""
import ctypes
import functools
from ctypes import (POINTER, c_bool, c_char_p, c_double, c_int, c_int64, c_size_t, c_uint16, c_uint32, c_uint64,
                    c_void_p)
from typing import Any

from ._binding import check
from ._native import library

Counters = c_uint64 * 6  # struct gradwire_report


class Operand(ctypes.Structure):
    _fields_ = [("data", c_void_p), ("cached", c_uint32), ("transposed", c_uint16), ("broadcast", c_uint16)]


class Layout(ctypes.Structure):
    _fields_ = [("dtype", c_int), ("rank", c_uint32), ("shape", POINTER(c_size_t)), ("strides", POINTER(c_size_t))]


class Method(ctypes.Structure):
    _fields_ = [("arithmetic", c_int), ("device", ctypes.c_char * 124)]


class Args(ctypes.Structure):
    _fields_ = [("size", c_size_t), ("operands", POINTER(Operand)), ("count", c_size_t), ("out", c_void_p),
                ("batch", c_size_t), ("m", c_size_t), ("n", c_size_t), ("k", c_size_t),
                ("weights", POINTER(c_double)), ("dtype", c_int), ("where", c_int), ("report", POINTER(c_uint64)),
                ("out_file", c_uint64), ("layouts", POINTER(Layout)), ("out_layout", POINTER(Layout)),
                ("method", POINTER(Method))]


class Found(ctypes.Structure):
    _fields_ = [("matches", c_uint64), ("zero_rows", c_uint64 * 2), ("first_zero_row", c_uint64 * 2)]


class NearestArgs(ctypes.Structure):
    _fields_ = [("size", c_size_t), ("operands", POINTER(Operand)), ("layouts", POINTER(Layout)), ("count", c_size_t),
                ("m", c_size_t), ("n", c_size_t), ("k", c_size_t), ("dtype", c_int), ("metric", c_int),
                ("top", c_size_t), ("within", c_double), ("indices", c_void_p), ("scores", c_void_p),
                ("row_starts", c_void_p), ("capacity", c_size_t), ("indices_file", c_uint32), ("scores_file", c_uint32),
                ("where", c_int), ("report", POINTER(c_uint64)), ("found", POINTER(Found)), ("has_within", c_uint64),
                ("method", POINTER(Method))]


class FileArray(ctypes.Structure):
    _fields_ = [("size", c_size_t), ("fd", c_int), ("dtype", c_int), ("big_endian", c_uint32), ("rank", c_uint32),
                ("offset", c_uint64), ("shape", POINTER(c_size_t)), ("strides", POINTER(c_int64))]


class ShortProduct(ctypes.Structure):
    _fields_ = [("m", c_uint64), ("n", c_uint64), ("k", c_uint64), ("f64", c_bool), ("transposed", c_bool * 2)]


class ShortSum(ctypes.Structure):
    _fields_ = [("elements", c_uint64), ("count", c_uint64), ("terms", POINTER(c_void_p)),
                ("weights", POINTER(c_double)), ("f64", c_bool), ("is_mean", c_bool)]


class CardProduct(ctypes.Structure):  # struct nn_foreign_product
    _fields_ = [("count", c_uint64), ("m", c_uint64), ("n", c_uint64), ("k", c_uint64), ("strides", c_uint64 * 3 * 2),
                ("f64", c_bool), ("adds", c_bool), ("range_terms", c_uint64), ("a", c_uint64), ("b", c_uint64),
                ("c", c_uint64), ("stream", c_void_p), ("partials", c_uint64)]


_RESULT = POINTER(c_void_p)
_Signatures = dict[str, tuple[Any, ...]]

# Both libraries have these.
_CALLS: _Signatures = {
    "cluster_refuse_waits": (None, c_bool),
    "last_error": (c_char_p,),
    "cluster_close": (None, c_void_p),
    "attach_file": (c_int, c_void_p, POINTER(FileArray), POINTER(c_uint32)),
    "uncache": (None, c_void_p, c_uint32),
    **dict.fromkeys(("matmul", "add", "sub", "average"), (c_int, c_void_p, POINTER(Args), _RESULT)),
    "nearest": (c_int, c_void_p, POINTER(NearestArgs), _RESULT),
    "future_wait": (c_int, c_void_p, c_int64),
    "future_progress": (c_double, c_void_p),
    "future_cancel": (c_int, c_void_p),
    "future_free": (None, c_void_p),
}


def _declare(loaded: ctypes.CDLL, signatures: _Signatures) -> ctypes.CDLL:
    for name, signature in (_CALLS | signatures).items():
        function = getattr(loaded, f"gradwire_{name}")
        function.restype, *function.argtypes = signature
    return loaded


@functools.cache
def api() -> ctypes.CDLL:
    return _declare(library(), {
        "cluster_open": (c_int, _RESULT, c_char_p),
        "cluster_open_fd": (c_int, _RESULT, c_int),
        "cluster_is_connected": (c_int, c_void_p),
        "cluster_has_device": (c_int, c_void_p),
        "cluster_disconnect": (None, c_void_p),
        "cluster_alloc": (c_int, c_void_p, c_size_t, _RESULT),
        "cluster_alloc_private": (c_int, c_void_p, c_size_t, _RESULT),
        "cluster_free": (None, c_void_p, c_void_p),
        "cache_typed": (c_int, c_void_p, POINTER(Operand), c_size_t, c_int, POINTER(c_uint32)),
    })


@functools.cache
def local_api() -> ctypes.CDLL:
    """The same calls, computed in this process."""
    loaded = _declare(library("gradwire_compute"), {
        "compute_open": (c_int, _RESULT, c_uint32, c_uint32, c_void_p, c_bool),
        "compute_matrix_device": (c_int, c_char_p, c_bool, _RESULT),
        "compute_plan_on_card": (c_int, POINTER(CardProduct)),
        "compute_multiply_on_card": (c_int, c_void_p, POINTER(CardProduct)),
        "compute_matrix_warning": (c_bool, c_void_p, c_char_p),
        "compute_product": (c_bool, POINTER(ShortProduct), c_void_p, c_void_p, c_void_p, c_uint32, c_void_p),
        "compute_sum": (c_bool, POINTER(ShortSum), c_void_p, c_uint32, c_void_p),
    })
    start_with_gil = ctypes.PYFUNCTYPE(c_int)(("gradwire_compute_start_matrices", loaded))
    check(start_with_gil(), loaded)
    return loaded
