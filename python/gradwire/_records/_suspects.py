# SPDX-License-Identifier: MIT
"""Asks nn/internal/suspects.h which columns of numbers may be labels or ids. Nothing here imports NumPy."""

import ctypes
import functools
from collections.abc import Sequence
from typing import Any

from .._native import library

LABELS, IDS = "l", "i"


@functools.cache
def _find() -> Any:
    function = library("gradwire_records").nn_suspects_find
    function.restype = None
    function.argtypes = ctypes.c_char_p, ctypes.c_size_t, ctypes.c_size_t, ctypes.c_void_p, ctypes.c_char_p
    return function


def find(values: bytes, width: int, names: Sequence[str] = ()) -> str:
    """Returns LABELS, IDS or "-" for each column. `values` has the first rows as float64."""
    encoded = [name.encode(errors="replace") for name in names]
    verdicts = ctypes.create_string_buffer(width)
    rows = len(values) // (width * ctypes.sizeof(ctypes.c_double))
    _find()(values, rows, width, (ctypes.c_char_p * width)(*encoded) if names else None, verdicts)
    return verdicts.raw.decode()
