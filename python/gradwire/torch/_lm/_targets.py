# SPDX-License-Identifier: MIT
"""Chooses what an adapter covers: linear layers, and on request the routed experts of a mixture."""

from collections.abc import Iterable, Sequence
from typing import Any

from torch import nn

from ...errors import InputError
from ._architecture import non_text_parts, uncalled_layers
from ._frozen import is_routed, is_transposed

_ALL_LINEAR, _EXPERTS = "all-linear", "experts"
# In some families, PEFT takes these names to mean the routed experts and their router too.
_AMBIGUOUS = ("gate", "gate_proj", "up_proj", "down_proj", "w1", "w2", "w3")


def _ending(name: str, parts: int) -> str:
    return ".".join(name.split(".")[-parts:])


def _matching(target: str, names: Iterable[str]) -> list[str]:
    return [name for name in names if f".{name}".endswith(f".{target}")]


def _matching_experts(target: str, stacks: list[str]) -> list[str]:
    """transformers joins the gate_proj and the up_proj that the files have for each expert."""
    if target == _EXPERTS:
        return stacks
    joined = target.replace("up_proj", "gate_up_proj").replace("gate_proj", "gate_up_proj")
    return _matching(target, stacks) or _matching(joined, stacks)


def _only_linear(target: str, layers: list[str]) -> set[str]:
    """Returns names that select the target's linear layers, and no experts."""
    if target == _ALL_LINEAR:
        return {name for last in {_ending(layer, 1) for layer in layers} for name in _only_linear(last, layers)}
    return {_ending(name, 2) if target in _AMBIGUOUS else target for name in _matching(target, layers)}


def _candidates(base: Any) -> tuple[list[str], list[str]]:
    """Returns the names of the linear layers and of the experts' weights that text would train."""
    left_out = tuple(f"{name}." for name in (*non_text_parts(base), *uncalled_layers(base)))
    head = base.get_output_embeddings()
    layers, stacks = [], []
    for name, part in base.named_modules():
        if part is head or f"{name}.".startswith(left_out):
            continue
        if isinstance(part, nn.Linear) or is_transposed(part):
            layers.append(name)
        stacks += [key for key, weight in part.named_parameters(name, recurse=False) if is_routed(part, weight.shape)]
    return layers, stacks


def target_options(base: Any, targets: Sequence[str] = ()) -> dict[str, Any]:
    """Returns the options of LoraConfig for the names of --targets. By default, routed experts are left out."""
    layers, stacks = _candidates(base)
    if list(targets) == [_ALL_LINEAR] or not (targets or stacks):
        return {}
    not_linear = [target for target in targets if not _only_linear(target, layers)]
    for target in not_linear:
        if not _matching_experts(target, stacks):  # PEFT ignores a misspelled name as long as a different one matches
            known = ", ".join(dict.fromkeys(_ending(name, 1) for name in layers))
            experts = f", or {_EXPERTS}" if stacks else ""
            raise InputError(f"--targets names {target}; expected inner linear layers of the model: {known}{experts}")
    if targets and not not_linear and _ALL_LINEAR not in targets:
        return {"target_modules": list(targets)}

    modules = {name for target in targets or [_ALL_LINEAR] for name in _only_linear(target, layers)}
    parameters = {
        _ending(name, max(2, len(target.split("."))))
        for target in targets
        for name in _matching_experts(target, stacks)
    }
    return {"target_modules": sorted(modules)} | ({"target_parameters": sorted(parameters)} if parameters else {})
