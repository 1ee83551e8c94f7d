# SPDX-License-Identifier: MIT
"""Takes a model apart into its arrays, compares it with other copies, and builds a model of the same form.

A model is an array, a tensor or a number, or lists, tuples and dictionaries of models. Its arrays, tensors and numbers
are its entries. An entry is named by the subscripts that lead to it, such as "['layers'][0]", so neither the order of a
dictionary nor the difference between lists and tuples matters. A list of plain numbers is one entry, as in NumPy.
A named tuple is not, since it would lose its fields.
"""

import copy
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ._tensors import is_tensor
from .errors import InputError

Shapes = dict[str, tuple[int, ...]]  # by the name of the entry
_NUMBERS = (int, float, complex, np.number, np.bool_)


def _shape_of_numbers(value: Any) -> tuple[int, ...] | None:
    """Returns None unless it is a number, or numbers in lists that are nested evenly."""
    if isinstance(value, _NUMBERS):
        return ()
    if not isinstance(value, list | tuple) or not value or hasattr(value, "_fields"):
        return None
    first = _shape_of_numbers(value[0])
    if first is None or any(_shape_of_numbers(item) != first for item in value[1:]):
        return None
    return (len(value), *first)


def is_container(model: Any) -> bool:
    """Returns whether the model holds entries, as opposed to being one."""
    if type(model) is np.ndarray:
        return False
    if isinstance(model, list | tuple):
        return _shape_of_numbers(model) is None
    return isinstance(model, Mapping)


def _children(container: Any, name: str) -> Iterator[tuple[Any, str, Any]]:
    """Yields the key, the name and the value of each item."""
    for key, value in container.items() if isinstance(container, Mapping) else enumerate(container):
        plain_key = key.item() if isinstance(key, np.generic) else key
        yield key, f"{name}[{plain_key!r}]", value


def take_apart(model: Any, name: str = "") -> dict[str, Any]:
    """Returns the entries by name, without converting or copying them. A model that is one entry has the name ""."""
    if not is_container(model):
        return {name: model}
    entries: dict[str, Any] = {}
    for _, child_name, child in _children(model, name):
        if type(child) is np.ndarray:  # A call for each would take longer than the mean of a small one.
            entries[child_name] = child
        else:
            entries |= take_apart(child, child_name)
    return entries


def check_same_shapes(copies: Sequence[Shapes], noun: str) -> None:
    """Raises InputError unless all copies have the same names and shapes. The message calls a copy `noun` N."""
    expected = copies[0]
    for number, shapes in enumerate(copies):
        if shapes == expected:
            continue
        name = next(name for name in expected | shapes if shapes.get(name) != expected.get(name))
        found, wanted = (f"has the shape {side[name]}" if name in side else "is missing" for side in (shapes, expected))
        subject = f"the entry {name}" if name else "the array"
        raise InputError(f"{subject} {found} in {noun} {number}, but {wanted} in {noun} 0; expected the same in all")


def _like(entry: Any, mean: NDArray[Any], name: str) -> Any:
    if type(entry) is np.ndarray and entry.dtype == mean.dtype:
        return mean
    if is_tensor(entry):
        dtype = entry.dtype
        if not entry.is_floating_point():
            # A counter in a state_dict keeps its type. PyTorch would truncate 6.9999 to 6.
            mean, dtype = (np.rint(mean), dtype) if name else (mean, None)
        return sys.modules["torch"].as_tensor(mean).to(device=entry.device, dtype=dtype)
    if isinstance(entry, np.ndarray | np.generic) and entry.dtype.kind == "f":
        mean = mean.astype(entry.dtype.type, copy=False)
    if isinstance(entry, np.generic):
        return mean[()]
    return float(mean) if isinstance(entry, _NUMBERS) else mean


def put_together(
    model: Any, means: Mapping[str, NDArray[Any]], name: str = "", like: Callable[[Any, NDArray[Any], str], Any] = _like
) -> Any:
    """Returns a model of the same form, whose entries are the floating-point arrays `means`. It may share their memory.

    Each entry keeps its kind, device and floating-point type. Integer tensors in a container are rounded and keep their
    type, as a state_dict needs. Other integers become floating-point numbers, as in np.average.
    `like` replaces these rules.
    """
    if not is_container(model):
        return like(model, np.asarray(means[name]), name)
    items = {key: put_together(child, means, child_name, like) for key, child_name, child in _children(model, name)}
    if isinstance(model, dict):
        result = copy.copy(model)  # This keeps the class, and the versions that PyTorch attaches to a state_dict.
        for key, item in items.items():  # The update of a Counter would add.
            result[key] = item
        return result
    if isinstance(model, Mapping):
        return items
    if isinstance(model, tuple):
        return getattr(model, "_make", tuple)(items.values())
    return list(items.values())
