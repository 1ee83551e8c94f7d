# SPDX-License-Identifier: MIT
"""Loads a file or folder of samples in this process. python/native/sample_file.h describes the C functions."""

import ctypes
import functools
import io
import itertools
import os
from ctypes import CFUNCTYPE, POINTER, byref, c_bool, c_char, c_char_p, c_size_t, c_void_p
from typing import Any

from ._coordinator import FilePath
from ._native import library
from ._paths import absolute

_Convert = CFUNCTYPE(None, POINTER(c_char_p), c_void_p, c_size_t)
_OnBadImage = CFUNCTYPE(None, c_char_p, c_void_p)


class _File(ctypes.Structure):
    _fields_ = [
        ("path", c_char_p),
        ("convert", _Convert),
        ("on_bad_image", _OnBadImage),
        ("checks_values", c_bool),
        ("is_abandoned", c_bool),
        ("map", c_void_p),
    ]


@functools.cache
def _api() -> ctypes.CDLL:
    api = library("gradwire_files")
    api.gradwire_compute_file_open.argtypes = POINTER(_File), c_void_p, c_void_p, c_char_p
    api.gradwire_compute_file_close.argtypes = (POINTER(_File),)
    api.gradwire_compute_file_close.restype = None
    return api


def _convert(words: Any, answer: int, cap: int) -> None:
    """Converts a workbook, Parquet or Arrow file. No exception can pass through C."""
    lines = io.BytesIO()
    try:
        from ._records._verbs import run

        run([os.fsdecode(word) for word in itertools.takewhile(lambda word: word is not None, words)], lines)
        text = lines.getvalue()
    except BaseException as error:  # A panic of calamine is no Exception.
        text = f"error cannot be read: {error!r:.200}".encode()
    text = text[: cap - 1] + b"\0"
    ctypes.memmove(answer, text, len(text))


class SampleFile:
    def __init__(self, path: FilePath, check_values: bool) -> None:
        name = os.fsencode(absolute(path))
        warnings: list[bytes] = []
        on_bad_image = _OnBadImage(lambda problem, _: warnings.append(b"warning: %s\n" % problem))
        self._api, self._warnings = _api(), warnings
        self._file = _File(name, _Convert(_convert), on_bad_image, check_values)

    @property
    def bad_images(self) -> bytes:
        """A line for each image that could not be read."""
        return b"".join(self._warnings)

    def open(self, samples: ctypes.Structure, model: c_void_p, report: ctypes.Array[c_char]) -> int:
        code: int = self._api.gradwire_compute_file_open(self._file, byref(samples), model, report)
        return code

    def abandon(self) -> None:
        """Makes an `open` in a different thread fail at its next file."""
        self._file.is_abandoned = True

    def close(self) -> None:
        self._api.gradwire_compute_file_close(self._file)
