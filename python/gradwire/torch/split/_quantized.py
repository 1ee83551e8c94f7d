# SPDX-License-Identifier: MIT
"""Frozen linear layers in 4 bits, with the values of bitsandbytes' NF4.

DESIGN: a weight is one flat tensor of bytes: a float32 scale for each block of values, then their codes. It can
therefore be on the meta device, be measured, moved and freed like any other, which bitsandbytes' own modules cannot.
"""
import functools
import math
from collections.abc import Iterator
from typing import Any

import torch
from torch import Tensor, nn

NF4 = "nf4"
_BLOCK, _SCALE_BYTES = 64, 4  # values that share a scale
_PIECE_VALUES = 1 << 20  # of a weight that are converted at a time


def quantized_bytes(values: int) -> int:
    return math.ceil(values / _BLOCK) * (_SCALE_BYTES + _BLOCK // 2)


def _pieces(packed: Tensor, rows: int, columns: int) -> Iterator[tuple[slice, Tensor, Tensor]]:
    """Rows that begin with a block, and views of their scales and codes."""
    start = _SCALE_BYTES * math.ceil(rows * columns / _BLOCK)
    scales, codes = packed[:start].view(torch.float32), packed[start:].view(-1, _BLOCK // 2)
    step = _BLOCK * max(1, _PIECE_VALUES // columns // _BLOCK)
    for first in range(0, rows, step):
        end = min(first + step, rows)
        blocks = slice(first * columns // _BLOCK, math.ceil(end * columns / _BLOCK))
        yield slice(first, end), scales[blocks], codes[blocks].view(-1, 1)


def quantize(weight: Tensor, device: torch.device) -> Tensor:
    """`weight` is (outputs, inputs)."""
    from bitsandbytes.functional import quantize_4bit

    packed = torch.empty(quantized_bytes(weight.numel()), dtype=torch.uint8, device=device)
    for rows, scales, codes in _pieces(packed, *weight.shape):
        values = weight[rows].to(device).flatten()
        own, state = quantize_4bit(nn.functional.pad(values, (0, -len(values) % _BLOCK)), blocksize=_BLOCK,
                                   quant_type=NF4)
        codes.copy_(own)
        scales.copy_(state.absmax)
    return packed


def _restored(packed: Tensor, shape: tuple[int, int], dtype: torch.dtype) -> Iterator[tuple[slice, Tensor]]:
    from bitsandbytes.functional import QuantState, dequantize_4bit

    for rows, scales, codes in _pieces(packed, *shape):
        state = QuantState(scales, torch.Size([len(scales), _BLOCK]), blocksize=_BLOCK, quant_type=NF4, dtype=dtype)
        yield rows, dequantize_4bit(codes, state).view(-1)[:(rows.stop - rows.start) * shape[1]].view(-1, shape[1])


class _Product(torch.autograd.Function):
    """x @ weight.T in the type of x, without keeping the restored weight for the backward pass."""

    @staticmethod
    def forward(context: Any, x: Tensor, packed: Tensor, shape: tuple[int, int]) -> Tensor:
        context.packed, context.shape = packed, shape
        return torch.cat([x @ block.T for _, block in _restored(packed, shape, x.dtype)], -1)

    @staticmethod
    def backward(context: Any, *gradients: Tensor) -> tuple[Tensor, None, None]:
        gradient = gradients[0].reshape(-1, context.shape[0])
        total = gradient.new_zeros(len(gradient), context.shape[1], dtype=torch.float32)
        for rows, block in _restored(context.packed, context.shape, gradient.dtype):
            total += gradient[:, rows] @ block
        return total.view(*gradients[0].shape[:-1], -1), None, None


def _linear(module: Any, x: Tensor) -> Tensor:
    if torch.is_autocast_enabled(x.device.type):
        x = x.to(torch.get_autocast_dtype(x.device.type))
    product = _Product.apply(x, module.weight, module.restored_shape)
    return product if module.bias is None else product + module.bias.to(product.dtype)


@functools.cache
def _restoring(kind: type) -> type:
    return type(kind.__name__, (kind,), {"forward": _linear, "__module__": kind.__module__})


def restore_on_use(module: Any, shape: tuple[int, ...]) -> None:
    """`shape` is (outputs, inputs)."""
    module.__class__, module.restored_shape = _restoring(module.__class__), shape
