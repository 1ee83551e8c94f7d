# SPDX-License-Identifier: MIT
"""The frozen weights that need a different treatment from a base model's, which members compare and do not send."""
from typing import Any

from torch import Tensor, nn

from ..torch.elastic._interface import hash_without_types


def _frozen_in(model: nn.Module, part: str) -> list[nn.Parameter]:
    if not hasattr(model, "peft_config"):
        return []
    return [each for name, each in model.named_parameters() if part in name.split(".") and not each.requires_grad]


def _reference_adapter(model: nn.Module) -> list[nn.Parameter]:
    """TRL's copy of the adapter as it was before training."""
    return _frozen_in(model, "ref") if "ref" in getattr(model, "peft_config", ()) else []


def random_copies(model: nn.Module) -> list[Tensor]:
    """Those that differ between processes unless the script sets a seed. PEFT keeps a new head's unused original."""
    return [*_reference_adapter(model), *_frozen_in(model, "original_module")]


def reference_state(trainer: Any) -> dict[str, Any]:
    """The entries of Elastic's `state` for the reference of DPO and its like. Members compare the entries' names."""
    state: dict[str, Any] = {}
    if adapter := _reference_adapter(trainer.model):
        state["reference adapter"] = nn.ParameterList(adapter)
    model = getattr(trainer, "ref_model", None)
    if isinstance(model, nn.Module) and getattr(trainer.args, "sync_ref_model", False):  # it follows the trained one
        state["reference model"] = model
    elif isinstance(model, nn.Module):
        state[f"reference model with hash {hash_without_types(list(model.parameters())):08x}"] = {}
    return state
