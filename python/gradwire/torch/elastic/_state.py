# SPDX-License-Identifier: MIT
"""What a member needs to continue, as ordinary state dicts. Frozen parameters are left out unless they have moved."""
import itertools
from typing import Any, NamedTuple

import torch
from torch import Tensor, nn

from .._console import log
from .._internals import version_of
from .._settings import IMPLEMENTATION
from .._update import Update
from ._script_state import ScriptState
from ._serialization import Origin, StateDict, check_loadable, mismatch, plain
from ._weights import Weights, plain_name


def _packed(states: list[Any]) -> Any:
    return states if len(states) > 1 else states[0] if states else None


def _unpacked(states: Any, count: int) -> list[Any]:
    return states if count > 1 else [states][:count]


def _containers_copied(value: Any, tensors: list[Tensor]) -> Any:
    """Adds the tensors that the result shares with `value` to the list. Parameter groups are copied whole."""
    if isinstance(value, Tensor):
        tensors.append(value)
    if isinstance(value, dict):
        return {key: plain(item, copy=True) if key == "param_groups" else _containers_copied(item, tensors)
                for key, item in value.items()}
    return [_containers_copied(item, tensors) for item in value] if type(value) is list else value


class Held(NamedTuple):
    """A state that the script's later changes do not affect. The optimizers' tensors are too large to copy."""

    copies: StateDict
    optimizers: list[StateDict]
    versions: list[tuple[Tensor, int]]  # of their tensors

    def is_intact(self) -> bool:
        return all(version_of(tensor) == version for tensor, version in self.versions)


class State:
    def __init__(self, model: nn.Module, weights: Weights, update: Update, script: ScriptState) -> None:
        self._model, self._weights, self._update, self._script = model, weights, update, script

    def _settings(self) -> StateDict:
        update = self._update
        return {"scheduler": _packed([plain(scheduler.state_dict(), copy=True) for scheduler in update.schedulers]),
                "scaler": update.scaler.state_dict() if update.scaler else None, "scheduled": update.scheduled}

    def check_loadable(self) -> None:
        """Fails at the start instead of when a member joins."""
        for name, value in self._settings().items():
            check_loadable(value, name)
        for optimizer in self._update.optimizers:
            check_loadable(plain(optimizer.state_dict()["param_groups"]), "the optimizer's param_groups")
        self._script.capture()

    def _capture_model(self, *, parameters: bool = True, agreed: int | None = None, copy: bool = False) -> StateDict:
        """`agreed` is the address of weights that replace this member's own."""
        weights = self._weights
        omitted = set(map(id, weights.frozen if parameters else weights.frozen + weights.parameters))
        omitted -= set(map(id, weights.moved if copy else weights.find_moved()))
        replaced = weights.copies(agreed) if agreed else {}

        def stored(value: Any) -> Any:
            return replaced[id(value)] if id(value) in replaced else plain(value, copy=copy)

        model = self._model.state_dict(keep_vars=True)  # changed in place, to keep the modules' versions
        for name, value in list(model.items()):
            if id(value) in omitted:
                del model[name]
            else:
                model[name] = stored(value)
        return {"model": model, "other_parameters": [stored(tensor) for tensor in weights.outside],
                "parameter_names": weights.names(), "has_parameters": parameters,
                "requires_grad": [parameter.requires_grad for parameter in weights.parameters]}

    def hold(self) -> Held:
        tensors: list[Tensor] = []
        optimizers = [_containers_copied(optimizer.state_dict(), tensors) for optimizer in self._update.optimizers]
        versions = [(tensor, version_of(tensor)) for tensor in tensors]
        return Held({**self._capture_model(copy=True), **self._settings(), **self._script.capture(copy=True)},
                    optimizers, versions)

    def capture(self, *, parameters: bool = True, agreed: int | None = None, held: Held | None = None) -> StateDict:
        """What is `held` takes the place of the present values."""
        optimizers = held.optimizers if held else [optimizer.state_dict() for optimizer in self._update.optimizers]
        state = {**self._capture_model(parameters=parameters, agreed=agreed), "optimizer": _packed(plain(optimizers))}
        if not held:
            return {**state, **self._settings(), **self._script.capture()}
        state["model"].update(held.copies["model"])
        return {**state, **held.copies, "model": state["model"]}

    def _own_keys(self, state: StateDict, origin: Origin) -> StateDict:
        """The saved model's tensors, under this model's names."""
        weights, names = self._weights, self._weights.names()
        for theirs, ours in itertools.zip_longest(state.get("parameter_names", names), names):
            if theirs != ours:
                raise mismatch(origin, f"parameter {theirs}", f"parameter {ours}")
        saved = {plain_name(name): value for name, value in state["model"].items()}
        optional = set(map(id, weights.frozen + ([] if state.get("has_parameters", True) else weights.parameters)))
        model = self._model.state_dict(keep_vars=True)
        for name, value in list(model.items()):
            if plain_name(name) in saved:
                model[name] = saved.pop(plain_name(name))
            elif id(value) in optional:
                del model[name]
            else:
                raise mismatch(origin, f"no {plain_name(name)}", plain_name(name))
        if saved:
            log(f"warning: the model lacks {next(iter(saved))}, which {origin or 'the group'} has; it is not loaded")
        return model

    @torch.no_grad()
    def restore(self, state: StateDict, origin: Origin) -> None:
        """Can be repeated with the same `state`, until the optimizer runs."""
        update, model = self._update, self._own_keys(state, origin)
        self._model.load_state_dict(model, strict=False)
        for parameter, value in zip(self._weights.outside, state["other_parameters"], strict=True):
            parameter.copy_(value)
        for parameter, requires_grad in zip(self._weights.parameters, state.get("requires_grad", ()), strict=False):
            parameter.requires_grad_(requires_grad)
        for buffers in self._weights.buffers:
            buffers.note_origin()
        for optimizer, saved in zip(update.optimizers, _unpacked(state["optimizer"], len(update.optimizers)),
                                    strict=True):
            for group, own in zip(saved["param_groups"], optimizer.param_groups, strict=True):
                group.update({key: value for key, value in own.items() if key in IMPLEMENTATION or key not in group})
            optimizer.load_state_dict(saved)
        for scheduler, saved in zip(update.schedulers, _unpacked(state["scheduler"], len(update.schedulers)),
                                    strict=True):
            scheduler.load_state_dict(plain(saved, copy=True))
        if update.scaler:
            update.scaler.load_state_dict(state["scaler"])
        update.scheduled = state["scheduled"]
        self._script.restore(state, origin, [*self._weights.tensors(), *self._weights.frozen])
