# SPDX-License-Identifier: MIT
"""Adds an adapter to a copy of the base model's files. One tensor at a time, since the model may not fit in memory."""
import shutil
from pathlib import Path

import torch
from peft import PeftModel
from safetensors.torch import load_file
from transformers import AutoModelForCausalLM

from ..torch._common._pieces import memory_of
from ..torch._common._safetensors import DTYPES, Stored, assemble, read_header
from ..torch._lm._files import ADAPTER_CONFIG, CONFIG, INDEX, WEIGHTS, read_object

_DOWN, _UP = ".lora_A.weight", ".lora_B.weight"


def _remove_weights(directory: Path) -> None:
    """Those of an earlier result could be loaded in place of the new ones."""
    for path in (directory / WEIGHTS, directory / INDEX, *directory.glob("model-*-of-*.safetensors")):
        path.unlink(missing_ok=True)


def _find(stored: dict[str, Stored], layer: str) -> Stored | None:
    """Some published files lack the first part of the names, such as "transformer."."""
    name = f"{layer.removeprefix('base_model.model.')}.weight"
    return stored.get(name) or stored.get(name.partition(".")[2])


def merge(files: dict[str, Path], adapter: Path, out: Path) -> None:
    """The result has the base model's types and layout."""
    config, tensors = read_object(adapter / ADAPTER_CONFIG), load_file(adapter / "adapter_model.safetensors")
    stored = {name: tensor for path in files.values() if path.suffix == ".safetensors"
              for name, tensor in read_header(path).items()}
    places = {layer: _find(stored, layer) for layer in (name.removesuffix(_DOWN) for name in tensors if _DOWN in name)}
    out.mkdir(parents=True, exist_ok=True)
    _remove_weights(out)
    if not all(places.values()) or config.get("target_parameters"):  # transformers renames or joins these tensors
        base = AutoModelForCausalLM.from_pretrained(files[CONFIG].parent, trust_remote_code=False, use_safetensors=True,
                                                    attn_implementation=None, experts_implementation=None)
        PeftModel.from_pretrained(base, adapter).merge_and_unload().save_pretrained(out)
        return
    partials = {path: out / f"{name}.partial" for name, path in files.items()}
    for path, partial in partials.items():
        shutil.copyfile(path, partial)
    for layer, place in places.items():
        assert place
        delta = tensors[layer + _UP].float() @ tensors[layer + _DOWN].float() * (config["lora_alpha"] / config["r"])
        weight = assemble(place.pieces(), place.spec, torch.float32) + (delta.T if config["fan_in_fan_out"] else delta)
        merged = weight.to(DTYPES[place.spec.dtype]).contiguous().flatten().view(torch.uint8)
        with partials[place.path].open("r+b") as file:
            file.seek(place.offset)
            file.write(memory_of(merged))
    for partial in partials.values():
        partial.replace(partial.with_suffix(""))
