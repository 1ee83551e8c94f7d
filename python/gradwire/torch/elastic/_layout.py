# SPDX-License-Identifier: MIT
"""Where tensors lie in the library's flat float32 vectors."""
import contextlib
import ctypes
import functools
import itertools
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import torch
from torch import Tensor

_BLOCK = 128  # floats that share a scale in the int8 codec
_CACHED_VECTORS = 32


def as_real(tensors: Sequence[Tensor]) -> list[Tensor]:
    return [torch.view_as_real(tensor) if tensor.is_complex() else tensor for tensor in tensors]


class Packing:
    """Tensors in a row. Each starts a new block, so that large values never set the scale of another's small ones."""

    def __init__(self, shapes: Sequence[Sequence[int]]) -> None:
        self.shapes = [torch.Size(shape) for shape in shapes]
        padded = (-(-shape.numel() // _BLOCK) * _BLOCK for shape in self.shapes)
        *self.starts, self.count = itertools.accumulate(padded, initial=0)

    def views(self, flat: Tensor) -> list[Tensor]:
        return [flat[start:start + shape.numel()].view(shape)
                for start, shape in zip(self.starts, self.shapes, strict=True)]


class Vector(NamedTuple):
    """Views of one vector, which holds either a gradient or weights."""

    flat: Tensor
    parameters: list[Tensor]
    buffers: list[Tensor]  # flat, one for each group of buffers
    all_parameters: Tensor  # flat, as is the next
    all_buffers: Tensor
    extras: list[Tensor]  # flat: what a gradient brings with it


class Layout:
    def __init__(self, parameters: Sequence[Tensor], buffer_counts: Sequence[int], extra_counts: Sequence[int]) -> None:
        shapes = [tensor.shape for tensor in as_real(parameters)]
        self._packing = Packing([*shapes, *([count] for count in (*buffer_counts, *extra_counts))])
        self._first_buffer, self._first_extra = len(parameters), len(parameters) + len(buffer_counts)
        self._device = parameters[0].device
        self.count = self._packing.count
        # The library uses a few addresses again and again. A view is touched only while its address is lent.
        self.at = functools.lru_cache(_CACHED_VECTORS)(self._at)

    def _split(self, flat: Tensor) -> Vector:
        views, buffer, extra = self._packing.views(flat), self._first_buffer, self._first_extra
        starts = self._packing.starts
        return Vector(flat, views[:buffer], views[buffer:extra], flat[:starts[buffer]],
                      flat[starts[buffer]:starts[extra]], views[extra:])

    def _at(self, address: int) -> Vector:
        return self._split(torch.frombuffer((ctypes.c_float * self.count).from_address(address), dtype=torch.float32))

    @functools.cached_property
    def _staging(self) -> Vector:
        """On a device, so that a vector crosses the bus in one copy."""
        return self._split(torch.zeros(self.count, dtype=torch.float32, device=self._device))

    def read(self, address: int) -> Vector:
        """The result must not be changed: the library may still send it to other members."""
        if self._device.type == "cpu":
            return self.at(address)
        self._staging.flat.copy_(self.at(address).flat)
        return self._staging

    @contextlib.contextmanager
    def write(self, address: int) -> Iterator[Vector]:
        if self._device.type == "cpu":
            yield self.at(address)
        else:
            yield self._staging
            self.at(address).flat.copy_(self._staging.flat)
