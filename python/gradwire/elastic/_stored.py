# SPDX-License-Identifier: MIT
"""The stored form of a state: a safetensors file with the arrays, whose metadata has the rest."""

import ast
import json
import zlib
from pathlib import Path
from typing import Any, BinaryIO

import numpy as np

from .. import _lineage
from .._elastic._checkpointing import STORED
from .._elastic._settings import StateDict, stated_seed
from .._safetensors import METADATA, header_bytes, header_fields
from .._store_format import format_of
from ..errors import InputError
from ._tree import PYTHON_VALUES, Entries, checksum

_RUN, _NUMBERS, _CHECKSUM = "gradwire.run", "gradwire.numbers", "gradwire.crc32"
_DTYPES = {"BOOL": np.dtype(bool)} | {
    f"{dtype.kind.upper()}{8 * dtype.itemsize}": dtype
    for dtype in map(np.dtype, "f2 f4 f8 i1 i2 i4 i8 u1 u2 u4 u8".split())
}
_CODES = {dtype: code for code, dtype in _DTYPES.items()}


def _checksum(arrays: Entries, metadata: dict[str, str]) -> str:
    outline = [
        metadata[_RUN],
        metadata[_NUMBERS],
        [(name, each.dtype.str, each.shape) for name, each in arrays.items()],
    ]
    return str(zlib.crc32(json.dumps(outline).encode(), checksum(arrays.values())))


def pieces_of(state: StateDict) -> list[Any]:
    """Returns the file as buffers. Apart from its "entries", the state has only what Python can write as a literal."""
    entries: Entries = state["entries"]
    arrays = {name: np.asarray(entry) for name, entry in entries.items() if type(entry) not in PYTHON_VALUES}
    metadata = {
        _RUN: repr({key: value for key, value in state.items() if key != "entries"}),
        _NUMBERS: json.dumps({name: entry for name, entry in entries.items() if name not in arrays}),
        _lineage.KEY: state.get(_lineage.KEY, ""),
    }
    fields: dict[str, Any] = {METADATA: metadata | {_CHECKSUM: _checksum(arrays, metadata)}}
    start = 0
    for name, array in arrays.items():
        fields[name] = {
            "dtype": _CODES[array.dtype],
            "shape": array.shape,
            "data_offsets": [start, start + array.nbytes],
        }
        start += array.nbytes
    return [
        header_bytes(fields),
        *(np.ascontiguousarray(array).reshape(-1).view(np.uint8) for array in arrays.values()),
    ]


def decode(content: bytes, name: str) -> StateDict:
    fields, start = header_fields(lambda count, offset: content[offset : offset + count], len(content), name)
    metadata, body = fields.pop(METADATA, None), memoryview(content)[start:]
    if not isinstance(metadata, dict) or _RUN not in metadata:
        raise InputError(f"{name} is a safetensors file, but not a state of gradwire.Elastic")
    try:
        arrays = {
            key: np.frombuffer(body[slice(*field["data_offsets"])], _DTYPES[field["dtype"]]).reshape(field["shape"])
            for key, field in fields.items()
        }
        if metadata[_CHECKSUM] == _checksum(arrays, metadata):
            return {**ast.literal_eval(metadata[_RUN]), "entries": arrays | json.loads(metadata[_NUMBERS])}
    except (LookupError, TypeError, ValueError, SyntaxError):
        pass
    raise InputError(f"{name} is damaged")


class ArrayForm:
    number, export_suffix, has_copies = 2, STORED, False

    def read(self, path: Path) -> Any:
        try:
            return decode(path.read_bytes(), str(path))
        except OSError as error:
            raise InputError(f"cannot read {path}: {error.strerror}") from None

    def upgrade(self, state: Any, path: Path) -> StateDict:
        if format_of(state, self.number, path) == 1:
            return {**state, "seed": stated_seed(state["description"]), "verdicts": {}}
        return dict(state)

    def size(self, state: StateDict) -> int:
        return sum(getattr(entry, "nbytes", 0) for entry in state["entries"].values())

    def write(self, state: StateDict, file: BinaryIO) -> None:
        file.writelines(pieces_of(state))

    def export(self, state: StateDict, file: BinaryIO) -> None:
        self.write(state, file)
