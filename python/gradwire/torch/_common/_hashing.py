# SPDX-License-Identifier: MIT
"""A checksum of tensors and plain values. It detects mistakes, not attacks."""
import zlib
from collections.abc import Mapping
from typing import Any

import numpy as np
import torch

from ._pieces import is_dense, memory_of, tensor_pieces


def checksum(value: Any, crc: int = 0) -> int:
    """Does not depend on devices or strides. Of an unknown type only the name counts."""
    if isinstance(value, torch.Tensor):
        crc = checksum(f"{value.dtype}{tuple(value.shape)}", crc)
        if value.is_meta or value.numel() == 0:
            return crc
        if not is_dense(value):
            value = (value.dequantize() if value.is_quantized else value.detach()).cpu().to_dense().contiguous()
            return zlib.crc32(value.as_strided([value.numel()], [1]).view(torch.uint8).numpy().data, crc)
        for piece in tensor_pieces(value):
            crc = zlib.crc32(memory_of(piece), crc)
        return crc
    if isinstance(value, Mapping):
        value = list(value.items())
    elif isinstance(value, np.ndarray) and value.dtype.hasobject:
        value = value.tolist()
    if isinstance(value, list | tuple):
        for item in value:
            crc = checksum(item, crc)
        return crc
    if hasattr(value, "tobytes"):  # arrays and images
        return zlib.crc32(value.tobytes(), crc)
    is_plain = isinstance(value, str | bytes | int | float | None)
    return zlib.crc32(ascii(value if is_plain else type(value).__name__).encode(), crc)
