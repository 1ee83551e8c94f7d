# SPDX-License-Identifier: MIT
"""A language model with its adapter, and what its architecture means for the storage of its weights."""
import functools
from collections.abc import Container
from typing import Any, NamedTuple

import torch
from torch import Tensor, nn

from ...errors import InputError
from ._adapter import add_adapter, published_name, short_name
from ._architecture import (
    build,
    files_dtype,
    find_blocks,
    is_quantized,
    non_text_parts,
    quantization_of,
    uncalled_layers,
)
from ._catalog import Catalog
from ._frozen import is_linear, is_routed, is_scaled_table
from ._renaming import stored_parts
from ._scaled import MXFP4
from ._weights import Frozen, Role, Weights

_OLD_BUFFERS = (".attn.bias", ".attn.masked_bias", ".rotary_emb.inv_freq")  # which transformers once saved


class Checkpoint(NamedTuple):
    """A published model."""

    config: Any
    catalog: Catalog | None = None  # None for a model that is only measured, or is loaded already
    renamed: dict[str, list[str]] = {}  # from `find_renamed`


def _spellings(base: Any, name: str) -> list[str]:
    """Files may lack the first part of the names, or belong to a larger model that also takes images."""
    prefix = f"{base.base_model_prefix}."
    inner = name.removeprefix(prefix)
    return [name, inner, f"{prefix}language_model.{inner}", f"language_model.{name}"]


def find_renamed(config: Any, stored_names: Container[str]) -> dict[str, list[str]]:
    """Returns the `stored_parts` of the model's tensors, if the files lack any under its own name."""
    base = build(config)
    is_complete = all(any(spelling in stored_names for spelling in _spellings(base, name))
                      for name, _ in base.named_parameters())
    return {} if is_complete else stored_parts(base)


def check_stored_names(config: Any, stored_names: Container[str]) -> None:
    """Refuses a checkpoint in 4 bits whose makers have rebuilt its blocks. The index suffices for that."""
    base, renamed = build(config), find_renamed(config, stored_names)
    blocks = find_blocks(base)

    def is_stored(name: str) -> bool:
        return any(spelling in stored_names for spelling in _spellings(base, name))

    for name, _ in base.get_submodule(blocks).named_parameters(blocks) if blocks else ():
        if not is_stored(name) and not all(map(is_stored, renamed.get(name, [name]))):
            raise InputError(f"the model's 4-bit files lack the tensor {name}; expected the layout of transformers. "
                             "Use the model that it was made from, which gets 4 bits here if it needs them")


class LanguageModel(Weights):
    def __init__(self, base: Any, checkpoint: Checkpoint, lora: Any, device: torch.device,
                 seed: int | None = 0) -> None:
        """`base` is from `build`. Without `lora`, all weights that require a gradient are trained."""
        self.base, self.config, self.lora = base, checkpoint.config, lora
        self._renamed = checkpoint.renamed
        blocks = find_blocks(base)
        self.blocks: list[nn.Module] = list(base.get_submodule(blocks)) if blocks else []
        self._uncalled = set(map(base.get_submodule, uncalled_layers(base)))
        self._non_text = tuple(f"{name}." for name in non_text_parts(base))
        self._embedding, self.head = base.get_input_embeddings(), base.get_output_embeddings()
        module = base if lora is None else add_adapter(base, lora, seed)
        if is_quantized(self.config) and lora is None and any(each.requires_grad for each in base.parameters()):
            raise InputError("the model is quantized, so only an adapter can be trained; use LoRA, or the 16-bit model")
        super().__init__(module.train(), checkpoint.catalog, device)

    def is_for_text(self, name: str) -> bool:
        return not published_name(name).startswith(self._non_text)

    def trainable(self) -> dict[str, Tensor]:
        return {name: tensor for name, tensor in self.tensors().items() if tensor.requires_grad}

    def _spellings(self, name: str) -> list[str]:
        return _spellings(self.base, published_name(name))

    def _stored_parts(self, name: str) -> list[str]:
        return [self._spelled(part) or part for part in self._renamed.get(published_name(name), [])]

    def _may_be_transposed(self, name: str) -> bool:
        """transformers also tells the two layouts of this family's experts apart by their shapes."""
        return self.config.model_type == "qwen3_vl_moe" and self.tensor(name).dim() == 3

    def _find_stored(self, name: str, tensor: Tensor) -> list[str]:
        return super()._find_stored(name, tensor) if self.catalog else []

    def stored_dtype(self, name: str) -> torch.dtype | None:
        return super().stored_dtype(name) if self.catalog else files_dtype(self.config)

    def is_mxfp4(self, name: str) -> bool:
        if self.catalog:
            return super().is_mxfp4(name)
        return self.frozen[name].is_routed and quantization_of(self.config) == MXFP4

    def unused(self) -> list[str]:
        return [name for name in super().unused() if not name.endswith(_OLD_BUFFERS)]

    @functools.cached_property
    def _places_in_blocks(self) -> dict[nn.Module, tuple[nn.Module, str]]:
        return {part: (block, path) for block in self.blocks for path, part in block.named_modules()}

    def block_of(self, name: str) -> nn.Module | None:
        place = self._places_in_blocks.get(self._owners(name)[0])
        return place[0] if place else None

    def _classify(self, name: str) -> Frozen | None:
        owners, shape = self._owners(name), self._matrix_shape(name)
        is_plain = all(is_linear(part) or type(part) is nn.Embedding for part in owners)
        is_known = all(is_linear(part) or type(part) is nn.Embedding or is_scaled_table(part) for part in owners)
        first = owners[0]
        if ".altup." in name:  # Gemma 3n clamps these few weights in place
            return None
        if is_known and first not in self._uncalled:
            if all(map(is_linear, owners)) and self.head not in owners:
                return Frozen(Role.LAYER, shape, is_plain, can_quantize=True)
            # Gemma reads rows of its embedding on the device.
            stays = any(map(is_linear, owners)) or (first is self._embedding and is_scaled_table(first))
            return Frozen(Role.HEAD if stays else Role.TABLE, shape, is_plain)
        if isinstance(first, nn.Linear) and is_quantized(self.config) and not self.is_for_text(name):
            return Frozen(Role.LAYER, shape, is_plain, can_quantize=True)  # it never runs, but merging restores it
        holds_experts = len(shape) == 3 and min(shape) > 1 and not isinstance(first, nn.Conv1d)
        if len(owners) == 1 and first in self._places_in_blocks and (holds_experts or isinstance(first, nn.Linear)):
            block, path = self._places_in_blocks[first]
            within = block, f"{path}.{name.rpartition('.')[2]}".lstrip(".")
            return Frozen(Role.LAYER, shape, is_plain, can_quantize=is_plain, within=within,
                          is_routed=is_routed(first, shape))
        return None

    def gets_4_bits(self, name: str, *, with_experts: bool = False) -> bool:
        """A checkpoint in 4 bits may have kept some layers in 16 on purpose."""
        if not self.frozen[name].can_quantize or not is_quantized(self.config):
            return super().gets_4_bits(name, with_experts=with_experts)
        if self.catalog:
            return bool(self.stored_code(name))
        skipped = self.config.quantization_config.get("llm_int8_skip_modules") or ()
        # Older checkpoints have "model" and "language_model" in the opposite order.
        return not any(f".{short_name(part)}." in f".{short_name(published_name(name))}" for part in skipped)
