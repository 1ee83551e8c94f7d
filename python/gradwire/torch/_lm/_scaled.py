# SPDX-License-Identifier: MIT
"""Checkpoints in FP8 and MXFP4, which hold a weight as small floats and their scales.

DESIGN: such a weight appears as an ordinary stored tensor, which transformers converts whenever it is read. Frozen
experts stay in MXFP4 all the same, because 16 bits would not fit a card, and NF4 would round them a second time.
"""

from collections.abc import Callable, Container, Iterator
from pathlib import Path

import torch
from torch import Tensor, nn

from ...errors import InputError
from .._common._pieces import tensor_pieces
from .._common._safetensors import COMMON_DTYPES, DTYPES, Spec, Stored, assemble, read_header
from .._internals import dequantize_fp8, dequantize_mxfp4, mxfp4_values

FP8, MXFP4 = "fp8", "mxfp4"
_FLOAT8, _FLOATS = ("F8_E4M3", "F8_E5M2"), ("BF16", "F16", "F32")
_FP8_SCALES, _FP8_INPUT_SCALE = "_scale_inv", "activation_scale"
_MX_CODES, _MX_SCALES = "_blocks", "_scales"
_MX_BLOCK = 32  # values that share a scale
_MX_UNIT_SCALE = 127  # A scale is a power of two, and this is the bias of its exponent.


class _Converted(Stored):
    """Has the spec of the converted weight, and the path of the file with its values."""

    convert: Callable[[], Tensor]

    def pieces(self) -> Iterator[Tensor]:
        yield from tensor_pieces(self.convert(), DTYPES[self.spec.dtype])


def read_model_header(path: Path) -> dict[str, Stored]:
    """Also accepts tensors in float8, which only `with_scales_applied` makes usable."""
    return read_header(path, COMMON_DTYPES | {name: DTYPES[name] for name in _FLOAT8})


def _read(stored: Stored) -> Tensor:
    return assemble(stored.pieces(), stored.spec)


def _has_equal_blocks(size: int, count: int) -> bool:
    """Blocks are powers of two. Eight scales for 960 rows stand for blocks of 128 and a shorter one, not of 120."""
    return count == 1 or (size % count == 0 and (size // count).bit_count() == 1)


def _fp8_weight(name: str, values: Stored, scales: Stored | None, dtype: str) -> Stored:
    if scales is None:
        raise InputError(f"{values.path} holds {name} in float8, but the model lacks its scales, {name}{_FP8_SCALES}")
    shape = values.spec.shape
    grid = scales.spec.shape + [1] * (len(shape) - len(scales.spec.shape))
    is_matrix = len(shape) == len(grid) >= 2 and shape[:-2] == grid[:-2] and 0 not in shape + grid
    if not (is_matrix and all(map(_has_equal_blocks, shape, grid))) or scales.spec.dtype not in _FLOATS:
        raise InputError(
            f"{scales.path}: the scales of {name} are {scales.spec.dtype} of the shape {scales.spec.shape}; expected "
            f"floats that divide {shape} into equal blocks, whose sides are powers of two. Use the 16-bit model"
        )
    weight = _Converted(Spec(dtype, shape), values.path)
    weight.convert = lambda: dequantize_fp8(_read(values), _read(scales).float().view(grid))
    return weight


def _mxfp4_weight(name: str, codes: Stored, scales: Stored, dtype: str) -> Stored:
    grid = scales.spec.shape
    if len(grid) != 3 or 0 in grid or scales.spec.dtype != "U8" or codes.spec != Spec("U8", [*grid, _MX_BLOCK // 2]):
        raise InputError(
            f"{codes.path}: {name} has blocks of the shape {codes.spec.shape} and scales of {grid}; expected MXFP4, "
            f"with {_MX_BLOCK // 2} bytes for each byte of the scales"
        )
    experts, outputs, blocks = grid
    shape = [experts, blocks * _MX_BLOCK, outputs]

    def convert() -> Tensor:
        stack = torch.empty(shape, dtype=DTYPES[dtype])
        for expert, own_codes, own_scales in zip(stack, _read(codes), _read(scales), strict=True):
            expert.copy_(dequantize_mxfp4(own_codes, own_scales))
        return stack

    weight = _Converted(Spec(dtype, shape), codes.path)
    weight.convert = convert
    return weight


def mxfp4_names(name: str, stored_names: Container[str]) -> list[str]:
    """Returns the names of a weight's codes and scales, or none if it is not in MXFP4."""
    names = [name + _MX_CODES, name + _MX_SCALES]
    return names if all(part in stored_names for part in names) else []


def with_scales_applied(tensors: dict[str, Stored]) -> dict[str, Stored]:
    """Takes the tensors of all shards. Those of `mxfp4_names` remain beside their weight."""
    plain = [stored.spec for stored in tensors.values() if stored.spec.dtype in _FLOATS]
    dtype = max(plain, key=lambda spec: spec.nbytes).dtype if plain else "BF16"  # that of the embedding
    result = dict(tensors)
    for name, stored in tensors.items():
        stem = name.removesuffix(_MX_CODES)
        if stored.spec.dtype in _FLOAT8:
            result[name] = _fp8_weight(name, stored, tensors.get(name + _FP8_SCALES), dtype)
            result.pop(name + _FP8_SCALES, None)
            result.pop(name.removesuffix("weight") + _FP8_INPUT_SCALE, None)
            result.pop(f"{name}_{_FP8_INPUT_SCALE}", None)
        elif stem != name and mxfp4_names(stem, tensors):
            result[stem] = _mxfp4_weight(stem, stored, tensors[stem + _MX_SCALES], dtype)
    return result


# ---------- experts that stay in MXFP4 ----------


def mxfp4_bytes(values: int) -> int:
    return values // 2 + values // _MX_BLOCK


def pack_mxfp4(codes: Tensor, scales: Tensor) -> Tensor:
    """Returns flat bytes, in which each block's scale follows its codes."""
    return torch.cat([codes, scales[..., None]], -1).flatten()


def restore_mxfp4(packed: Tensor, first: int, out: Tensor) -> None:
    """Fills `out` with the values from position `first`, in the order (experts, outputs, inputs).

    It gives the values of transformers' conversion, but looks up two at a time and does not transpose them.
    """
    section = packed[mxfp4_bytes(first) : mxfp4_bytes(first + out.numel())]
    blocks = section.to(out.device).view(-1, mxfp4_bytes(_MX_BLOCK))
    pairs = torch.tensor([(low, high) for high in mxfp4_values() for low in mxfp4_values()]).to(out.device, out.dtype)
    values = nn.functional.embedding(blocks[:, :-1].int(), pairs).flatten(1)
    scales = (blocks[:, -1:].float() - _MX_UNIT_SCALE).exp2().to(out.dtype)
    torch.mul(values, scales, out=out.view(-1, _MX_BLOCK))
