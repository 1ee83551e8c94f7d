# SPDX-License-Identifier: MIT
"""Attention in linear memory on a GPU that has no fused kernel for it, as is the case for some cards under ROCm.

PyTorch's math backend keeps all scores for the backward pass. Here they exist for a few queries at a time, and are
recomputed. So the plan's estimate holds for such a card too. The eager attention of a family such as gpt-oss
is cut likewise, on any device.
"""

import functools
import math
import warnings
from collections.abc import Callable
from typing import Any

import torch
from torch import Tensor
from torch.nn import functional
from torch.nn.attention import SDPBackend, sdpa_kernel
from torch.utils.checkpoint import checkpoint

from ... import _devices

_SCORES_MAX = 1 << 23  # of one piece; its few copies in float32 fit into the plan's reserve
_EAGER_SCORES = 1 << 25  # of one piece, which the plan traces
_EAGER_QUERIES_MIN = 128  # of a piece, since each piece repeats all keys and values for their heads
_TRACED_PIECES = 2  # The second adds to the first one's gradients, and further ones need no more memory.
_TRIAL_TOKENS = 16
_FUSED = [SDPBackend.FLASH_ATTENTION, SDPBackend.EFFICIENT_ATTENTION, SDPBackend.OVERRIDEABLE]


@functools.cache
def has_fused_attention(device: torch.device, dtype: torch.dtype, head_width: int, *, is_masked: bool) -> bool:
    states = torch.zeros(1, 1, _TRIAL_TOKENS, head_width, dtype=dtype, device=device)
    mask = states.new_zeros(1, 1, _TRIAL_TOKENS, _TRIAL_TOKENS) if is_masked else None
    try:
        with warnings.catch_warnings(action="ignore"), sdpa_kernel(_FUSED):
            functional.scaled_dot_product_attention(states, states, states, mask, is_causal=not is_masked)
    except RuntimeError as error:
        if _devices.is_out_of_memory(error):
            raise
        return False
    return True


def attend_in_pieces(
    attend: Callable[..., Any],
    query: Tensor,
    key: Tensor,
    value: Tensor,
    mask: Tensor | None,
    scores_max: int | None = None,
) -> Tensor:
    """Takes (samples, heads, tokens, width), and returns (samples, tokens, heads, width). No mask means causal."""

    def piece(start: int, queries: Tensor, keys: Tensor, values: Tensor) -> Tensor:
        stop = start + queries.shape[2]
        if mask is not None:
            return attend(queries, keys, values, mask[:, :, start:stop])[0]
        indices = torch.arange(stop, device=queries.device)
        is_seen = indices <= indices[start:, None]
        return attend(queries, keys[:, :, :stop], values[:, :, :stop], is_seen[None, None])[0]

    samples, heads = query.shape[:2]
    piece_len = max(1, (scores_max or _SCORES_MAX) // (samples * heads * key.shape[2]))
    is_fake = query.untyped_storage().device.type == "meta"
    traced_len = _TRACED_PIECES * piece_len
    untraced = None
    if is_fake and query.shape[2] > traced_len:
        query, untraced = query.tensor_split([traced_len], 2)
    outputs = [
        checkpoint(piece, number * piece_len, queries, key, value, use_reentrant=False)
        for number, queries in enumerate(query.split(piece_len, 2))
    ]
    if untraced is not None:  # Only the sizes of its output and its gradient matter.
        outputs.append(untraced.transpose(1, 2)[..., :1].to(outputs[0].dtype).repeat(1, 1, 1, value.shape[3]))
    return torch.cat(outputs, 1)


def eager_in_pieces(
    plain: Callable[..., Any],
    module: Any,
    query: Tensor,
    key: Tensor,
    value: Tensor,
    mask: Any,
    *arguments: Any,
    **options: Any,
) -> Any:
    """`plain` is a family's own attention function."""

    def attend(*tensors: Tensor | None) -> Any:
        return plain(module, *tensors, *arguments, **options)

    scores = math.prod(query.shape[:3]) * key.shape[2]
    has_line_per_query = isinstance(mask, Tensor) and mask.dim() == 4 and mask.shape[2] == query.shape[2]
    has_bias = any(isinstance(option, Tensor) and option.dim() > 2 for option in (*arguments, *options.values()))
    if scores <= _EAGER_SCORES or has_bias or not has_line_per_query:
        return attend(query, key, value, mask)
    piece_scores = max(_EAGER_SCORES, _EAGER_QUERIES_MIN * scores // query.shape[2])
    return attend_in_pieces(attend, query, key, value, mask, piece_scores), None
