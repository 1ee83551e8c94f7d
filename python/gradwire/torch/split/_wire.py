# SPDX-License-Identifier: MIT
"""What travels between two stages.

DESIGN: a rank posts its receives before it knows what will arrive, so their size must be known. A stage packs its
output into a message of fixed length, which is declared as float32 so that autograd carries it, although nothing
computes with it. The message holds the real shape, so a micro-batch may be smaller; the encoded values; and the
state of the CPU's random number generator, so dropout draws what it would in one process.
"""
import ctypes
import math
from typing import Any, NamedTuple

import torch
from torch import Tensor

from ..._binding import api, check
from ...errors import InputError, MismatchError
from .._common._safetensors import COMMON_DTYPES
from .._downloads import in_ram
from .._staging import Uploads, has_streams

DIMENSIONS_MAX = 8
_TYPES = [None, *COMMON_DTYPES.values()]  # a message of zeros stands for a missing gradient, or follows a failure
_SHAPE_END = 8 * (2 + DIMENSIONS_MAX)  # the type, the number of dimensions and their sizes, as int64
_VALUES_START = _SHAPE_END + -(-len(torch.get_rng_state()) // 8) * 8


def can_send(value: Any) -> bool:
    return isinstance(value, Tensor) and value.dtype in _TYPES and value.dim() <= DIMENSIONS_MAX


def is_blank(message: Tensor) -> bool:
    return not message.detach().view(torch.int32)[0]


def encoded_len(codec: str, count: int, dtype: torch.dtype = torch.float32) -> int:
    """Only float32 is compressed."""
    if dtype != torch.float32:
        return count * dtype.itemsize
    length = ctypes.c_size_t()
    check(api().gradwire_encoded_len(codec.encode(), count, length))
    return length.value


class Wire(NamedTuple):
    codec: str
    largest: Tensor  # on the meta device

    @property
    def nbytes(self) -> int:
        return _VALUES_START + -(-encoded_len(self.codec, self.largest.numel(), self.largest.dtype) // 4) * 4

    def empty(self) -> Tensor:
        return torch.empty(self.nbytes // 4, dtype=torch.float32)

    def pack(self, tensor: Tensor) -> Tensor:
        values = in_ram(tensor)
        length = encoded_len(self.codec, values.numel(), values.dtype)
        if not can_send(values) or _VALUES_START + length > self.nbytes:
            raise InputError(f"a micro-batch has activations of the shape {list(values.shape)}; none may be larger "
                             f"than those of the first, {list(self.largest.shape)}")
        message = torch.zeros(self.nbytes // 4, dtype=torch.float32)
        raw, state = message.view(torch.uint8), torch.get_rng_state()
        shape = torch.tensor([_TYPES.index(values.dtype), values.dim(), *values.shape]).view(torch.uint8)
        raw[:len(shape)], raw[_SHAPE_END:_SHAPE_END + len(state)] = shape, state
        if values.dtype == torch.float32:
            check(api().gradwire_encode(self.codec.encode(), values.data_ptr(), values.numel(),
                                        raw.data_ptr() + _VALUES_START))
        else:
            raw[_VALUES_START:_VALUES_START + length] = values.view(-1).view(torch.uint8)
        return message

    def unpack(self, message: Tensor, device: torch.device) -> Tensor | None:
        raw = message.detach().view(torch.uint8)
        kind, dimensions, *shape = raw[:_SHAPE_END].view(torch.int64).tolist()
        shape, room = shape[:dimensions], len(raw) - _VALUES_START
        is_sane = 0 <= kind < len(_TYPES) and all(0 <= size <= room for size in shape) and math.prod(shape) <= room
        dtype = _TYPES[kind] if is_sane else None
        length = encoded_len(self.codec, math.prod(shape), dtype) if dtype else 0
        if not is_sane or length > room:
            raise MismatchError("a neighbouring rank sent a malformed activation; all ranks need the same release")
        if dtype is None:
            return None
        values = torch.empty(shape, dtype=dtype)
        if dtype == torch.float32:
            check(api().gradwire_decode(self.codec.encode(), raw.data_ptr() + _VALUES_START, length, values.data_ptr(),
                                        values.numel()))
        else:
            values.view(-1).view(torch.uint8).copy_(raw[_VALUES_START:_VALUES_START + length])
        return Uploads().copy(values.view(-1), device).view(shape) if has_streams(device) else values.to(device)


class Send(torch.autograd.Function):
    @staticmethod
    def forward(context: Any, tensor: Tensor, wire: Wire) -> Tensor:
        context.wire, context.device = wire, tensor.device
        return wire.pack(tensor)

    @staticmethod
    def backward(context: Any, *messages: Tensor) -> tuple[Tensor | None, None]:
        return context.wire.unpack(messages[0], context.device), None


class Receive(torch.autograd.Function):
    @staticmethod
    def forward(context: Any, message: Tensor, wire: Wire, device: torch.device) -> Tensor | None:
        context.wire = wire
        torch.set_rng_state(message.detach().view(torch.uint8)[_SHAPE_END:][:len(torch.get_rng_state())].clone())
        return wire.unpack(message, device)

    @staticmethod
    def backward(context: Any, *gradients: Tensor) -> tuple[Tensor, None, None]:
        return context.wire.pack(gradients[0]), None, None
