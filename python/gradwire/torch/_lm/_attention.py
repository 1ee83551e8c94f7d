# SPDX-License-Identifier: MIT
"""Keeps attention's memory linear in the tokens on GPUs that cannot use flash attention.

Of PyTorch's fused kernels, only flash attention is sure to take keys and values with fewer heads than the queries.
Without it, as on a T4 or in float32, all scores would exist at once. With repeated heads, a fused kernel can run.
"""
import functools
import types
from typing import Any

import torch
from torch import Tensor


@functools.cache
def repeat_heads_without_flash() -> None:
    """Changes what "sdpa" means to transformers, for the whole process."""
    from transformers import AttentionInterface

    plain = AttentionInterface()["sdpa"]

    def attention(module: Any, query: Tensor, key: Tensor, value: Tensor, *arguments: Any, **options: Any) -> Any:
        kind, groups = query.device.type, query.shape[1] // key.shape[1]
        has_flash = torch.is_autocast_enabled(kind) and torch.get_autocast_dtype(kind) == torch.bfloat16
        if kind != "cpu" and groups > 1 and not has_flash:
            key, value = key.repeat_interleave(groups, 1), value.repeat_interleave(groups, 1)
            module = types.SimpleNamespace(is_causal=getattr(module, "is_causal", True), training=module.training)
        return plain(module, query, key, value, *arguments, **options)

    AttentionInterface.register("sdpa", attention)
