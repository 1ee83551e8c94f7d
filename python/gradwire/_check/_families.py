# SPDX-License-Identifier: MIT
"""Small random models of the families whose rows are computed differently from Llama's."""

from pathlib import Path
from typing import Any

import torch
import transformers

from ._job import MODEL, write_job

_SHARED_FIELDS = (
    "vocab_size",
    "hidden_size",
    "intermediate_size",
    "num_hidden_layers",
    "num_attention_heads",
    "num_key_value_heads",
    "head_dim",
)
_FAMILIES: dict[str, dict[str, Any]] = {  # by the name of the check
    "hybrid": {
        "model_type": "qwen3_5_text",
        "layer_types": ["linear_attention", "full_attention"],
        "linear_num_key_heads": 1,
        "linear_num_value_heads": 2,
    },
    "eager attention": {"model_type": "gemma2", "sliding_window": 16, "query_pre_attn_scalar": 64},
}
_SLOW_DECAY = -4.0  # as initialized, the delta rule would forget a shared prefix within a few tokens


def write_family_job(directory: Path, check: str) -> None:
    """Writes the usual job, with that check's model in place of the Llama."""
    write_job(directory)
    llama = transformers.AutoConfig.from_pretrained(directory / MODEL)
    shape = {name: getattr(llama, name) for name in _SHARED_FIELDS}
    torch.manual_seed(0)
    model = transformers.AutoModelForCausalLM.from_config(
        transformers.AutoConfig.for_model(**_FAMILIES[check], **shape)
    )
    for name, tensor in model.named_parameters():
        if name.endswith("A_log"):
            tensor.detach().fill_(_SLOW_DECAY)
    model.to(torch.bfloat16).save_pretrained(directory / MODEL)
