# SPDX-License-Identifier: MIT
"""Addresses the values inside `state=` by their keys, and notices their changes without reading large ones."""

import copy
import enum
import itertools
import weakref
from collections.abc import Iterator, Mapping
from typing import Any

import torch
from torch import Tensor, nn

from .._internals import version_of
from ._script_state import Uncompared, has_state_dict

Keys = tuple[str | int, ...]

_BRANCH_MAX = 256  # A dict with more keys counts as one value.
_COMPARED_ITEMS = 64  # Of such a dict or a list, only the length and so many items at the end are compared.


class Mark(enum.Enum):
    """Stands in for a value."""

    ABSENT = "absent"
    BRANCH = "branch"  # It is a dict, whose values are entries of their own.
    OMITTED = "omitted"  # It holds tensors, and was too large to send.


class _Version:
    """Is equal for the same tensor, as long as no operation has changed that."""

    def __init__(self, tensor: Tensor) -> None:
        self._tensor = weakref.ref(tensor)
        self._number = 0 if tensor.is_inference() else version_of(tensor)

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, _Version) or self._tensor() is None:
            return False
        return self._tensor() is other._tensor() and self._number == other._number


def _signature(value: Any) -> Any:
    if isinstance(value, Tensor):
        return repr(value.item()) if value.ndim == 0 and not value.is_meta else _Version(value)
    if isinstance(value, nn.Module):
        return [_Version(tensor) for tensor in (*value.parameters(), *value.buffers())]
    if isinstance(value, torch.Generator):
        return value.get_state().numpy().tobytes()
    if has_state_dict(value):
        return _signature(value.state_dict())
    if isinstance(value, dict | list | tuple):
        items = reversed(value.items()) if isinstance(value, dict) else reversed(value)
        return [len(value), *map(_signature, itertools.islice(items, _COMPARED_ITEMS))]
    return repr(value)  # Unlike NaN itself, its text is equal to itself.


def _signatures(value: Any, keys: Keys) -> Iterator[tuple[Keys, Any]]:
    if isinstance(value, Uncompared):
        value = value.followed_state()
    elif has_state_dict(value) and not isinstance(value, nn.Module):
        value = value.state_dict()
    if isinstance(value, dict) and len(value) <= _BRANCH_MAX and all(type(key) in (str, int) for key in value):
        yield keys, Mark.BRANCH
        for key, item in value.items():
            yield from _signatures(item, (*keys, key))
    else:
        yield keys, _signature(value)


def signatures(objects: Mapping[str, Any]) -> dict[Keys, Any]:
    """Returns something for each entry that differs after a change. It is comparable only within this process."""
    return dict(entry for name, value in objects.items() for entry in _signatures(value, (name,)))


def value_at(contents: Any, keys: Keys) -> Any:
    for key in keys:
        if not isinstance(contents, dict) or key not in contents:
            return Mark.ABSENT
        contents = contents[key]
    return contents


def _with_value(contents: Any, keys: Keys, value: Any) -> Any:
    if not keys and value is Mark.BRANCH:
        return contents if isinstance(contents, dict) else {}
    if not keys:
        return value
    if not isinstance(contents, dict):
        return contents
    changed, key = copy.copy(contents), keys[0]
    changed[key] = _with_value(contents.get(key, Mark.ABSENT), keys[1:], value)
    if changed[key] is Mark.ABSENT:
        del changed[key]
    return changed


def with_values(contents: dict[str, Any], values: Mapping[Keys, Any]) -> dict[str, Any]:
    """Returns a copy that has these values. It shares all else with the original."""
    for keys in sorted(values, key=len):
        contents = _with_value(contents, keys, values[keys])
    return contents
