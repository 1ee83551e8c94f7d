# SPDX-License-Identifier: MIT
"""The type in which a device multiplies matrices, with the loss scale that float16 needs.

The hidden state between blocks and the adapter are always float32, and norms and the loss sum in it. The scale never
leaves the device: its gradients are unscaled before they are shared, so each member of a run can have its own type.
"""
import contextlib
from collections.abc import Iterable
from typing import Any, Self

import torch
from torch import Tensor

from ..._devices import Device
from ..._terminal import log
from .._internals import multiply_all

_SCALE_MAX = 2.0**16
_BACK_OFF = 8  # more than the usual 2, because an overflow repeats the work instead of skipping it
_GROWTH_INTERVAL = 1000  # gradients without an overflow, after which the scale doubles


def fastest_dtype(device: Device, precision: str) -> torch.dtype:
    """`precision` is that of the run's frozen weights: "auto", "float32", "bfloat16" or "nf4"."""
    if precision == "float32":
        return torch.float32
    if device.has_bfloat16:
        return torch.bfloat16
    return torch.float32 if device.kind == "cpu" else torch.float16


class _ScaledGradient(torch.autograd.Function):
    @staticmethod
    def forward(context: Any, x: Tensor, factor: float) -> Tensor:
        context.factor = factor
        return x.clone()  # the next layer may work in place

    @staticmethod
    def backward(context: Any, *gradients: Tensor) -> tuple[Tensor, None]:
        return gradients[0] * context.factor, None


def scale_gradient(x: Tensor, factor: float) -> Tensor:
    """Returns the same values. Their gradient is multiplied by `factor` on its way back to `x`."""
    return x if factor == 1 else _ScaledGradient.apply(x, factor)


class Arithmetic:
    def __init__(self, dtype: torch.dtype = torch.float32) -> None:
        self.dtype = dtype
        self.scale = _SCALE_MAX if dtype == torch.float16 else 1.0
        self._since_overflow = 0

    def __deepcopy__(self, _memo: object) -> Self:
        return self

    @property
    def may_overflow(self) -> bool:
        return self.dtype == torch.float16

    def autocast(self, device: torch.device) -> contextlib.AbstractContextManager[Any]:
        if self.dtype == torch.float32:
            return contextlib.nullcontext()
        return torch.autocast(device.type, self.dtype, cache_enabled=False)

    def unscale(self, parameters: Iterable[Tensor]) -> None:
        """Call it once after the backward passes that have made the gradients."""
        if not self.may_overflow:
            return
        multiply_all([tensor.grad for tensor in parameters if tensor.grad is not None], 1 / self.scale)
        self._since_overflow += 1
        if self._since_overflow % _GROWTH_INTERVAL == 0:
            self.scale = min(2 * self.scale, _SCALE_MAX)

    def back_off(self, *, is_loss_finite: bool) -> bool:
        """Call it after a loss or gradient that is not finite. Returns whether repeating the work may help."""
        if not self.may_overflow:
            return False
        self._since_overflow = 0
        if is_loss_finite and self.scale >= _BACK_OFF:
            self.scale /= _BACK_OFF
        else:
            log("this model's values overflow in float16, so this device now computes in float32")
            self.dtype, self.scale = torch.float32, 1.0
        return True
