# SPDX-License-Identifier: MIT
"""Reads and changes the header of a safetensors file. The programs validate and use the tensors."""
import json
from pathlib import Path
from typing import TYPE_CHECKING

from ._coordinator import Json
from .errors import InputError

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

_DTYPES = {"F16": "<f2", "F32": "<f4", "F64": "<f8"}
_HEADER_MAX = 100_000_000  # as in the format's specification


def _split(content: bytes) -> tuple[Json, memoryview]:
    end = 8 + int.from_bytes(content[:8], "little")
    return json.loads(content[8:end]), memoryview(content)[end:]


def metadata(content: bytes) -> dict[str, str]:
    return dict(_split(content)[0].get("__metadata__") or {})


def file_metadata(path: Path) -> dict[str, str]:
    """Reads only the file's header."""
    with path.open("rb") as file:
        start = file.read(8)
        start += file.read(min(int.from_bytes(start, "little"), _HEADER_MAX))
    try:
        return metadata(start)
    except (ValueError, TypeError, AttributeError, RecursionError):
        raise InputError(f"{path} has a damaged header") from None


def preprocessing(content: bytes) -> Json:
    """Empty if the weights have none. The programs report a file that is not valid."""
    try:
        return dict(json.loads(metadata(content)["preprocessing"]))
    except (ValueError, LookupError, TypeError, AttributeError):
        return {}


def with_metadata(content: bytes, key: str, value: str) -> bytes:
    header, body = _split(content)
    header["__metadata__"] = (header.get("__metadata__") or {}) | {key: value}
    text = json.dumps(header, separators=(",", ":")).encode()
    text += b" " * (-len(text) % 8)
    return len(text).to_bytes(8, "little") + text + body


def tensors(content: bytes) -> "dict[str, NDArray[np.float32]]":
    import numpy as np  # `gradwire run` and `gradwire join` read only headers, and start faster without it

    header, body = _split(content)
    header.pop("__metadata__", None)
    arrays = {}
    for name, entry in header.items():
        if entry["dtype"] not in _DTYPES:
            raise InputError(f"tensor {name} has dtype {entry['dtype']}; expected {', '.join(_DTYPES)}")
        values = np.frombuffer(body[slice(*entry["data_offsets"])], _DTYPES[entry["dtype"]])
        arrays[name] = values.reshape(entry["shape"]).astype(np.float32)
    return arrays
