# SPDX-License-Identifier: MIT
"""The optimizer of one rank's parameters, with its state by parameter name, so that a new split can take it over."""
import functools
import math
from collections.abc import Callable
from typing import Any

import torch
from torch import Tensor, nn
from torch.optim import Optimizer
from torch.optim.lr_scheduler import LRScheduler

from ...errors import InputError
from .._common._settings import optimizer_lines, scheduler_lines, text
from .._hyperparameters import Hyperparameters
from .._internals import multiply_all
from .._optimizer_state import load_exactly
from .._update import Update

MakeOptimizer = Callable[[list[nn.Parameter]], Optimizer]
MakeScheduler = Callable[[Optimizer], LRScheduler]
State = dict[str, dict[str, Any]]  # by parameter name and key
_PROBE_VALUES = 4096
_OF_GROUP = "group "  # before a key: it is of the parameter's group, which a new split may divide
_NESTED = " / "  # between the keys of nested dicts, in which bitsandbytes stores its state


def _flattened(entries: dict[Any, Any]) -> dict[Any, Any]:
    flat = {}
    for key, value in entries.items():
        if isinstance(value, dict) and value and all(isinstance(inner, str) for inner in value):
            flat.update({f"{key}{_NESTED}{inner}": item for inner, item in _flattened(value).items()})
        else:
            flat[key] = value
    return flat


def _nested(flat: dict[str, Any]) -> dict[str, Any]:
    entries: dict[str, Any] = {}
    for path, value in flat.items():
        *outer, key = path.split(_NESTED)
        functools.reduce(lambda inner, step: inner.setdefault(step, {}), outer, entries)[key] = value
    return entries


class Recipe:
    """Tries the script's functions on small parameters, to learn the settings and the size of the state."""

    def __init__(self, optimizer: MakeOptimizer, scheduler: MakeScheduler | None, clip: float | None,
                 trainable: list[Tensor]) -> None:
        if not callable(optimizer) or not (scheduler is None or callable(scheduler)):
            raise InputError("optimizer and scheduler must be functions, because the parameters do not exist yet; "
                             "for example, optimizer=lambda parameters: torch.optim.AdamW(parameters, 1e-4)")
        if not trainable:
            raise InputError("the model has no trainable parameters")
        self._optimizer, self._scheduler, self.clip = optimizer, scheduler, clip
        probes = [nn.Parameter(torch.ones([round(_PROBE_VALUES ** (1 / max(dimensions, 1)))] * dimensions))
                  for dimensions in sorted({tensor.dim() for tensor in trainable})]
        update = self.make(probes, clip)
        self.lines = [f"clip: {text(clip)}", *optimizer_lines(update.optimizer), *scheduler_lines(update.scheduler)]
        for probe in probes:
            probe.grad = torch.ones_like(probe)
        update.optimizer.step()
        values = [value for state in update.optimizer.state_dict()["state"].values()
                  for value in _flattened(state).values()]
        if not all(isinstance(value, Tensor | int | float | str | None) for value in values):
            raise InputError(f"{type(update.optimizer).__name__} keeps more than tensors and numbers for a parameter")
        self.state_ratio = (sum(value.nbytes for value in values if isinstance(value, Tensor))
                            / sum(probe.nbytes for probe in probes))
        self._shapes = [probe.shape for probe in probes]

    def _adapted(self, gradient: float) -> list[float]:
        probes = [nn.Parameter(torch.ones(shape)) for shape in self._shapes]
        optimizer = self.make(probes).optimizer
        for _ in range(2):
            for probe in probes:
                probe.grad = torch.full_like(probe, gradient)
            optimizer.step()
        return Hyperparameters([optimizer]).read()

    def adapts_to_all(self) -> bool:
        """Whether the optimizer derives a setting from the gradients of all its parameters, as Prodigy does."""
        return self._adapted(1) != self._adapted(3)

    def make(self, parameters: list[Any], clip: float | None = None) -> Update:
        optimizer = self._optimizer(parameters)
        return Update(optimizer, self._scheduler(optimizer) if self._scheduler else None, None, clip)


class Part:
    """A rank may have nothing to train."""

    def __init__(self, recipe: Recipe, parameters: dict[str, Tensor]) -> None:
        self._clip, self._parameters = recipe.clip, list(parameters.values())
        self._update = recipe.make(self._parameters) if parameters else None
        names = {id(parameter): name for name, parameter in parameters.items()}
        groups = self._update.optimizer.param_groups if self._update else []
        self._names = [names[id(parameter)] for group in groups for parameter in group["params"]]
        self._groups = [[names[id(parameter)] for parameter in group["params"]] for group in groups]
        self._numbers = Hyperparameters([self._update.optimizer] if self._update else [])

    def state(self) -> State:
        states = self._update.optimizer.state_dict()["state"] if self._update else {}
        state = {name: _flattened(states.get(index, {})) for index, name in enumerate(self._names)}
        for group, key, value in zip(self._numbers.groups, self._numbers.names, self._numbers.read(), strict=True):
            for name in self._groups[group] if math.isfinite(value) else ():
                state[name][_OF_GROUP + key] = value
        return state

    def restore(self, state: State, step: int) -> None:
        """The scheduler needs no state: it is replayed."""
        if not self._update or not state:
            return
        states = {index: {key: value for key, value in state.get(name, {}).items() if not key.startswith(_OF_GROUP)}
                  for index, name in enumerate(self._names)}
        optimizer = self._update.optimizer
        load_exactly(optimizer, {**optimizer.state_dict(),
                                 "state": {index: _nested(own) for index, own in states.items() if own}})
        self._update.catch_up(step)
        firsts = [state.get(names[0], {}) if names else {} for names in self._groups]
        self._numbers.write([firsts[group].get(_OF_GROUP + key, math.nan)
                             for group, key in zip(self._numbers.groups, self._numbers.names, strict=True)])

    def gradient_norm(self) -> float:
        return float(nn.utils.get_total_norm([tensor.grad for tensor in self._parameters if tensor.grad is not None]))

    def step(self, number: int, norm: float, divisor: float) -> None:
        """First divides the gradients by `divisor`. `norm` is that of all ranks' gradients before that."""
        if self._update:
            if divisor != 1:
                multiply_all([tensor.grad for tensor in self._parameters if tensor.grad is not None], 1 / divisor)
            if self._clip is not None:
                nn.utils.clip_grads_with_norm_(self._parameters, self._clip, torch.tensor(norm / divisor))
            self._update.apply(self._parameters, number)
        for parameter in self._parameters:
            parameter.grad = None
        if self._update:
            self._update.call_own_zero_grad()
