# SPDX-License-Identifier: MIT
"""Reads and writes safetensors files as pieces of bounded size, which are tensors of bytes.

The safetensors package maps a whole file even to read its header, which fails under a limit on the address space. It
also needs all tensors in memory to write a file.
"""
import json
import math
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

import torch
from torch import Tensor

from ...errors import Error, InputError
from .._checkpointing import replacing

PIECE_BYTES = 1 << 22
DTYPES = {"F64": torch.float64, "F32": torch.float32, "F16": torch.float16, "BF16": torch.bfloat16,
          "I64": torch.int64, "I32": torch.int32, "I16": torch.int16, "I8": torch.int8, "U8": torch.uint8,
          "BOOL": torch.bool, "C64": torch.complex64}
_DTYPE_NAMES = {dtype: name for name, dtype in DTYPES.items()}
_HEADER_MAX = 100_000_000  # as in the format's specification


class Spec(NamedTuple):
    dtype: str
    shape: list[int]

    @property
    def nbytes(self) -> int:
        return math.prod(self.shape) * DTYPES[self.dtype].itemsize


class Stored(NamedTuple):
    spec: Spec
    path: Path
    offset: int = 0

    def pieces(self) -> Iterator[Tensor]:
        return file_pieces(self.path, self.spec.nbytes, self.offset)


def spec_of(tensor: Tensor) -> Spec:
    if tensor.dtype not in _DTYPE_NAMES:
        raise InputError(f"got a tensor of {tensor.dtype}; expected one of {', '.join(map(str, _DTYPE_NAMES))}")
    return Spec(_DTYPE_NAMES[tensor.dtype], list(tensor.shape))


def piece_sizes(nbytes: int) -> Iterator[int]:
    return (min(PIECE_BYTES, nbytes - start) for start in range(0, nbytes, PIECE_BYTES))


def file_pieces(path: Path, nbytes: int, offset: int = 0) -> Iterator[Tensor]:
    with path.open("rb") as file:
        file.seek(offset)
        for size in piece_sizes(nbytes):
            piece = torch.empty(size, dtype=torch.uint8)
            if file.readinto(piece.numpy().data) != size:
                raise InputError(f"{path} is shorter than {offset + nbytes} bytes")
            yield piece


def tensor_pieces(tensor: Tensor) -> Iterator[Tensor]:
    if tensor.numel():
        for part in tensor.detach().contiguous().view(-1).split(PIECE_BYTES // tensor.itemsize):
            yield part.cpu().view(torch.uint8)


def assemble(pieces: Iterable[Tensor], spec: Spec, dtype: torch.dtype | None = None,
             device: torch.device | None = None) -> Tensor:
    """Converts piece by piece, so the tensor never exists in its stored type."""
    tensor = torch.empty(spec.shape, dtype=dtype or DTYPES[spec.dtype], device=device or "cpu")
    start = 0
    for piece in pieces:
        values = piece.view(DTYPES[spec.dtype])
        tensor.view(-1)[start:start + len(values)] = values.to(tensor.dtype)
        start += len(values)
    assert start == tensor.numel()
    return tensor


def read_header(path: Path) -> dict[str, Stored]:
    size, tensors = path.stat().st_size, {}
    with path.open("rb") as file:
        start = 8 + int.from_bytes(file.read(8), "little")
        if start > min(size, _HEADER_MAX):
            raise InputError(f"{path} is not a safetensors file, or is incomplete")
        text = file.read(start - 8)
    try:
        entries = {name: (Spec(entry["dtype"], list(entry["shape"])), *entry["data_offsets"][:2],
                          entry["data_offsets"][1] - entry["data_offsets"][0])
                   for name, entry in json.loads(text).items() if name != "__metadata__"}
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError):
        raise InputError(f"{path} has a damaged header") from None
    for name, (spec, first, end, nbytes) in entries.items():
        if not isinstance(spec.dtype, str) or spec.dtype not in DTYPES:
            raise InputError(f"{path}: {name} has the type {spec.dtype}; expected one of {', '.join(DTYPES)}")
        if not all(type(number) is int and 0 <= number < 2**62 for number in (*spec.shape, first, end)):
            raise InputError(f"{path}: {name} has a damaged shape or offset")
        if nbytes != spec.nbytes or start + end > size:
            raise InputError(f"{path} is damaged or incomplete: it lacks the {spec.nbytes} bytes of {name}")
        tensors[name] = Stored(spec, path, start + first)
    return tensors


def in_file_order(specs: dict[str, Spec]) -> dict[str, Spec]:
    """Wider types first, which aligns every tensor."""
    return dict(sorted(specs.items(), key=lambda item: -DTYPES[item[1].dtype].itemsize))


def header(specs: dict[str, Spec]) -> Tensor:
    entries: dict[str, object] = {"__metadata__": {"format": "pt"}}
    offset = 0
    for name, spec in specs.items():
        entries[name] = {**spec._asdict(), "data_offsets": [offset, offset + spec.nbytes]}
        offset += spec.nbytes
    text = json.dumps(entries, separators=(",", ":")).encode()
    text += b" " * (-len(text) % 8)
    return torch.frombuffer(bytearray(len(text).to_bytes(8, "little") + text), dtype=torch.uint8)


def copied_to(path: Path, pieces: Iterator[Tensor], failures: list[str]) -> Iterator[Tensor]:
    """Passes all pieces on even if it cannot write them, because they may come from a rank that keeps sending."""
    try:
        with replacing(path) as file:
            for piece in pieces:
                yield piece
                file.write(piece.numpy().data)
    except Error:
        raise  # a Timeout is also an OSError
    except OSError as error:
        failures.append(f"cannot write {path}: {error.strerror}")
        yield from pieces


def write(path: Path, pieces: Iterator[Tensor]) -> list[str]:
    """Returns the error message, if any."""
    failures: list[str] = []
    for _ in copied_to(path, pieces, failures):
        pass
    return failures
