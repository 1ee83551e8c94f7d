# SPDX-License-Identifier: MIT
"""Adds a LoRA adapter to a model whose weights need not be loaded, and saves it."""
import contextlib
import copy
import re
import warnings
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import torch
from torch import Tensor, nn

from ...errors import InputError
from .._common._randomness import Generators
from .._common._safetensors import Stored, assemble, read_header
from ._architecture import non_text_parts, uncalled_layers
from ._bitsandbytes import hidden_from_peft
from ._frozen import is_transposed
from ._outer_names import add_outer_names
from ._weights import replace_tensors


def default_lora(rank: int, base: Any = None, **options: Any) -> Any:
    """Returns the config for all linear layers. Given the model, it leaves out those that text would not train.

    `options` replace those of that config.
    """
    from peft import LoraConfig

    patterns = []
    if base is not None:
        patterns += [rf"{re.escape(name)}(\..*)?" for name in non_text_parts(base)]
        patterns += sorted({re.sub(r"\d+", r"\\d+", re.escape(name)) for name in uncalled_layers(base)})
    defaults = {"lora_alpha": 2 * rank, "target_modules": "all-linear", "exclude_modules": "|".join(patterns) or None}
    try:
        return LoraConfig(task_type="CAUSAL_LM", r=rank, **defaults | options)
    except (ValueError, TypeError) as error:
        raise InputError(f"PEFT refuses the adapter's options: {error}") from None


@contextlib.contextmanager
def as_if_loaded(base: nn.Module) -> Iterator[None]:
    """PEFT would move an adapter to the meta device, so meanwhile the weights are views of a single zero."""
    places = [(part, name) for part in base.modules() for name, tensor in part.named_parameters(recurse=False)
              if tensor.is_meta]
    unloaded = [getattr(*place) for place in places]
    replace_tensors(base, {id(tensor): torch.zeros(()).expand(tensor.shape) for tensor in unloaded})
    yield
    views = [getattr(*place) for place in places]
    replace_tensors(base, {id(tensor): torch.empty(tensor.shape, device="meta") for tensor in views})


def add_adapter(base: Any, lora: Any, seed: int | None) -> Any:
    """The adapter has the values that PEFT gives it after `torch.manual_seed(seed)`, or without a seed none."""
    from peft import get_peft_model

    lora = copy.deepcopy(lora)
    lora.fan_in_fan_out = any(map(is_transposed, base.modules()))
    generators = Generators(())
    generators.seed(seed or 0)
    try:
        with torch.device("meta") if seed is None else as_if_loaded(base), warnings.catch_warnings():
            # A saved adapter may exclude parts for images that this model is built without.
            warnings.filterwarnings("ignore", "You have passed exclude_modules")
            with hidden_from_peft():
                return get_peft_model(base, lora)
    except ValueError as error:
        raise InputError(f"PEFT cannot adapt the model of the type {base.config.model_type}: {error}") from None
    finally:
        generators.restore()


def short_name(name: str) -> str:
    """Is the same in a file and in a model, and whether or not the model's class also takes images."""
    return ".".join(part for part in name.split(".") if part not in ("default", "model", "language_model"))


def match_adapter(module: nn.Module, path: Path) -> list[tuple[Tensor, Stored]]:
    """Pairs the model's adapter with the tensors of a file. PEFT would only warn of those without a partner."""
    own = {short_name(name): tensor for name, tensor in module.named_parameters() if tensor.requires_grad}
    pairs: list[tuple[Tensor, Stored]] = []
    # A file may have each matrix twice; see `add_outer_names`.
    distinct = {short_name(name): (name, stored) for name, stored in read_header(path).items()}
    for name, stored in distinct.values():
        tensor = own.pop(short_name(name), None)
        if tensor is None:
            raise InputError(f"{path} has {name}, which is not a LoRA matrix of this model; merge the adapter with "
                             "PEFT's merge_and_unload, and give that model")
        if stored.spec.shape != list(tensor.shape):
            raise InputError(f"{name} has the shape {stored.spec.shape} in {path}; expected {list(tensor.shape)} for "
                             "this base model and rank")
        pairs.append((tensor, stored))
    if own:
        raise InputError(f"{path} lacks {min(own)}, which the adapter's config gives this base model")
    return pairs


def load_adapter(module: nn.Module, path: Path) -> None:
    for tensor, stored in match_adapter(module, path):
        tensor.detach().copy_(assemble(stored.pieces(), stored.spec))


def published_name(name: str) -> str:
    """Returns the name that a tensor has in the model without an adapter."""
    return name.removeprefix("base_model.model.").replace(".base_layer", "")


def save_adapter(model: Any, tensors: dict[str, Tensor], directory: Path) -> None:
    from safetensors import SafetensorError

    on_host = {name: tensor.detach().cpu() for name, tensor in tensors.items()}
    try:
        model.save_pretrained(directory, state_dict=on_host, save_embedding_layers=False)
    except SafetensorError as error:  # also for a full disk
        raise OSError(f"cannot write the adapter to {directory}: {error}") from None
    add_outer_names(model.get_base_model(), directory)
