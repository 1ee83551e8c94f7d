# SPDX-License-Identifier: MIT
"""The header of a safetensors file, without PyTorch. Whoever uses the tensors validates their entries."""
import contextlib
import functools
import json
import os
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any

from .errors import InputError

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

_DTYPES = {"F16": "<f2", "F32": "<f4", "F64": "<f8"}
METADATA = "__metadata__"
_HEADER_MAX = 100_000_000  # as in the format's specification
_LEN_BYTES = 8  # before the header


def header_fields(read: Callable[[int, int], bytes | bytearray], size: int, name: str) -> tuple[dict[str, Any], int]:
    """Returns the header, and where the tensors start. `read` takes a length and an offset."""
    start = _LEN_BYTES + int.from_bytes(read(min(_LEN_BYTES, size), 0), "little")
    if start > min(size, _HEADER_MAX):
        raise InputError(f"{name} is not a safetensors file, or is incomplete")
    text = read(start - _LEN_BYTES, _LEN_BYTES)
    with contextlib.suppress(ValueError, RecursionError):
        if isinstance(fields := json.loads(text), dict):
            return fields, start
    raise InputError(f"{name} has a damaged header")


def header_bytes(fields: dict[str, Any]) -> bytes:
    text = json.dumps(fields, separators=(",", ":")).encode()
    text += b" " * (-len(text) % 8)
    if _LEN_BYTES + len(text) > _HEADER_MAX:
        count = len(fields.keys() - {METADATA})
        raise InputError(f"the header for {count} tensors has {len(text)} bytes; the maximum is {_HEADER_MAX}")
    return len(text).to_bytes(_LEN_BYTES, "little") + text


def _split(content: bytes, name: str = "the model") -> tuple[dict[str, Any], memoryview]:
    fields, start = header_fields(lambda count, offset: content[offset:offset + count], len(content), name)
    return fields, memoryview(content)[start:]


def metadata(content: bytes, name: str = "the model") -> dict[str, str]:
    return dict(_split(content, name)[0].get(METADATA) or {})


def file_metadata(path: Path) -> dict[str, str]:
    """Reads only the file's header."""
    with path.open("rb") as file:
        fields, _ = header_fields(functools.partial(os.pread, file.fileno()), path.stat().st_size, str(path))
    if not isinstance(found := fields.get(METADATA) or {}, dict):
        raise InputError(f"{path} has a damaged header")
    return found


def preprocessing(content: bytes) -> dict[str, Any]:
    """Empty if the weights have none. The programs report a file that is not valid."""
    try:
        return dict(json.loads(metadata(content)["preprocessing"]))
    except (ValueError, LookupError, TypeError):
        return {}


def with_metadata(content: bytes, key: str, value: str) -> tuple[bytes, memoryview]:
    """Returns the two parts of the new file, so that the tensors are not copied."""
    header, body = _split(content)
    header[METADATA] = (header.get(METADATA) or {}) | {key: value}
    return header_bytes(header), body


def tensors(content: bytes) -> "dict[str, NDArray[np.float32]]":
    import numpy as np  # `gradwire run` and `gradwire join` read only headers, and start faster without it

    header, body = _split(content)
    header.pop(METADATA, None)
    arrays = {}
    for name, entry in header.items():
        if entry["dtype"] not in _DTYPES:
            raise InputError(f"tensor {name} has dtype {entry['dtype']}; expected {', '.join(_DTYPES)}")
        values = np.frombuffer(body[slice(*entry["data_offsets"])], _DTYPES[entry["dtype"]])
        arrays[name] = values.reshape(entry["shape"]).astype(np.float32)
    return arrays
