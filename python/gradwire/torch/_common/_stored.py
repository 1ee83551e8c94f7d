# SPDX-License-Identifier: MIT
"""The stored form of a state: a safetensors file, with the structure around its tensors in the metadata."""
import functools
import json
import zlib
from collections.abc import Iterator
from typing import Any

import torch

from ... import _lineage
from ...errors import InputError
from ._halves import can_halve, halved, widened
from ._pieces import Deferred, memory_of
from ._safetensors import DTYPES, MemoryFile, OpenFile, contents, parse_header, write_from_start
from ._structure import Decoder, Encoder, Namer

_VERSION = "1"
_VERSION_KEY, _STRUCTURE, _CHECKSUM = "gradwire.version", "gradwire.structure", "gradwire.crc32"
_HALVED = "gradwire.halved/"  # before the name of a float32 tensor that is stored as bfloat16
_INLINE_MAX = 1 << 24  # a longer structure is a tensor of bytes, since the size of a header is limited


def check_storable(value: Any, name: str) -> None:
    """Fails now instead of when the state is needed, and names the part."""
    Encoder(name).encode(value)


def _file_of(state: Any, namer: Namer | None, *, halves: bool) -> tuple[int, Iterator[torch.Tensor]]:
    encoder = Encoder("the training state", namer)
    text = json.dumps(encoder.encode(state), separators=(",", ":"))
    metadata = {_VERSION_KEY: _VERSION, _CHECKSUM: str(zlib.crc32(text.encode()))}
    if isinstance(state, dict) and _lineage.KEY in state:  # The host reads it without PyTorch.
        metadata[_lineage.KEY] = state[_lineage.KEY]
    if len(text) <= _INLINE_MAX or _STRUCTURE in encoder.tensors:
        metadata[_STRUCTURE] = text
    else:
        encoder.tensors[_STRUCTURE] = Deferred.of(torch.frombuffer(bytearray(text.encode()), dtype=torch.uint8))
    for name, tensor in list(encoder.tensors.items()):
        if halves and can_halve(tensor):
            encoder.tensors[_HALVED + name] = halved(encoder.tensors.pop(name))
    return contents(encoder.tensors, metadata, DTYPES)


def encode_state(state: Any) -> bytes:
    """Returns the bytes that `write_state` would write."""
    return b"".join(bytes(memory_of(piece)) for piece in _file_of(state, None, halves=False)[1])


def decode_state(data: bytes, name: str) -> Any:
    return read_state(MemoryFile(data, name))


def write_state(descriptor: int, state: Any, namer: Namer | None = None, *, halves: bool = False) -> int:
    """Writes to the start of the file, and returns the length. An InputError names what cannot be stored.

    With `halves`, tensors get 16 bits where that loses nothing. Their names change, so it is not for checkpoints.
    """
    size, pieces = _file_of(state, namer, halves=halves)
    write_from_start(descriptor, pieces)
    return size


def read_state(file: OpenFile) -> Any:
    """Reads the structure. Its tensors are deferred, and keep the file open."""
    entries, metadata = parse_header(file, DTYPES)
    if not isinstance(metadata, dict) or _VERSION_KEY not in metadata:
        raise InputError(f"{file.name} is a safetensors file, but not a training state of Gradwire")
    if metadata[_VERSION_KEY] != _VERSION:
        raise InputError(f"{file.name} has the format {metadata[_VERSION_KEY]!r}; expected {_VERSION!r}")
    tensors = {name: Deferred(DTYPES[spec.dtype], torch.Size(spec.shape), tuple(range(len(spec.shape))),
                              functools.partial(file.pieces, spec.nbytes, offset))
               for name, (spec, offset) in entries.items()}
    for name, tensor in list(tensors.items()):
        if name.startswith(_HALVED) and tensor.dtype == torch.bfloat16:
            tensors[name.removeprefix(_HALVED)] = widened(tensor)
    if _STRUCTURE in metadata or _STRUCTURE not in tensors:
        text = str(metadata.get(_STRUCTURE)).encode(errors="replace")
    else:
        text = b"".join(bytes(memory_of(piece)) for piece in tensors[_STRUCTURE].pieces())
    if metadata.get(_CHECKSUM) != str(zlib.crc32(text)):
        raise InputError(f"{file.name} is damaged: its structure has the wrong checksum")
    try:
        node = json.loads(text)
    except (ValueError, RecursionError):
        raise InputError(f"{file.name} is damaged: its structure is not JSON") from None
    return Decoder(file.name, tensors).decode(node)
