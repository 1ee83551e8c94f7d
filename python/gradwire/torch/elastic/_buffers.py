# SPDX-License-Identifier: MIT
"""A model's persistent buffers, such as batch norm's statistics, on their way to and from a vector."""
from collections import defaultdict
from typing import NamedTuple

import torch
from torch import Tensor, nn

from ...errors import InputError
from .._internals import copy_all, is_persistent
from ._layout import Packing, as_real

_LARGEST = torch.finfo(torch.float32).max
_ONE_BITS, _LARGEST_BITS, _OCTAVE = 0x3F800000, 0x7F7FFFFF, 2.0**23  # of a float32


class _Slot(NamedTuple):
    """A module may replace its buffer by a new tensor, so that is looked up each time."""

    module: nn.Module
    attribute: str
    name: str


class BufferGroup:
    """Buffers of one kind, handled as one flat tensor."""

    def __init__(self, slots: list[_Slot], is_variance: bool) -> None:
        self._slots, self._is_variance = slots, is_variance
        tensors = as_real(self.tensors())
        self._packing = Packing([tensor.shape for tensor in tensors])
        self.count = self._packing.count
        self._now, self._before = (tensors[0].new_zeros(self.count) for _ in range(2))
        self.device = self._now.device
        self._now_views, self._before_views = self._packing.views(self._now), self._packing.views(self._before)
        self._is_integer = not self._now.is_floating_point()
        self._wide = torch.int64 if self._is_integer else torch.promote_types(self._now.dtype, torch.float32)
        self.note_origin()

    def tensors(self) -> list[Tensor]:
        return [getattr(slot.module, slot.attribute) for slot in self._slots]

    def counters(self) -> dict[str, int]:
        """Returns the single integers by name, except batch norm's, which does not affect training."""
        if not self._is_integer or self._now.dtype == torch.bool:
            return {}
        return {slot.name: int(tensor) for slot, tensor in zip(self._slots, self.tensors(), strict=True)
                if tensor.numel() == 1 and slot.attribute != "num_batches_tracked"}

    def _checked(self) -> list[Tensor]:
        tensors = as_real(self.tensors())
        for slot, tensor, shape in zip(self._slots, tensors, self._packing.shapes, strict=True):
            if tensor.shape != shape:
                raise InputError(f"buffer {slot.name} changed its shape from {list(shape)} to {list(tensor.shape)}; "
                                 "register a cache with persistent=False")
        return tensors

    def _read(self) -> Tensor:
        copy_all(self._now_views, self._checked())
        return self._now

    # A synchronous step averages the changes that its micro-batches make to the same starting values.

    def remember(self) -> None:
        copy_all(self._before_views, self._checked())

    def restore(self) -> None:
        copy_all(self._checked(), self._before_views)

    def _base(self, values: Tensor) -> Tensor:
        """A change from infinity, where a running minimum starts, counts from zero."""
        wide = values.to(self._wide)
        return wide if self._is_integer else wide.nan_to_num(0, 0, 0)

    def change(self) -> Tensor:
        now, before = self._read(), self._before
        is_same = (now == before) | (now.isnan() & before.isnan())
        return (now.to(self._wide) - self._base(before)).masked_fill_(is_same, 0).float()

    def add_change(self, change: Tensor) -> None:
        now = self._read()
        change = (change.round() if self._is_integer else change).to(now.device, self._wide)
        now.copy_(torch.where(change == 0, now, (self._base(now) + change).to(now.dtype)))
        copy_all(self._checked(), self._now_views)

    # Local mode averages the values. A variance travels as its bit pattern, which is a piecewise linear logarithm
    # that every CPU inverts alike. So a codec's error is relative to each value, and cannot make one negative.

    def note_origin(self) -> None:
        """Keeps the present values, so that constants come back unchanged even if float32 cannot hold them."""
        self._origin = self._read().clone()
        self._encoded_origin = self._encode(self._origin.nan_to_num() if self._is_variance else self._origin)

    def _encode(self, values: Tensor) -> Tensor:
        floats = values.float().clamp(0 if self._is_variance else -_LARGEST, _LARGEST)
        if not self._is_variance:
            return floats
        return torch.where(floats.isnan(), floats, (floats.abs().view(torch.int32) - _ONE_BITS).float() / _OCTAVE)

    def _decode(self, encoded: Tensor) -> Tensor:
        values = encoded = encoded.to(self._now.device)
        if self._is_variance:
            bits = (encoded * _OCTAVE).long() + _ONE_BITS
            values = bits.clamp(0, _LARGEST_BITS).int().view(torch.float32)
        elif self._is_integer:
            values = encoded.round()
        return torch.where(encoded == self._encoded_origin, self._origin, values.to(self._now.dtype))

    def encoded(self) -> Tensor:
        return self._encode(self._read())

    def decoded(self, encoded: Tensor) -> list[Tensor]:
        return self._packing.views(self._decode(encoded))

    def set_values(self, encoded: Tensor) -> None:
        self._now.copy_(self._decode(encoded))
        copy_all(self._checked(), self._now_views)


@torch.no_grad()
def find_buffers(model: nn.Module) -> list[BufferGroup]:
    """Those of the state dict, shared ones once. Their order does not depend on devices."""
    kinds: dict[tuple[torch.dtype, bool], list[_Slot]] = defaultdict(list)
    for name, buffer in model.named_buffers():
        path, _, attribute = name.rpartition(".")
        module = model.get_submodule(path)
        if is_persistent(module, attribute):
            is_variance = buffer.is_floating_point() and attribute.endswith(("_var", "variance"))
            kinds[buffer.dtype, is_variance].append(_Slot(module, attribute, name))
    return [BufferGroup(slots, is_variance) for (_, is_variance), slots in kinds.items()]
