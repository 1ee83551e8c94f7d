# SPDX-License-Identifier: MIT
"""The shapes of published language models."""
from typing import Any

from transformers import AutoConfig

_KEYS = ("hidden_size", "intermediate_size", "num_hidden_layers", "num_attention_heads", "num_key_value_heads",
         "head_dim", "vocab_size", "tie_word_embeddings")
_EXPERTS = {"num_experts": 128, "num_experts_per_tok": 8, "moe_intermediate_size": 768}
_GPT_OSS = {"num_local_experts": 32, "num_experts_per_tok": 4, "quantization_config": {"quant_method": "mxfp4"}}
_GEMMA_4 = {"enable_moe_block": True, "num_experts": 128, "top_k_experts": 8, "moe_intermediate_size": 704,
            "sliding_window": 1024, "hidden_size_per_layer_input": 0, "attention_k_eq_v": True, "global_head_dim": 512,
            "num_global_key_value_heads": 2, "final_logit_softcapping": 30.0}
_NEMOTRON = {"hybrid_override_pattern": "MEMEM*EMEMEM*EMEMEM*EMEMEM*EMEMEM*EMEMEMEM*EMEMEMEME", "mamba_num_heads": 64,
             "n_routed_experts": 128, "num_experts_per_tok": 6, "moe_intermediate_size": 1856,
             "moe_shared_expert_intermediate_size": 3712}
SHAPES: dict[str, tuple[str, tuple[int, ...], dict[str, Any]]] = {
    "SmolLM2 135M": ("llama", (576, 1536, 30, 9, 3, 64, 49152, True), {}),
    "Llama 3.2 1B": ("llama", (2048, 8192, 16, 32, 8, 64, 128256, True), {}),
    "Llama 3.2 3B": ("llama", (3072, 8192, 28, 24, 8, 128, 128256, True), {}),
    "Llama 3.1 8B": ("llama", (4096, 14336, 32, 32, 8, 128, 128256, False), {}),
    "Qwen3 8B": ("qwen3", (4096, 12288, 36, 32, 8, 128, 151936, False), {}),
    "Qwen3.5 9B": ("qwen3_5_text", (4096, 12288, 32, 16, 4, 256, 248320, False), {}),
    "Gemma 3 12B": ("gemma3_text", (3840, 15360, 48, 16, 8, 256, 262208, True), {"sliding_window": 1024}),
    "Qwen3 14B": ("qwen3", (5120, 17408, 40, 40, 8, 128, 151936, False), {}),
    "gpt-oss 20B": ("gpt_oss", (2880, 2880, 24, 64, 8, 64, 201088, False), _GPT_OSS),
    "Gemma 4 26B-A4B": ("gemma4_text", (2816, 2112, 30, 16, 8, 256, 262144, True), _GEMMA_4),
    "Nemotron 3 30B-A3B": ("nemotron_h", (2688, 1856, 52, 32, 2, 128, 131072, False), _NEMOTRON),
    "Qwen3 30B-A3B": ("qwen3_moe", (2048, 6144, 48, 32, 4, 128, 151936, False), _EXPERTS),
    "Qwen3 32B": ("qwen3", (5120, 25600, 64, 64, 8, 128, 151936, False), {}),
    "Qwen3.5 35B-A3B": ("qwen3_5_moe_text", (2048, 512, 40, 16, 2, 256, 248320, False), {}),
    "Llama 3.3 70B": ("llama", (8192, 28672, 80, 64, 8, 128, 128256, False), {}),
}


def config_of(name: str) -> Any:
    model_type, sizes, further = SHAPES[name]
    return AutoConfig.for_model(model_type, **dict(zip(_KEYS, sizes, strict=True)), **further,
                                max_position_embeddings=131072, dtype="bfloat16")
