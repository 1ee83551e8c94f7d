# SPDX-License-Identifier: MIT
"""Judges whether a run fine-tunes, in which case mode auto takes no local steps.

A wrong yes costs only speed, and a wrong no costs loss, so one sign is enough. Members need not judge alike: the run
fine-tunes if any of them says so.
"""

from collections.abc import Sequence

from torch import Tensor, nn

from ..._internals import is_loaded_by_transformers
from .._fingerprints import is_plain

_FROZEN_LAYERS_MIN = 0.05  # of the model's values; less may be a fixed filter or projection
_FROZEN_TABLES_MIN = 0.5  # likewise; less may be a table of positions


def _varies(tensor: object) -> bool:
    if not (isinstance(tensor, Tensor) and is_plain(tensor)):
        return False
    values = tensor.detach().flatten()
    return bool((values != values[:1]).any())


def _norm_layers(model: nn.Module) -> list[nn.Module]:
    """Returns those with a scale. They have no common base class, and most libraries define their own."""
    named = [module for module in model.modules() if "Norm" in type(module).__name__]
    scales = [dict(module.named_parameters(recurse=False)).get("weight") for module in named]
    return [module for module, scale in zip(named, scales, strict=True) if scale is not None and scale.dim() == 1]


def _is_trained(norm: nn.Module) -> bool:
    """Each of these starts as a constant. Some scripts draw the scale at random, and a forward pass moves the mean."""
    tensors = [getattr(norm, name, None) for name in ("weight", "bias", "running_mean")]
    return all(_varies(tensor) for tensor in tensors if isinstance(tensor, Tensor))


def has_trained_weights(model: nn.Module) -> bool:
    """Call it before the run's own checkpoint is loaded."""
    if any(is_loaded_by_transformers(parameter) and parameter.dim() == 1 for parameter in model.parameters()):
        return True
    # A model that is built from a published configuration has a name too, so norm layers decide where there are any.
    if any(vars(module).get("name_or_path") and not _norm_layers(module) for module in model.modules()):
        return True
    return any(map(_is_trained, _norm_layers(model)))


def has_frozen_base(model: nn.Module, frozen: Sequence[Tensor]) -> bool:
    """Returns whether so much is frozen that it must have been trained before."""
    of_layers = {
        id(parameter)
        for module in model.modules()
        for name, parameter in module.named_parameters(recurse=False)
        if "weight" in name and not isinstance(module, nn.Embedding | nn.EmbeddingBag)
    }
    values = sum(parameter.numel() for parameter in model.parameters())
    frozen_values = sum(parameter.numel() for parameter in frozen)
    in_layers = sum(parameter.numel() for parameter in frozen if id(parameter) in of_layers)
    return in_layers > _FROZEN_LAYERS_MIN * values or frozen_values > _FROZEN_TABLES_MIN * values
