# SPDX-License-Identifier: MIT
"""Moves a tensor's values in pieces of bounded size, whatever its device and strides.

A piece is a tensor of bytes on the CPU. The pieces of a tensor hold its values in row-major order, and all but the last
have PIECE_BYTES.
"""
import ctypes
import dataclasses
import math
from collections.abc import Callable, Hashable, Iterable, Iterator
from typing import Any

import torch
from torch import Tensor, nn

PIECE_BYTES = 1 << 22


def is_dense(value: Any) -> bool:
    """Whether it is an ordinary tensor, whose values lie in its own memory."""
    is_strided = type(value) in (Tensor, nn.Parameter) and value.layout == torch.strided
    return is_strided and not (value.is_quantized or value.is_meta or value.is_nested)


def order_of(tensor: Tensor) -> tuple[int, ...]:
    """Its dimensions from the outermost in memory to the innermost."""
    dimensions = range(tensor.dim())
    return tuple(dimensions if tensor.is_contiguous() else sorted(dimensions, key=lambda each: -tensor.stride()[each]))


def identity_of(value: Any) -> Hashable:
    """Equal for tied tensors, as long as they exist."""
    if not is_dense(value) or not value.numel():
        return id(value)
    return value.device, value.data_ptr(), value.dtype, value.shape, value.stride(), value.is_conj(), value.is_neg()


def piece_sizes(nbytes: int) -> Iterator[int]:
    return (min(PIECE_BYTES, nbytes - start) for start in range(0, nbytes, PIECE_BYTES))


def memory_of(piece: Tensor) -> memoryview:
    """Valid as long as the piece. `numpy` would forbid resizing the tensor that the piece is a view of."""
    assert piece.is_cpu
    assert piece.is_contiguous()
    return memoryview((ctypes.c_char * piece.nbytes).from_address(piece.data_ptr())).cast("B")


def _views(tensor: Tensor, start: int, end: int) -> Iterator[Tensor]:
    """Together they hold the values from `start` up to `end`, in order."""
    if tensor.is_contiguous():
        yield tensor.as_strided([tensor.numel()], [1])[start:end]
        return
    row = tensor.numel() // len(tensor)
    first, last = -(-start // row), end // row  # the whole rows
    if first > last:
        yield from _views(tensor[last], start - last * row, end - last * row)
        return
    if start < first * row:
        yield from _views(tensor[first - 1], start - (first - 1) * row, row)
    if first < last:
        yield tensor[first:last]
    if end > last * row:
        yield from _views(tensor[last], 0, end - last * row)


def _pairs(tensor: Tensor, start: int, values: Tensor) -> Iterator[tuple[Tensor, Tensor]]:
    """Views of the tensor from `start` on, each with the matching part of the flat `values`."""
    if tensor.dtype == values.dtype and values.itemsize == 1:  # types such as uint4 have no kernel for copying
        tensor, values = tensor.view(torch.uint8), values.view(torch.uint8)
    done = 0
    for view in _views(tensor, start, start + len(values)):
        yield view, values[done:done + view.numel()].view(view.shape)
        done += view.numel()


def tensor_pieces(tensor: Tensor, dtype: torch.dtype | None = None) -> Iterator[Tensor]:
    """Converted to `dtype`. They may be views of the tensor."""
    tensor, dtype = tensor.detach(), dtype or tensor.dtype
    is_ready = (tensor.is_cpu and tensor.is_contiguous() and tensor.dtype == dtype
                and not (tensor.is_conj() or tensor.is_neg()))
    count = PIECE_BYTES // dtype.itemsize
    for start in range(0, tensor.numel(), count):
        end = min(start + count, tensor.numel())
        if is_ready:
            values = next(_views(tensor, start, end))
        else:
            values = torch.empty(end - start, dtype=dtype, device="cpu")
            for view, part in _pairs(tensor, start, values):
                part.copy_(view)
        yield values.view(torch.uint8)


def fill(tensor: Tensor, pieces: Iterable[Tensor], dtype: torch.dtype) -> Tensor:
    """The pieces hold values of `dtype`. They are converted one by one, so the tensor never exists in that type."""
    start = 0
    for piece in pieces:
        values = piece.view(dtype).to(tensor.dtype)
        for view, part in _pairs(tensor.detach(), start, values):
            view.copy_(part)
        start += len(values)
    assert start == tensor.numel()
    return tensor


@dataclasses.dataclass(frozen=True, eq=False)
class Deferred:
    """A dense tensor whose values are read or converted only when they are needed, as often as they are."""

    dtype: torch.dtype
    shape: torch.Size
    order: tuple[int, ...]  # as from `order_of`. Fused optimizers need their state in the order of the parameter
    pieces: Callable[[], Iterator[Tensor]]

    @classmethod
    def of(cls, values: "Tensor | Deferred", like: Tensor | None = None) -> "Deferred":
        """`like` gives the type and order."""
        if isinstance(values, Deferred):
            return values
        like = values if like is None else like
        return cls(like.dtype, values.shape, order_of(like), lambda: tensor_pieces(values, like.dtype))

    @property
    def nbytes(self) -> int:
        return math.prod(self.shape) * self.dtype.itemsize

    def fits(self, tensor: Any) -> bool:
        """Whether `copy_to` can take it."""
        is_alike = is_dense(tensor) and (tensor.dtype, tensor.shape) == (self.dtype, self.shape)
        return is_alike and tensor.permute(order_of(tensor)).is_contiguous()  # no two values share their memory

    def copy_to(self, tensor: Tensor) -> Tensor:
        return fill(tensor, self.pieces(), self.dtype)

    def strides(self) -> list[int]:
        strides, step = [0] * len(self.shape), 1
        for dimension in reversed(self.order):
            strides[dimension], step = step, step * max(self.shape[dimension], 1)
        return strides

    def load(self, device: torch.device | str = "cpu") -> Tensor:
        return self.copy_to(torch.empty_strided(self.shape, self.strides(), dtype=self.dtype, device=device))

    def equals(self, tensor: Tensor) -> bool:
        """Bit for bit. The tensor has the same type and shape."""
        return all(map(torch.equal, self.pieces(), tensor_pieces(tensor)))
