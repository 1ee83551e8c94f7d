# SPDX-License-Identifier: MIT
"""Gives a config the keys that llama.cpp's converter reads, where transformers writes different ones."""

from typing import Any

Config = dict[str, Any]

_GRANITE_LAYERS = {"full_attention": "attention", "linear_attention": "mamba"}
_NEMOTRON_LAYERS = {"mamba": "M", "linear_attention": "M", "attention": "*", "full_attention": "*", "mlp": "-"}
_NEMOTRON_EPSILON = 1e-5  # transformers' default


def _nemotron_h(config: Config) -> Config:
    config = config | {"norm_eps": config.get("layer_norm_epsilon", _NEMOTRON_EPSILON)}
    layers = config.get("layers_block_type") or ()
    pattern = "".join(_NEMOTRON_LAYERS.get(layer, "E") for layer in layers) or config.get("hybrid_override_pattern")
    if not pattern or "E" in pattern:
        return config
    # The converter takes any config with keys for experts for a mixture of experts, and transformers always adds those.
    # With a type that transformers does not know, the converter reads the file itself.
    dense = {
        key: value for key, value in config.items() if "expert" not in key and key not in ("n_group", "topk_group")
    }
    return dense | {"model_type": "nemotron_h_dense", "hybrid_override_pattern": pattern}


def for_converter(config: Config) -> Config:
    family = config.get("model_type")
    if family == "gpt2" and "n_positions" in config:
        return config | {"n_ctx": config["n_positions"]}
    if family == "granitemoehybrid" and config.get("layer_types"):
        return config | {"layer_types": [_GRANITE_LAYERS.get(layer, layer) for layer in config["layer_types"]]}
    return _nemotron_h(config) if family == "nemotron_h" else config
