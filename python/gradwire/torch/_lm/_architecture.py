# SPDX-License-Identifier: MIT
"""Builds a language model of transformers from its config, and finds its parts.

A config may come from a peer. It can name code and kernels for transformers to fetch, and none of that is obeyed.
"""
import copy
import importlib.util
from pathlib import Path
from typing import Any

import torch
from torch import Tensor, nn

from ...errors import InputError
from .._internals import gemma3_needs_token_types
from ._row_blocks import prepare_for_rows
from ._scaled import FP8, MXFP4, is_fp8
from ._weights import replace_tensors

_WEIGHT_FILES = ("model.safetensors", "model.safetensors.index.json")
_NO_FETCHED_CODE = {"trust_remote_code": False, "attn_implementation": None, "experts_implementation": None}


def _auto_class(model_type: str, has_4_bits: bool = False) -> Any:
    """Returns None for a model that generates no text."""
    import transformers

    if model_type not in transformers.CONFIG_MAPPING:
        return None
    config_class = transformers.CONFIG_MAPPING[model_type]
    takes_images = (config_class in transformers.MODEL_FOR_IMAGE_TEXT_TO_TEXT_MAPPING
                    and "text_config" in config_class.sub_configs)
    # In 4 bits, transformers can load only the whole model reliably, so the adapter must have that model's names.
    if config_class in transformers.MODEL_FOR_CAUSAL_LM_MAPPING and not (takes_images and has_4_bits):
        return transformers.AutoModelForCausalLM
    return transformers.AutoModelForImageTextToText if takes_images else None


def _check_quantization(quantization: Any) -> None:
    fields = quantization if isinstance(quantization, dict) else {}
    method = fields.get("quant_method", "bitsandbytes" if "load_in_4bit" in fields else "an unknown method")
    if method == MXFP4 or is_fp8(fields):
        return
    if method == FP8:
        raise InputError(f"the model's weight_block_size is {fields['weight_block_size']!s:.40}; expected powers of "
                         "two. Use the 16-bit model that it was made from")
    if method != "bitsandbytes" or not fields.get("load_in_4bit"):
        name = "bitsandbytes in 8 bits" if method == "bitsandbytes" else f"{method!s:.40}"
        raise InputError(f"the model is quantized with {name}; expected weights in float32, float16, bfloat16, FP8, "
                         "MXFP4 or the 4 bits of bitsandbytes. Use the 16-bit model that it was made from")
    if not importlib.util.find_spec("bitsandbytes"):
        raise InputError("the model is quantized with bitsandbytes; run: pip install bitsandbytes")


def check_config(config: dict[str, Any]) -> None:
    """Refuses the contents of a config.json if that model cannot be trained."""
    from transformers import __version__

    kind = str(config.get("model_type"))
    if not _auto_class(kind):
        raise InputError(f"the model's type is {kind}; expected a causal language model of transformers {__version__}")
    if quantization := config.get("quantization_config"):
        _check_quantization(quantization)
    if config.get("transformers_weights") not in (None, *_WEIGHT_FILES):
        raise InputError(f"the model's transformers_weights is {config['transformers_weights']}; expected "
                         f"{' or '.join(_WEIGHT_FILES)}")


def quantization_of(config: Any) -> str:
    """Returns "bitsandbytes", FP8, MXFP4 or "", for a config that `check_config` accepts."""
    fields = getattr(config, "quantization_config", None)
    if not fields:
        return ""
    return FP8 if is_fp8(fields) else fields.get("quant_method", "bitsandbytes")


def is_quantized(config: Any) -> bool:
    """Returns whether the linear layers have 4 bits in the files."""
    return quantization_of(config) == "bitsandbytes"


def files_dtype(config: Any) -> torch.dtype:
    """Returns the type in which the config says that its weights are stored."""
    dtype = config.dtype or config.get_text_config().dtype
    return dtype if dtype in (torch.bfloat16, torch.float16) else torch.float32


def build(given: Any, *, unties: bool = False) -> Any:
    """Returns the model in float32, with its weights on the meta device.

    Buffers that are in no file get their values, as in `from_pretrained`.
    """
    from transformers import MODEL_FOR_CAUSAL_LM_MAPPING, AutoModelForCausalLM

    config = copy.deepcopy(given)
    for part in (config, config.get_text_config()):
        part.dtype = torch.float32  # which a full fine-tune is saved and reloaded in
        part.return_dict, part.output_attentions, part.output_hidden_states = True, False, False
        vars(part).pop("quantization_config", None)
        if unties:
            part.tie_word_embeddings = False
        if getattr(part, "output_router_logits", False):
            part.output_router_logits = False
    auto_class = _auto_class(config.model_type, is_quantized(given))
    text_config = config.get_text_config()
    model_class = MODEL_FOR_CAUSAL_LM_MAPPING[type(config)] if auto_class is AutoModelForCausalLM else None
    is_text_only = model_class is not None and model_class.config_class is type(text_config)
    outer_config = None
    if is_text_only and type(text_config) in MODEL_FOR_CAUSAL_LM_MAPPING:
        outer_config = None if config is text_config else config
        config = text_config  # transformers 5.3 does that only in from_pretrained
    try:
        with torch.device("meta"):
            base = auto_class.from_config(config, dtype=torch.float32, **_NO_FETCHED_CODE)
    except ImportError as error:  # a part for images may need a further package
        raise InputError(f"cannot build the model of the type {config.model_type}: "
                         f"{' '.join(str(error).split())}") from None
    base.outer_config = outer_config
    persistent = base.state_dict()
    replace_tensors(base, {id(buffer): torch.zeros_like(buffer, device="cpu") for name, buffer in base.named_buffers()
                           if name not in persistent})
    base.initialize_weights()
    for name, part in list(base.named_modules()):
        if type(part).__name__ == "NewGELUActivation":  # the same function, without four intermediate results to keep
            base.set_submodule(name, nn.GELU("tanh"))
    if blocks := find_blocks(base):
        prepare_for_rows(base.get_submodule(blocks))
    return base


def build_outer(base: Any) -> Any:
    """Returns the published model on the meta device if `build` has made only its text model, and otherwise None."""
    from transformers import MODEL_FOR_IMAGE_TEXT_TO_TEXT_MAPPING, AutoModelForImageTextToText

    config = getattr(base, "outer_config", None)
    if config is None or type(config) not in MODEL_FOR_IMAGE_TEXT_TO_TEXT_MAPPING:
        return None
    try:
        with torch.device("meta"):
            return AutoModelForImageTextToText.from_config(copy.deepcopy(config), **_NO_FETCHED_CODE)
    except ImportError:  # a part for images may need a further package
        return None


def load_with_transformers(name: str | Path, config: Any, *, may_lack: bool = False, **options: Any) -> Any:
    """Loads the whole model on the host. `options` are those of `from_pretrained`, and `config` may be None."""
    from transformers import AutoModelForCausalLM

    auto_class = _auto_class(config.model_type) if config else AutoModelForCausalLM
    torch.manual_seed(0)  # every process must make up the same values for tensors that the files lack
    base, report = auto_class.from_pretrained(name, output_loading_info=True, use_kernels=False, **_NO_FETCHED_CODE,
                                              **options)
    if report["missing_keys"] and not may_lack:
        raise InputError(f"{name} lacks the tensor {min(report['missing_keys'])}, which an adapter would leave random; "
                         "use --full, or a complete language model")
    return base


def find_blocks(base: Any) -> str | None:
    """Returns the name of the list of the decoder's blocks."""
    count = getattr(base.config.get_text_config(), "num_hidden_layers", None)
    lists = {name: (len(part) == count, sum(tensor.numel() for tensor in part.parameters()))
             for name, part in base.named_modules() if isinstance(part, nn.ModuleList) and len(part)}
    others = tuple(f"{name}." for name in non_text_parts(base))
    return max((name for name in lists if not name.startswith(others)), key=lists.__getitem__, default=None)


def block_kind(block: nn.Module) -> str:
    """Is equal for blocks that do the same work."""
    flags = [value for part in block.modules() for value in vars(part).values() if isinstance(value, bool | str | None)]
    return repr((flags, [tensor.shape for tensor in block.parameters()]))


def non_text_parts(base: Any) -> list[str]:
    """Returns the names of the largest modules that only images or audio pass through."""
    if "text_config" not in base.config.sub_configs:
        return []
    text_parts = {base.get_decoder(), base.get_input_embeddings(), base.get_output_embeddings()}
    names = []

    def visit(module: nn.Module, name: str) -> None:
        if text_parts.isdisjoint(module.modules()):
            names.append(name)
        elif module not in text_parts:
            for step, child in module.named_children():
                visit(child, f"{name}.{step}".lstrip("."))

    visit(base, "")
    return names


def uncalled_layers(base: nn.Module) -> list[str]:
    """Returns the names of the linear layers whose weights a Mamba mixer reads, instead of calling them."""
    mixers = {name: part for name, part in base.named_modules() if hasattr(part, "A_log") and hasattr(part, "D")}
    return [f"{name}.{layer}" for name, mixer in mixers.items() for layer in ("out_proj", "x_proj", "dt_proj")
            if hasattr(mixer, layer)]


def text_options(config: Any, tokens: Tensor) -> dict[str, Tensor]:
    """Returns what a forward pass in training needs besides the tokens."""
    # Even zeros select Gemma 3's masks for images, which rule out flash attention.
    if config.model_type == "gemma3" and gemma3_needs_token_types():
        return {"token_type_ids": torch.zeros_like(tokens)}
    return {}
