# SPDX-License-Identifier: MIT
"""Small random models of the families whose rows or weights are computed differently from Llama's."""

from pathlib import Path
from typing import Any

import torch
import transformers
from safetensors.torch import load_file, save_file

from .._json_files import read_object, write_object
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
    # Each token takes all experts, so that rounding cannot change the choice.
    "4-bit experts": {
        "model_type": "qwen3_moe",
        "num_experts": 2,
        "num_experts_per_tok": 2,
        "moe_intermediate_size": 64,
    },
    "MXFP4 experts": {"model_type": "gpt_oss", "num_local_experts": 2, "num_experts_per_tok": 2},
}
_SLOW_DECAY = -4.0  # as initialized, the delta rule would forget a shared prefix within a few tokens


def give_mxfp4_experts(model: Path) -> None:
    """Replaces the experts of a saved gpt-oss by random ones, in the form in which that family is published."""
    tensors = {name: tensor.clone() for name, tensor in load_file(model / "model.safetensors").items()}
    for name in [name for name, tensor in tensors.items() if tensor.dim() == 3]:
        experts, inputs, outputs = tensors.pop(name).shape
        grid = experts, outputs, inputs // 32
        tensors[f"{name}_blocks"] = torch.randint(256, (*grid, 16), dtype=torch.uint8)
        tensors[f"{name}_scales"] = torch.randint(119, 122, grid, dtype=torch.uint8)  # 2^-8 to 2^-6
    save_file(tensors, model / "model.safetensors", {"format": "pt"})
    quantization = {"quant_method": "mxfp4", "dequantize": True}  # so that transformers needs no kernels for it
    write_object(model / "config.json", read_object(model / "config.json") | {"quantization_config": quantization})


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
    if check == "MXFP4 experts":
        give_mxfp4_experts(directory / MODEL)
