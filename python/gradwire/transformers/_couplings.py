# SPDX-License-Identifier: MIT
"""Recognizes the common couplings of a batch's samples that a comparison of gradients can miss.

A trial's batch may lack a class, a small term may hide in the rounding of 16-bit types, and a preference loss treats
all samples alike as long as the model equals its reference.
"""
from typing import Any

from torch.nn import functional
from torch.overrides import TorchFunctionMode

_TRAINERS = ("KTOTrainer", "BCOTrainer")  # their baseline is a mean over the batch
_LOSS_TYPES = ("aot", "aot_pair", "aot_unpaired")  # of DPO; they sort the batch


def coupling_in_settings(trainer: Any) -> str:
    """Returns its name, or an empty text."""
    loss_type = getattr(trainer.args, "loss_type", None)
    names: list[Any] = [kind.__name__ for kind in type(trainer).__mro__]
    names += loss_type if isinstance(loss_type, list | tuple) else [loss_type]
    for name in names:
        if name in _TRAINERS + _LOSS_TYPES:
            return f"the loss of {name}"
    configs = (getattr(module, "config", None) for module in trainer.model.modules())
    has_router_loss = any(getattr(config, "output_router_logits", False) for config in configs)
    return "the router's auxiliary loss" if getattr(trainer, "aux_loss_enabled", has_router_loss) else ""


class CouplingCalls(TorchFunctionMode):
    """Watches the calls of PyTorch within its block."""

    found = ""  # the name of a coupling

    def __torch_function__(self, function: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        options = kwargs or {}
        is_weighted_mean = options.get("weight") is not None and options.get("reduction") == "mean"
        if is_weighted_mean and function in (functional.cross_entropy, functional.nll_loss):
            self.found = "a mean with class weights"
        return function(*args, **options)
