# SPDX-License-Identifier: MIT
"""Checkpoints in FP8 and MXFP4, which hold a weight as small floats and their scales.

DESIGN: such a weight appears as an ordinary stored tensor, which transformers converts whenever it is read. Frozen
experts stay in MXFP4 all the same, because 16 bits would not fit a card, and NF4 would round them a second time.
"""

import functools
import math
from collections.abc import Callable, Container, Iterator
from pathlib import Path
from typing import Any

import torch
from torch import Tensor, nn

from ...errors import InputError
from .._common._pieces import tensor_pieces
from .._common._safetensors import COMMON_DTYPES, DTYPES, Spec, Stored, assemble, read_header
from .._internals import dequantize_fp8, dequantize_mxfp4, mxfp4_values

FP8, MXFP4 = "fp8", "mxfp4"
_FLOAT8, _FLOATS = ("F8_E4M3", "F8_E5M2"), ("BF16", "F16", "F32")
_FP8_SCALES = ("_scale_inv", "_scale")  # after a weight's name. Despite the first, both multiply its values.
_FP8_ACTIVATION_SCALES = ("activation_scale", "input_scale", ".output_scale", ".k_scale", ".v_scale", ".kv_scale")
_MX_CODES, _MX_SCALES = "_blocks", "_scales"
_MX_BLOCK = 32  # values that share a scale
_MX_UNIT_SCALE = 127  # A scale is a power of two, and this is the bias of its exponent.


class _Converted(Stored):
    """Has the spec of the converted weight, and the path of the file with its values."""

    convert: Callable[[], Tensor]

    def pieces(self) -> Iterator[Tensor]:
        yield from tensor_pieces(self.convert(), DTYPES[self.spec.dtype])


def _are_powers_of_two(sides: Any) -> bool:
    return isinstance(sides, list) and all(isinstance(side, int) and side.bit_count() == 1 for side in sides)


def _is_fp8_group(group: Any) -> bool:
    weights = group.get("weights") if isinstance(group, dict) else None
    if not isinstance(weights, dict) or weights.get("group_size") or not weights.get("symmetric", True):
        return False
    is_float8 = weights.get("type") == "float" and weights.get("num_bits") == 8
    return is_float8 and _are_powers_of_two(weights.get("block_structure") or [])


def is_fp8(quantization: dict[str, Any]) -> bool:
    """Returns whether a `quantization_config` describes weights that are simply float8 times their scales."""
    method, groups = quantization.get("quant_method"), quantization.get("config_groups")
    if method == "modelopt":
        return quantization.get("quant_algo") == "FP8"
    if method == "compressed-tensors" and groups and isinstance(groups, dict):
        is_rearranged = quantization.get("transform_config") or quantization.get("sparsity_config")
        return not is_rearranged and all(map(_is_fp8_group, groups.values()))
    return method == FP8 and _are_powers_of_two(quantization.get("weight_block_size") or [])


def read_model_header(path: Path) -> dict[str, Stored]:
    """Also accepts tensors in float8, which only `with_scales_applied` makes usable."""
    return read_header(path, COMMON_DTYPES | {name: DTYPES[name] for name in _FLOAT8})


def _read(stored: Stored) -> Tensor:
    return assemble(stored.pieces(), stored.spec)


def _block_side(size: int, count: int) -> int:
    """Returns 0 if none fits. Sides are powers of two, so eight scales for 960 rows stand for 128, and not for 120."""
    side = size if count == 1 else 1 << (math.ceil(size / count) - 1).bit_length()
    return side if math.ceil(size / side) == count else 0


def _restore_fp8(values: Tensor, scales: Tensor) -> Tensor:
    """transformers takes only whole blocks, so shorter last ones are padded meanwhile."""
    rows, columns = values.shape[-2:]
    more_rows = -rows % _block_side(rows, scales.shape[-2])
    more_columns = -columns % _block_side(columns, scales.shape[-1])
    padded = nn.functional.pad(values.view(torch.uint8), (0, more_columns, 0, more_rows)).view(values.dtype)
    return dequantize_fp8(padded, scales)[..., :rows, :columns]


def _fp8_weight(name: str, values: Stored, scales: Stored | None, dtype: str) -> Stored:
    if scales is None:
        expected = " or ".join(name + suffix for suffix in _FP8_SCALES)
        raise InputError(f"{values.path} holds {name} in float8, but the model lacks its scales, {expected}")
    shape = values.spec.shape
    grid = scales.spec.shape + [1] * (len(shape) - len(scales.spec.shape))
    is_matrix = len(shape) == len(grid) >= 2 and shape[:-2] == grid[:-2] and 0 not in shape + grid
    if not (is_matrix and all(map(_block_side, shape, grid))) or scales.spec.dtype not in _FLOATS:
        raise InputError(
            f"{scales.path}: the scales of {name} are {scales.spec.dtype} of the shape {scales.spec.shape}; expected "
            f"floats that divide {shape} into blocks whose sides are powers of two. Use the 16-bit model"
        )
    weight = _Converted(Spec(dtype, shape), values.path)
    weight.convert = lambda: _restore_fp8(_read(values), _read(scales).float().view(grid))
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
    unneeded = _FP8_ACTIVATION_SCALES if any(stored.spec.dtype in _FLOAT8 for stored in tensors.values()) else ()
    result = {name: stored for name, stored in tensors.items() if not name.endswith(unneeded)}
    for name, stored in tensors.items():
        stem = name.removesuffix(_MX_CODES)
        if stored.spec.dtype in _FLOAT8:
            scales = next((name + suffix for suffix in _FP8_SCALES if name + suffix in tensors), "")
            result[name] = _fp8_weight(name, stored, tensors.get(scales), dtype)
            result.pop(scales, None)
        elif stem != name and mxfp4_names(stem, tensors):
            result[stem] = _mxfp4_weight(stem, stored, tensors[stem + _MX_SCALES], dtype)
    return result


# ---------- experts that stay in MXFP4 ----------


def mxfp4_bytes(values: int) -> int:
    return values // 2 + values // _MX_BLOCK


def pack_mxfp4(codes: Tensor, scales: Tensor) -> Tensor:
    """Returns flat bytes, in which each block's scale follows its codes."""
    return torch.cat([codes, scales[..., None]], -1).flatten()


@functools.cache
def _mxfp4_pairs(device: torch.device, dtype: torch.dtype) -> Tensor:
    """Returns the two values of each byte. The table stays on its device, since an upload waits for all kernels."""
    return torch.tensor([(low, high) for high in mxfp4_values() for low in mxfp4_values()]).to(device, dtype)


def restore_mxfp4(packed: Tensor, first: int, out: Tensor) -> None:
    """Fills `out` with the values from position `first`, in the order (experts, outputs, inputs).

    It gives the values of transformers' conversion, but looks up two at a time and does not transpose them.
    """
    section = packed[mxfp4_bytes(first) : mxfp4_bytes(first + out.numel())]
    blocks = section.to(out.device).view(-1, mxfp4_bytes(_MX_BLOCK))
    is_real = type(out) is Tensor  # An estimate of memory uses fake tensors, which must not be kept.
    pairs = (_mxfp4_pairs if is_real else _mxfp4_pairs.__wrapped__)(out.device, out.dtype)
    values = nn.functional.embedding(blocks[:, :-1].int(), pairs).flatten(1)
    scales = (blocks[:, -1:].float() - _MX_UNIT_SCALE).exp2().to(out.dtype)
    torch.mul(values, scales, out=out.view(-1, _MX_BLOCK))
