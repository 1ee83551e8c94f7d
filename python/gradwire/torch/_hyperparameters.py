# SPDX-License-Identifier: MIT
"""The numbers in the optimizers' parameter groups, such as learning rates, which a script may assign."""
import math
import numbers
from collections.abc import Sequence
from typing import Any, NamedTuple

from torch import Tensor
from torch.optim import Optimizer


class _Slot(NamedTuple):
    """Loading a state replaces the groups, so they are looked up each time."""

    optimizer: Optimizer
    group: int
    key: str
    item: int | None  # within a tuple such as `betas`


def _is_number(value: Any) -> bool:
    if isinstance(value, Tensor):
        return value.numel() == 1 and value.is_floating_point()
    return isinstance(value, float) or (isinstance(value, numbers.Real) and not isinstance(value, bool))


def _items(value: Any) -> list[int | None]:
    if isinstance(value, tuple | list):
        return [index for index, item in enumerate(value) if _is_number(item)]
    return [None] if _is_number(value) else []


def _value(slot: _Slot) -> Any:
    value: Any = slot.optimizer.param_groups[slot.group].get(slot.key)
    return value if slot.item is None else value[slot.item]


class Hyperparameters:
    """Those that exist when it is made."""

    def __init__(self, optimizers: Sequence[Optimizer]) -> None:
        self._slots = [_Slot(optimizer, index, key, item) for optimizer in optimizers
                       for index, group in enumerate(optimizer.param_groups)
                       for key in sorted(group.keys() - {"params"}) for item in _items(group[key])]
        self.names = [slot.key if slot.item is None else f"{slot.key}[{slot.item}]" for slot in self._slots]
        self.groups = [slot.group for slot in self._slots]  # of each, within its optimizer

    def read(self) -> list[float]:
        """math.nan stands for what is no longer a number. Being one object, it leaves such lists equal."""
        return [float(value) if _is_number(value) else math.nan for value in map(_value, self._slots)]

    def write(self, values: Sequence[float]) -> None:
        for slot, new in zip(self._slots, values, strict=True):
            old, group = _value(slot), slot.optimizer.param_groups[slot.group]
            if math.isnan(new) or (_is_number(old) and float(old) == new):
                continue
            if isinstance(old, Tensor):
                old.fill_(new)
                continue
            value = int(new) if isinstance(old, int) and new.is_integer() else new
            if slot.item is None:
                group[slot.key] = value
            else:
                items = list(group[slot.key])
                items[slot.item] = value
                group[slot.key] = type(group[slot.key])(items)
