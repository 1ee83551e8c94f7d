# SPDX-License-Identifier: MIT
"""Matrix products that take the faster library for float32 on an x86 CPU.

PyTorch multiplies float32 with MKL, which has half of oneDNN's speed on AMD's CPUs with AVX-512. Other types already go
through oneDNN.
"""

import os
from typing import Any

import torch
from torch import Tensor, nn

from .._internals import onednn_linear

_TOKENS_MIN, _WEIGHT_VALUES_MIN = 4, 1 << 16  # below these, oneDNN's fixed cost for a call outweighs its speed
_CACHED_SHAPES = 96  # more than the products of one block in one pass have


def limit_cached_kernels() -> None:
    """Has an effect only before oneDNN's first product in this process. The user's settings win.

    The kernel for a shape takes more than 0.5 MiB, and oneDNN and PyTorch each keep those of 1024 shapes. Nearly every
    pass has a new length, so a run would grow far beyond its memory plan.
    """
    for name in ("ONEDNN_PRIMITIVE_CACHE_CAPACITY", "LRU_CACHE_CAPACITY"):
        os.environ.setdefault(name, str(_CACHED_SHAPES))


def _prefers_onednn(x: Tensor, weight: Tensor) -> bool:
    is_real = type(x) is Tensor and x.is_cpu and weight.is_cpu  # a footprint is traced on fake tensors
    is_float32 = x.dtype == weight.dtype == torch.float32 and not torch.is_autocast_enabled("cpu")
    is_large = weight.numel() >= _WEIGHT_VALUES_MIN and x.numel() >= _TOKENS_MIN * x.shape[-1]
    return is_real and is_float32 and is_large and onednn_linear() is not None


def product(x: Tensor, weight: Tensor) -> Tensor:
    """Returns `x @ weight.T`, for code that forms the gradients itself."""
    return onednn_linear()(x, weight) if _prefers_onednn(x, weight) else x @ weight.T


def add_product(total: Tensor, x: Tensor, weight: Tensor) -> None:
    """Adds that product to `total`."""
    if _prefers_onednn(x, weight):
        total += product(x, weight)
    else:
        total.addmm_(x, weight.T)


class _Linear(torch.autograd.Function):
    @staticmethod
    def forward(context: Any, x: Tensor, weight: Tensor) -> Tensor:
        context.save_for_backward(x if weight.requires_grad else None, weight)
        return product(x, weight)

    @staticmethod
    def backward(context: Any, *gradients: Tensor) -> tuple[Tensor | None, Tensor | None]:
        x, weight = context.saved_tensors
        gradient = gradients[0]  # (..., outputs)
        x_gradient = product(gradient, weight.T) if context.needs_input_grad[0] else None
        if x is None:
            return x_gradient, None
        return x_gradient, product(gradient.reshape(-1, len(weight)).T, x.reshape(-1, x.shape[-1]).T)


def linear(x: Tensor, weight: Tensor, bias: Tensor | None) -> Tensor:
    """Does what `torch.nn.functional.linear` does."""
    if not _prefers_onednn(x, weight):
        return nn.functional.linear(x, weight, bias)
    outputs: Tensor = _Linear.apply(x, weight)
    return outputs if bias is None else outputs + bias
