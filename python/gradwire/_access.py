# SPDX-License-Identifier: MIT
"""lib/src/access.h through ctypes."""

import ctypes
import functools
import os
from ctypes import c_bool, c_char_p, c_int, c_size_t, c_uint32
from typing import Any, NamedTuple

from ._binding import check
from ._native import library

KEY_BYTES = 32
_ADVICE_BYTES = 4400  # a path and one sentence


@functools.cache
def _api() -> ctypes.CDLL:
    signatures: dict[str, tuple[Any, ...]] = {
        "key_of_ranks": (c_int, c_uint32, c_char_p, c_char_p, c_size_t),
        "is_private": (c_bool, c_int),
    }
    for name, signature in signatures.items():
        function = getattr(library(), f"gradwire_access_{name}")
        function.restype, *function.argtypes = signature
    return library()


class RanksKey(NamedTuple):
    key: bytes
    advice: str  # for a rank that is refused


def key_of_ranks(port: int) -> RanksKey:
    key, advice = ctypes.create_string_buffer(KEY_BYTES), ctypes.create_string_buffer(_ADVICE_BYTES)
    check(_api().gradwire_access_key_of_ranks(port, key, advice, len(advice)))
    return RanksKey(key.raw, os.fsdecode(advice.value))


def is_private_descriptor(descriptor: int) -> bool:
    return bool(_api().gradwire_access_is_private(descriptor))
