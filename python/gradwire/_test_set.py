# SPDX-License-Identifier: MIT
"""Describes labelled data for this process. python/native/sample_file.h describes the C structures.

DESIGN: arrays and data frames get the names of files, but stay in memory. The loader then checks and reports
them exactly as it does the files of the command `eval`.
"""

import ctypes
import io
from ctypes import c_char_p, c_size_t, c_void_p
from typing import Any

import numpy as np
from numpy.typing import NDArray

from . import _data
from ._coordinator import Json
from ._frames import FILE, Frame

DIRECTORY = "/model"  # It does not exist. `reword` knows the files of a model by their names in a directory.
_NPY_START = b"\x93NUMPY\1\0"
_FILE_KEYS = ("images", "labels", "targets", "table", "folder")


class _Contents(ctypes.Structure):
    _fields_ = [
        ("path", c_char_p),
        ("bytes", c_char_p),
        ("len", c_size_t),
        ("elements", c_void_p),
        ("elements_len", c_size_t),
    ]


def npy_header(array: NDArray[Any]) -> bytes:
    """The array must be contiguous, in either order."""
    fields = (
        f"{{'descr': {array.dtype.str!r}, 'fortran_order': {not array.flags.c_contiguous}, 'shape': {array.shape}}}"
    )
    return _NPY_START + len(fields).to_bytes(2, "little") + fields.encode()


class TestSet(ctypes.Structure):
    """`sections` is the configuration that names the data. If it is needed, the caller sets `config` to its file."""

    _fields_ = [("config", c_char_p), ("needed", c_char_p), ("contents", _Contents * 2), ("contents_count", c_size_t)]

    def __init__(self, model: Json, data: Json) -> None:
        super().__init__(f"{DIRECTORY}/config.json".encode())
        self.sections = {"model": model, "data": dict(data)}
        self.memory_len = 0
        self._borrowed: dict[str, NDArray[Any] | None] = {}  # by the paths of the contents

    def _add(self, path: str, content: bytes, elements: NDArray[Any] | None = None) -> None:
        address, size = (None, 0) if elements is None else (elements.ctypes.data, elements.nbytes)
        self.contents[self.contents_count] = _Contents(path.encode(), content, len(content), address, size)
        self.contents_count += 1
        self.memory_len += len(content) + size
        self._borrowed[path] = elements

    def _add_array(self, path: str, array: NDArray[Any]) -> None:
        array = array if array.flags.forc else np.ascontiguousarray(array)
        if path.endswith("x.npy"):
            self._add(path, npy_header(array), array)
        else:
            self._add(path, npy_header(array) + array.tobytes("A"))

    def take_arrays_or_files(self, x: _data.Data, y: _data.Data | None, classes: bool) -> None:
        section = self.sections["data"]["test"] = _data.section(x, y, classes, f"{DIRECTORY}/", self._add_array)
        on_disk = [key for key in _FILE_KEYS if key in section and section[key] not in self._borrowed]
        if on_disk:
            self.needed = f"data.test.{on_disk[0] if self._borrowed else ''}".encode()

    def take_frame(self, frame: Frame, answers: Json, csv: Json) -> None:
        """`answers` is the key of `data.test` that names their columns."""
        path, content = f"{DIRECTORY}/{FILE}", io.BytesIO()
        frame.write_to(content)
        self._add(path, content.getvalue())
        self.sections["data"] |= {"test": {"table": path} | answers, "csv": csv}

    @property
    def needs_config(self) -> bool:
        return len(self._borrowed) < len(self.contents)

    @property
    def has_files(self) -> bool:
        return self.needed is not None
