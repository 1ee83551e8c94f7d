# SPDX-License-Identifier: MIT
"""Llama's rotary positions in three operations, whose results stay in the type of the queries.

transformers takes five and a conversion, most of which write float32, and autograd needs twice as many again.
"""

import functools
from collections.abc import Callable
from typing import Any

import torch
from torch import Tensor


def _rotated(x: Tensor, cos: Tensor, into_first: Tensor, into_second: Tensor, sign: int) -> Tensor:
    """Each half of the result gets a share of the other half of `x`."""
    if x.is_cpu and x.itemsize < cos.itemsize:  # A CPU would convert it for each operation.
        return _rotated(x.to(cos.dtype), cos, into_first, into_second, sign).to(x.dtype)
    result = torch.mul(x, cos, out=torch.empty_like(x))
    (first, second), (result_first, result_second) = x.chunk(2, -1), result.chunk(2, -1)
    result_first.addcmul_(second, into_first, value=-sign)
    result_second.addcmul_(first, into_second, value=sign)
    return result


class _Rotation(torch.autograd.Function):
    @staticmethod
    def forward(context: Any, x: Tensor, cos: Tensor, sin: Tensor) -> Tensor:
        context.save_for_backward(cos, sin)
        first_sin, second_sin = sin.chunk(2, -1)
        return _rotated(x, cos, first_sin, second_sin, 1)

    @staticmethod
    def backward(context: Any, *gradients: Tensor) -> tuple[Tensor, None, None]:
        cos, sin = context.saved_tensors
        first_sin, second_sin = sin.chunk(2, -1)
        return _rotated(gradients[0], cos, second_sin, first_sin, -1), None, None


def rotate(plain: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
    """Replaces a function that passes `is_like_llamas`. Unusual calls, as for a part of each head, are left to it."""
    if len(arguments) != 4 or options:
        return plain(*arguments, **options)
    query, key, cos, sin = arguments  # (samples, heads, tokens, width), and (samples or 1, tokens, width)
    is_whole = query.dim() == key.dim() == cos.dim() + 1 == 4 and query.shape[2:] == key.shape[2:] == cos.shape[1:]
    if not is_whole or cos.requires_grad:
        return plain(*arguments)
    cos, sin = cos.unsqueeze(1), sin.unsqueeze(1)
    if not torch.is_grad_enabled():
        first_sin, second_sin = sin.chunk(2, -1)
        return tuple(_rotated(states, cos, first_sin, second_sin, 1) for states in (query, key))
    return tuple(_Rotation.apply(states, cos, sin) for states in (query, key))


@functools.cache
def is_like_llamas(plain: Callable[..., Any]) -> bool:
    """Families give the same name to functions that pair the values differently, or take other arguments."""
    generator = torch.Generator().manual_seed(0)
    query, key = torch.randn(2, 1, 2, 3, 8, generator=generator)
    cos, sin = torch.randn(2, 1, 3, 8, generator=generator)
    try:
        pairs = zip(rotate(plain, query, key, cos, sin), plain(query, key, cos, sin), strict=True)
        return all(own.shape == other.shape and own.allclose(other, atol=1e-5) for own, other in pairs)
    except (TypeError, ValueError, IndexError, RuntimeError):
        return False
