# SPDX-License-Identifier: MIT
"""Finds objects of the script that change in training, but that Elastic was not given.

An optimizer does not know its schedulers, nor a model its copies. So this asks the garbage collector for all objects.
"""
import gc
import re
import time
import weakref
from collections.abc import Iterator
from typing import Any

from torch import nn
from torch.optim import Optimizer
from torch.optim.lr_scheduler import LRScheduler

from ..._internals import tensors_in, uncompiled
from ..._update import Update
from ._findings import Findings
from .._fingerprints import fingerprints
from .._script_state import ScriptState
from .._weights import Weights, optimized_by

_COST_RATIO = 200  # of the time between searches to the time that one takes
_AVERAGE = re.compile(r"AveragedModel|MovingAverage|Ema(?![a-z])|(?<![A-Z])EMA")  # in the names of classes
_UNSHARED = "neither shared nor saved, so it starts again on a new member and after resuming; give it in state="
_Finding = tuple[weakref.ref[Any], str, bool]  # an object, the problem, and whether that changes this run's result


def _shapes(module: nn.Module) -> list[Any]:
    return [parameter.shape for parameter in module.parameters() if not nn.parameter.is_lazy(parameter)]


class Discovery:
    def __init__(self, model: nn.Module, weights: Weights, update: Update, script: ScriptState,
                 warnings: Findings, *, is_in_group: bool) -> None:
        self._model, self._weights, self._update = uncompiled(model), weights, update
        self._script, self._warnings, self._is_in_group = script, warnings, is_in_group
        self._optimizers: weakref.WeakSet[Optimizer] | None = None  # that the first search found
        self._copies: weakref.WeakKeyDictionary[nn.Module, list[int]] = weakref.WeakKeyDictionary()  # of the model
        self._due = 0.0

    def _is_sought(self, kind: type) -> bool:
        is_average = _AVERAGE.search(kind.__name__) and hasattr(kind, "state_dict")
        return bool(is_average) or kind is type(self._model) or issubclass(kind, LRScheduler | Optimizer)

    def _objects(self) -> list[Any]:
        """One pass, which takes a few tenths of a second with a large library imported."""
        found, is_sought = [], {}
        for each in gc.get_objects():
            if (kind := id(type(each))) not in is_sought:
                is_sought[kind] = self._is_sought(type(each))
            if is_sought[kind]:
                found.append(each)
        return found

    def _new_optimizers(self, found: list[Optimizer]) -> Iterator[_Finding]:
        """One that wraps ours, or that ours wraps, was there from the start."""
        if self._optimizers is None:
            self._optimizers = weakref.WeakSet(found)
        for each in found:
            is_unused = each not in self._optimizers and hasattr(each, "param_groups") and not each.state
            if is_unused and any(map(self._weights.name_of, optimized_by([each]))):
                problem = (f"the script has made a new {type(each).__name__} for the model, but run.step() still uses "
                           "the first optimizer; to change it, start a new block")
                yield weakref.ref(each), problem, True

    def _is_of_model(self, average: Any) -> bool:
        """It may also belong to a different model, such as a frozen autoencoder."""
        shapes = {tensor.shape for tensor in tensors_in(average.state_dict())}
        return all(each.shape in shapes for each in self._weights.parameters if each.requires_grad)

    def _unshared(self, found: list[Any]) -> Iterator[_Finding]:
        """An average misses the steps that only other members compute. A copy misses what preceded a loaded state."""
        has_loaded = self._script.loads > 0
        given, shapes = self._script.parts() | set(map(id, self._model.modules())), _shapes(self._model)
        for each in (each for each in found if id(each) not in given):
            if type(each) is not type(self._model):
                if _AVERAGE.search(type(each).__name__) and hasattr(each, "__weakref__"):
                    is_wrong = (self._is_in_group or has_loaded) and self._is_of_model(each)
                    yield weakref.ref(each), f"the script's {type(each).__name__} is {_UNSHARED}", is_wrong
            elif _shapes(each) == shapes:
                now = fingerprints(list(each.parameters()))
                if self._copies.setdefault(each, now) != now:
                    yield weakref.ref(each), f"a copy of the model changes, but is {_UNSHARED}", has_loaded

    def _findings(self) -> list[_Finding]:
        found = self._objects()
        self._script.adopt_schedulers([each for each in found if isinstance(each, LRScheduler)], self._update)
        return [*self._new_optimizers([each for each in found if isinstance(each, Optimizer)]), *self._unshared(found)]

    def search_at_end(self, loops: int) -> None:
        """With one loop and no copy of the model, the first search has seen everything."""
        if loops > 1 or self._copies:
            self.search(is_needed=True)

    def search(self, *, is_needed: bool) -> None:
        """Unless `is_needed`, only now and then."""
        start = time.monotonic()
        if not is_needed and start < self._due:
            return
        findings = [(reference, line, is_wrong) for reference, line, is_wrong in self._findings()
                    if is_wrong or line not in self._warnings]
        if findings:
            gc.collect()  # they may be left from an earlier run
        for reference, line, is_wrong in findings:
            if reference() is not None and is_wrong:
                self._warnings.refuse(line)
            elif reference() is not None:
                self._warnings.once(line, line)
        self._due = start + _COST_RATIO * (time.monotonic() - start)
