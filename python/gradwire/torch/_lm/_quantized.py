# SPDX-License-Identifier: MIT
"""Matrices in 4 bits, with the values and kernels of bitsandbytes.

DESIGN: a matrix is one flat tensor of bytes: a float32 scale for each block of values, then their codes. It can
therefore be on the meta device, be measured, mapped and copied like any other, which bitsandbytes' own modules cannot.
"""
import importlib.util
import math
from collections.abc import Container, Iterable, Iterator
from typing import Any

import torch
from torch import Tensor, nn

from ... import _devices
from ...errors import InputError
from ._bitsandbytes import load_bitsandbytes

NF4 = "nf4"
NF4_ALL = "nf4-all"  # with routed experts too. Only `finetune` gives this to Split; it is not public.
_BLOCK = 64  # values that share a scale
_SCALE_BYTES = 4
_QUANTIZED_AT_ONCE = 1 << 20  # values
_FUSED_TOKENS_MAX = 32  # With more, restoring the matrix costs little beside the product.
_FUSED_ALIGNMENT = 16  # bytes, which the kernel loads at once
_TRIAL_ERROR_MAX = 0.2  # NF4 is off by up to 0.15 of a block's largest value.
_STATE = ".quant_state.bitsandbytes__"  # between a weight's name and its code, in a checkpoint of bitsandbytes
_SCALES = (".absmax", ".quant_map", ".nested_absmax", ".nested_quant_map")


def quantized_bytes(values: int) -> int:
    return math.ceil(values / _BLOCK) * (_SCALE_BYTES + _BLOCK // 2)


def fills_blocks(values: int) -> bool:
    return values % _BLOCK == 0


def _scales_and_codes(packed: Tensor) -> tuple[Tensor, Tensor]:
    """Returns views with one row for each block."""
    codes_start = _SCALE_BYTES * (len(packed) // quantized_bytes(_BLOCK))
    return packed[:codes_start].view(torch.float32), packed[codes_start:].view(-1, _BLOCK // 2)


def _pieces(packed: Tensor, shape: tuple[int, ...], piece_values: int) -> Iterator[tuple[slice, Tensor, Tensor]]:
    """Yields ranges of rows that begin with a block, and views of their scales and codes."""
    rows, columns = shape
    scales, codes = _scales_and_codes(packed)
    step = _BLOCK * max(1, piece_values // columns // _BLOCK)
    for first in range(0, rows, step):
        end = min(first + step, rows)
        blocks = slice(first * columns // _BLOCK, math.ceil(end * columns / _BLOCK))
        yield slice(first, end), scales[blocks], codes[blocks].view(-1, 1)


def _state(scales: Tensor, shape: tuple[int, ...], code: str, dtype: torch.dtype) -> Any:
    functional = load_bitsandbytes().functional
    return functional.QuantState(scales, torch.Size(shape), blocksize=_BLOCK, quant_type=code, dtype=dtype)


def quantize(weight: Tensor, device: torch.device) -> Tensor:
    """Converts a matrix of (outputs, inputs), or a stack of matrices, to NF4 on that device."""
    functional = load_bitsandbytes().functional
    weight = weight.flatten(0, -2)
    packed = torch.empty(quantized_bytes(weight.numel()), dtype=torch.uint8, device=device)
    for rows, scales, codes in _pieces(packed, weight.shape, _QUANTIZED_AT_ONCE):
        values = weight[rows].to(device).flatten()
        padded = nn.functional.pad(values, (0, -len(values) % _BLOCK))
        piece_codes, state = functional.quantize_4bit(padded, blocksize=_BLOCK, quant_type=NF4)
        codes.copy_(piece_codes)
        scales.copy_(state.absmax)
    return packed


def dequantized_rows(packed: Tensor, shape: tuple[int, ...], code: str, dtype: torch.dtype,
                     piece_values: int) -> Iterator[Tensor]:
    """Yields the matrix in pieces of whole rows. `code` is "nf4" or "fp4"."""
    functional = load_bitsandbytes().functional
    columns = shape[1]
    for rows, scales, codes in _pieces(packed, shape, piece_values):
        state = _state(scales, (len(scales), _BLOCK), code, dtype)
        count = (rows.stop - rows.start) * columns  # without the padding of the last block
        yield functional.dequantize_4bit(codes, state).view(-1)[:count].view(-1, columns)


def join_quantized(parts: Iterable[Tensor], values: int) -> Tensor:
    """Joins matrices that each fill their blocks, in RAM."""
    packed = torch.empty(quantized_bytes(values), dtype=torch.uint8)
    scales, codes = _scales_and_codes(packed)
    first = 0
    for part_scales, part_codes in map(_scales_and_codes, parts):
        end = first + len(part_scales)
        scales[first:end].copy_(part_scales)
        codes[first:end].copy_(part_codes)
        first = end
    return packed


def restore_nf4(packed: Tensor, first: int, out: Tensor) -> None:
    """Fills `out` with whole blocks, from the value at position `first`. Only those travel to its device."""
    functional = load_bitsandbytes().functional
    blocks = slice(first // _BLOCK, (first + out.numel()) // _BLOCK)
    scales, codes = (part[blocks].to(out.device) for part in _scales_and_codes(packed))
    state = _state(scales, (len(scales), _BLOCK), NF4, out.dtype)
    out.copy_(functional.dequantize_4bit(codes.view(-1, 1), state).view(out.shape))


def suits_fused_product(x: Tensor, shape: tuple[int, ...]) -> bool:
    """bitsandbytes has that kernel only for GPUs, and not in its older versions."""
    codes_start = _SCALE_BYTES * math.prod(shape) // _BLOCK
    is_aligned = fills_blocks(shape[1]) and codes_start % _FUSED_ALIGNMENT == 0
    is_short = math.prod(x.shape[:-1]) <= _FUSED_TOKENS_MAX
    return is_short and is_aligned and not x.is_cpu and hasattr(torch.ops.bitsandbytes, "gemm_4bit")


def fused_product(x: Tensor, packed: Tensor, shape: tuple[int, ...], code: str) -> Tensor:
    """Multiplies (tokens, inputs) by the matrix without restoring it, which moves an eighth of the bytes."""
    scales, codes = _scales_and_codes(packed)
    state = _state(scales, shape, code, x.dtype)
    return load_bitsandbytes().matmul_4bit(x.contiguous(), codes.view(-1, 1), state)


def why_no_4_bits(device: torch.device) -> str:
    """Tries bitsandbytes, which imports even if it has no library for the device. Returns "" if it works."""
    if not importlib.util.find_spec("bitsandbytes"):
        return "it is not installed; run: pip install bitsandbytes"
    matrix = torch.linspace(-1, 1, _BLOCK * _BLOCK).view(_BLOCK, _BLOCK)
    try:
        restored, = dequantized_rows(quantize(matrix, device), matrix.shape, NF4, torch.float32, matrix.numel())
        if (restored.cpu() - matrix).abs().max() <= _TRIAL_ERROR_MAX:
            return ""
        reason = "its results are wrong"
    except Exception as error:
        if _devices.is_out_of_memory(error):  # That is for the plan to report.
            return ""
        reason = " ".join(str(error).split())
    return f"it cannot run on the device {device.type} ({reason:.200}); `python -m bitsandbytes` shows what it lacks"


def require_4_bits(device: torch.device) -> None:
    if reason := why_no_4_bits(device):
        raise InputError(f"a base model in 4 bits needs bitsandbytes, but {reason}")


# ---------- checkpoints that are in 4 bits already ----------

def stored_code(name: str, stored_names: Container[str]) -> str:
    """Returns "nf4" or "fp4" if the files hold this weight in 4 bits, and otherwise ""."""
    return next((code for code in (NF4, "fp4") if name + _STATE + code in stored_names), "")


def state_names(name: str, stored_names: Container[str]) -> list[str]:
    """Returns the further tensors that the files hold for a weight in 4 bits."""
    suffixes = (*_SCALES, _STATE + stored_code(name, stored_names))
    return [name + suffix for suffix in suffixes if name + suffix in stored_names]


def repack(name: str, tensors: dict[str, Tensor], shape: tuple[int, ...]) -> Tensor:
    """Joins the tensors of a stored weight. Its values stay exactly as they are."""
    functional = load_bitsandbytes().functional
    count = math.prod(shape)
    codes = tensors[name].flatten().view(torch.uint8)
    try:
        stored = {key: tensors[key] for key in state_names(name, tensors)}
        state = functional.QuantState.from_dict(stored, torch.device("cpu"))
        # The kernels of bitsandbytes trust these sizes.
        is_valid = (tuple(state.shape) == shape and len(codes) == math.ceil(count / 2) and state.blocksize % _BLOCK == 0
                    and state.absmax.shape == (math.ceil(count / state.blocksize),))
        if is_valid and state.nested:
            inner = state.state2
            is_valid = (inner.absmax.shape == (math.ceil(len(state.absmax) / inner.blocksize),)
                        and inner.code.shape == (256,) and inner.code.dtype == inner.absmax.dtype == torch.float32)
        if not is_valid:
            raise ValueError("its sizes do not match")
        scales = state.absmax
        if state.nested:
            scales = functional.dequantize_blockwise(scales, state.state2) + state.offset
        blocks = math.ceil(count / _BLOCK)
        scales = scales.float()[torch.arange(blocks) // (state.blocksize // _BLOCK)]
    except (ValueError, LookupError, TypeError, AttributeError, ArithmeticError, AssertionError, RuntimeError) as error:
        raise InputError(f"cannot read the 4-bit weight {name} of the model ({error}); expected the shape "
                         f"{list(shape)}, in blocks of a multiple of {_BLOCK}") from None
    padded = nn.functional.pad(codes, (0, blocks * _BLOCK // 2 - len(codes)))
    return torch.cat([scales.view(torch.uint8), padded])
