# SPDX-License-Identifier: MIT
"""Attention over a few hundred tokens in bfloat16 on a CPU.

PyTorch's backward pass makes many small products there, and takes four times as long as its forward pass. This one
recomputes all scores at once. It rounds where PyTorch's does: the scores and the softmax are float32.
"""

import math
from typing import Any

import torch
from torch import Tensor
from torch.nn import functional

_SCORES_MAX = 1 << 21  # of all heads; more would not stay in the cache


def is_short(query: Tensor, key: Tensor) -> bool:
    """Both are (samples, heads, tokens, width)."""
    is_real = type(query) is Tensor and query.is_cpu  # a footprint is traced on fake tensors, also for a GPU
    is_bfloat16 = torch.is_autocast_enabled("cpu") and torch.get_autocast_dtype("cpu") == torch.bfloat16
    return is_real and is_bfloat16 and math.prod(query.shape[:3]) * key.shape[2] <= _SCORES_MAX


class _Attention(torch.autograd.Function):
    @staticmethod
    def forward(context: Any, query: Tensor, key: Tensor, value: Tensor, mask: Tensor | None, scale: float) -> Tensor:
        context.save_for_backward(query, key, value, mask)
        context.scale = scale
        return functional.scaled_dot_product_attention(
            query, key, value, mask, is_causal=mask is None, scale=scale, enable_gqa=True
        )

    @staticmethod
    def backward(context: Any, *gradients: Tensor) -> tuple[Tensor | None, ...]:
        query, key, value, mask = context.saved_tensors
        tokens, keys = query.shape[2], key.shape[2]
        if mask is None:
            mask = torch.full((tokens, keys), -math.inf).triu_(1)
        # The heads that share their keys become one matrix: (samples, key heads, group * tokens, width).
        grouped = query.reshape(*key.shape[:2], -1, query.shape[3])
        gradient = gradients[0].reshape(*key.shape[:2], -1, value.shape[3])
        scores = grouped.float().mul_(context.scale) @ key.float().mT
        scores.view(-1, tokens, keys).add_(mask.reshape(tokens, keys))
        weights = scores.softmax(-1)
        value_gradient = weights.to(value.dtype).mT @ gradient

        # The softmax's gradient is a difference of similar numbers, so its terms are not rounded before.
        weighted = (gradient.float() @ value.float().mT).mul_(weights)
        score_gradient = weighted.addcmul_(weights, weighted.sum(-1, keepdim=True), value=-1)
        rounded = score_gradient.mul_(context.scale).to(query.dtype)
        return (rounded @ key).view(query.shape), rounded.mT @ grouped, value_gradient, None, None


def attend_short(query: Tensor, key: Tensor, value: Tensor, mask: Tensor | None, scale: float | None) -> Tensor:
    """`mask` is (1, 1, tokens, keys) and is added to the scores. Without one, attention is causal.

    Returns (samples, tokens, heads, width), as the functions of transformers do.
    """
    narrow = (tensor.bfloat16() for tensor in (query, key, value))
    output: Tensor = _Attention.apply(*narrow, mask, query.shape[3] ** -0.5 if scale is None else scale)
    return output.transpose(1, 2)
