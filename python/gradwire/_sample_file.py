# SPDX-License-Identifier: MIT
"""Loads a file or folder of samples in this process. python/native/sample_file.h describes the C functions."""

import contextlib
import ctypes
import functools
import itertools
import os
import subprocess
import sys
import threading
from ctypes import CFUNCTYPE, POINTER, byref, c_bool, c_char, c_char_p, c_size_t, c_void_p
from typing import Any

from ._coordinator import FilePath
from ._coordinator_process import start_child
from ._native import library
from ._owned import owned_options
from ._paths import absolute
from ._test_set import TestSet
from ._waiting import SLICE_S

_Convert = CFUNCTYPE(None, POINTER(c_char_p), c_void_p, c_size_t)
_OnBadImage = CFUNCTYPE(None, c_char_p, c_void_p)


class _File(ctypes.Structure):
    _fields_ = [
        ("path", c_char_p),
        ("test", POINTER(TestSet)),
        ("convert", _Convert),
        ("on_bad_image", _OnBadImage),
        ("checks_values", c_bool),
        ("is_abandoned", c_bool),
        ("map", c_void_p),
    ]


@functools.cache
def _api(has_files: bool) -> ctypes.CDLL:
    api = library("gradwire_files" if has_files else "gradwire_compute")
    api.gradwire_compute_file_open.argtypes = POINTER(_File), c_void_p, c_void_p, c_char_p
    api.gradwire_compute_file_close.argtypes = (POINTER(_File),)
    api.gradwire_compute_file_close.restype = None
    return api


def _run_child(words: list[str], is_abandoned: threading.Event) -> bytes:
    """The libraries of these formats can crash or take all memory, so they must not run in the caller's process."""
    files = [int(word.partition("=")[2]) for word in words if word.startswith(("--input=", "--output="))]
    command = [sys.executable, "-P", "-m", "gradwire._records", *words]
    with start_child(command, stdout=subprocess.PIPE, start_new_session=True, **owned_options(files)) as child:
        while not is_abandoned.is_set():
            with contextlib.suppress(subprocess.TimeoutExpired):
                return child.communicate(timeout=SLICE_S)[0]
        child.kill()
    return b""


def _convert(is_abandoned: threading.Event, words: Any, answer: int, cap: int) -> None:
    """Converts a workbook, Parquet or Arrow file. No exception can pass through C."""
    try:
        text = _run_child(
            list(map(os.fsdecode, itertools.takewhile(lambda word: word is not None, words))), is_abandoned
        )
    except Exception as error:
        text = f"error cannot start Python: {error!s:.200}".encode()
    text = text[: cap - 1] + b"\0"
    ctypes.memmove(answer, text, len(text))


class SampleFile:
    def __init__(self, source: FilePath | TestSet, check_values: bool) -> None:
        if isinstance(source, TestSet):
            name, test, self._api = None, ctypes.pointer(source), _api(source.has_files)
        else:
            name, test, self._api = os.fsencode(absolute(source)), None, _api(True)
        warnings: list[bytes] = []
        on_bad_image = _OnBadImage(lambda problem, _: warnings.append(b"warning: %s\n" % problem))
        self._warnings = warnings
        self._is_abandoned = threading.Event()
        convert = _Convert(functools.partial(_convert, self._is_abandoned))
        self._file = _File(name, test, convert, on_bad_image, check_values)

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
        self._is_abandoned.set()

    def close(self) -> None:
        self._api.gradwire_compute_file_close(self._file)
