# SPDX-License-Identifier: MIT
"""Decodes a line of JSON, and leaves the numbers of its vector to nn/internal/number_list.h.

DESIGN: the list is cut out of the line, and the constant NaN takes its place. Python's decoder reads the rest with all
its checks, and asks for the constant's value. Unless that value then turns up as the wanted field, Python's decoder
reads the whole record, and so it words every error.
"""

import contextlib
import ctypes
import json
import re
from collections.abc import Callable, Iterable
from typing import Any

import numpy as np

from .._native import library

_WIDTH_MAX = 1 << 16
_PLACEHOLDER = "NaN"


class VectorDecoder(json.JSONDecoder):
    """The field `name` may become an array of float64. `fields_of` gives an object's fields by their dotted names."""

    def __init__(self, name: str, fields_of: Callable[[Any], Iterable[tuple[str, Any]]], **options: Any) -> None:
        super().__init__(**options)
        self._name, self._fields_of = name, fields_of
        key = re.escape(name.rpartition(".")[2])
        self._list_start = re.compile(rf'{key}"(?<=[".]{key}") *: *\[')
        self._rest_decoder = json.JSONDecoder(**options, parse_constant=self._constant)
        self._buffer = (ctypes.c_double * _WIDTH_MAX)()
        self._numbers = self._vector = np.frombuffer(memoryview(self._buffer), np.float64)
        self._read_list = library("gradwire_records").nn_number_list_read
        self._read_list.restype = ctypes.c_size_t
        self._read_list.argtypes = ctypes.c_char_p, ctypes.c_size_t, ctypes.c_void_p, ctypes.c_size_t

    def _constant(self, word: str) -> Any:
        return self._vector if word == _PLACEHOLDER else float(word)

    def _decode_line(self, text: str, start: int) -> tuple[Any, int] | None:
        line_end = text.find("\n", start)  # Without a line end, nothing is searched.
        if not (found := self._list_start.search(text, start, line_end)):
            return None
        list_end = text.find("]", found.end(), line_end) + 1
        numbers = text[found.end() : list_end].encode()
        if not (count := self._read_list(numbers, len(numbers), self._buffer, _WIDTH_MAX)):
            return None
        before, after = text[start : found.end() - 1], text[list_end:line_end]
        if _PLACEHOLDER in before or _PLACEHOLDER in after:
            return None
        self._vector = self._numbers[:count].copy()
        rest = before + _PLACEHOLDER + after
        value, end = self._rest_decoder.raw_decode(rest)
        if not isinstance(value, dict):
            return None
        fields = value if self._name in value else dict(self._fields_of(value))
        return (value, line_end - (len(rest) - end)) if fields.get(self._name) is self._vector else None

    def raw_decode(self, s: str, idx: int = 0) -> tuple[Any, int]:
        with contextlib.suppress(ValueError):
            if decoded := self._decode_line(s, idx):
                return decoded
        return super().raw_decode(s, idx)
