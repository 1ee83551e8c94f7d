# SPDX-License-Identifier: MIT
"""Predicts the count that a script will give to `run.step()`.

A *measure* is a number that is known before the forward pass, such as the samples or the labels. The prediction comes
from the measure that has been proportional to the count for the most micro-batches in a row.
"""
import itertools
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

import numpy as np
import torch
from torch import Tensor

from ._fingerprints import is_plain

_IGNORED_LABEL = -100
_LABEL_DTYPES = (torch.int64, torch.int32, torch.bool)
_PARTS_MAX = 16  # of one list or mapping in a micro-batch; a longer one holds samples, and not their fields


class Contents(NamedTuple):
    """What is known about a micro-batch before the script gets it."""

    data: Any
    samples: int
    cost: float | None  # the sum over its samples, in a loop with costs


def _label_measures(data: Any, path: str) -> Iterator[tuple[str, float]]:
    """Leaves out tensors on a device, since reading them would wait for it."""
    if isinstance(data, Mapping | list | tuple):
        parts = data.items() if isinstance(data, Mapping) else enumerate(data)
        for key, part in itertools.islice(parts, _PARTS_MAX):
            yield from _label_measures(part, f"{path}[{key}]")
    elif isinstance(data, Tensor) and data.is_cpu and data.dtype in _LABEL_DTYPES:
        if not is_plain(data) or data.is_nested:
            return
        for ignored in (_IGNORED_LABEL, 0):  # 0 is the padding of an attention mask
            is_counted = np.atleast_1d(data.numpy() != ignored)
            yield f"{path} without {ignored}", int(np.count_nonzero(is_counted))
            yield f"{path} without {ignored}, shifted", int(np.count_nonzero(is_counted[..., 1:]))


def _measures(contents: Contents) -> dict[str, float]:
    """Of measures that fit equally well, the earlier one is used."""
    measures: dict[str, float] = {}
    if contents.cost is not None:
        measures = {"cost": contents.cost, "cost, shifted": contents.cost - contents.samples}
    measures.update(_label_measures(contents.data, "data"))
    return measures | {"samples": contents.samples, "constant": 1}


class _Rule(NamedTuple):
    measure: float  # in the latest micro-batch, as is the count
    given_count: float
    matches: int  # micro-batches in a row

    def count_for(self, measure: float) -> float:
        return measure if self.measure == self.given_count else self.given_count * measure / self.measure


class CountPredictor:
    def __init__(self) -> None:
        self._rules: dict[str, _Rule] = {}
        self._measures: dict[str, float] = {}  # of the current micro-batch
        self._has_counts = True

    def predict(self, contents: Contents) -> float | None:
        """Returns None if the script gives no count, and 0 if no rule fits."""
        self._measures = _measures(contents) if self._has_counts else {}
        if not self._has_counts:
            return None
        fitting = [name for name, rule in self._rules.items() if rule.matches and name in self._measures]
        if not fitting:
            return 0
        best = max(fitting, key=lambda name: self._rules[name].matches)
        return self._rules[best].count_for(self._measures[best])

    def learn(self, count: float | None) -> None:
        """Takes the true count of the micro-batch that `predict` has seen last."""
        earlier, self._rules = self._rules, {}
        self._has_counts = count is not None
        if count is None:
            return
        for name, measure in self._measures.items():
            if measure <= 0:
                continue
            rule = earlier.get(name)
            if rule:
                matches = rule.matches + 1 if rule.count_for(measure) == count else 0
            else:
                matches = int(measure == count)
            self._rules[name] = _Rule(measure, count, matches)
