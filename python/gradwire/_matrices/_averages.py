# SPDX-License-Identifier: MIT
"""The operands of `average`: arrays of one shape, or whole models."""

import itertools
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

import numpy as np
from numpy.typing import ArrayLike, NDArray

from .. import _whole_models
from ..errors import InputError
from . import _arithmetic
from ._call import Call, Pending
from ._values import FLOAT32, FLOAT64, Value, refuse_unsupported, result_dtype, entry_value, view_of

Mean = Callable[[list[Value]], NDArray[Any]]
ShortMeans = Callable[[dict[str, list[Any]]], dict[str, NDArray[Any]]]  # from the terms of each entry


def list_copies(given: Iterable[Any]) -> list[Any]:
    if not isinstance(given, list | tuple):
        refuse_unsupported(given)
    if isinstance(given, Mapping):
        raise InputError(f"expected a list of arrays or of models, not one {type(given).__name__}")
    copies = list(given)
    if not copies:
        raise InputError("expected at least one array")
    return copies


def are_models(copies: Sequence[Any], out: NDArray[Any] | None) -> bool:
    has_containers = any(type(copy) is not np.ndarray and _whole_models.is_container(copy) for copy in copies)
    if has_containers and out is not None:
        raise InputError("out is for the mean of arrays; the mean of models is a new model")
    return has_containers


def _shape_in_order_of(first: Value, value: Value) -> tuple[int, ...]:
    """xarray's dimensions are matched by name, so their order may differ."""
    names, wanted = ([axis.name for axis in each.axes] for each in (value, first))
    if len(set(names)) < len(names) or Counter(names) != Counter(wanted):
        return value.shape
    return tuple(value.shape[names.index(name)] for name in wanted)


def terms_of(arrays: Sequence[Any], convert: Callable[[Any], Value]) -> list[Value]:
    values = list(map(convert, arrays))
    are_labelled = all(value.axes for value in values)
    shapes = [_shape_in_order_of(values[0], value) if are_labelled else value.shape for value in values]
    _whole_models.check_same_shapes([{"": shape} for shape in shapes], "operand")
    return values


class Models:
    """Copies of a model, with the same entries."""

    def __init__(self, copies: Sequence[Any], short_means: ShortMeans = lambda terms: {}) -> None:
        """An entry that `short_means` averages is valid, and is neither converted nor checked."""
        self._first = copies[0]
        given = [_whole_models.take_apart(copy) for copy in copies]
        self._means = means = short_means({name: [of_copy.get(name) for of_copy in given] for name in given[0]})
        entries = [
            {name: entry_value(name, entry) for name, entry in of_copy.items() if name not in means}
            for of_copy in given
        ]
        shapes = [{name: value.shape for name, value in of_copy.items()} for of_copy in entries]
        _whole_models.check_same_shapes(shapes, "model")
        self._count = len(copies)
        self._terms = {name: [of_copy[name] for of_copy in entries] for name in entries[0]}

    def average(self, mean: Mean) -> Any:
        means = self._means | {name: mean(terms) for name, terms in self._terms.items()}
        return _whole_models.put_together(self._first, means)

    def _bulk(self) -> tuple[list[str], np.dtype[Any]]:
        """Returns the entries of the type that has most of the elements, and that type."""
        names: dict[np.dtype[Any], list[str]] = {FLOAT32: [], FLOAT64: []}
        for name, terms in self._terms.items():
            if not any(term.axes for term in terms):
                names[result_dtype(terms)].append(name)
        dtype = max(names, key=lambda dtype: sum(self._terms[name][0].size for name in names[dtype]))
        return names[dtype], dtype

    def request(self, call: Call, weights: ArrayLike | None, mean: Mean) -> Pending[Any]:
        """Sends each model as one vector. `mean` gets the entries that do not fit it, such as integer counters."""
        names, dtype = self._bulk()
        ends = list(itertools.accumulate(self._terms[name][0].size for name in names))
        places = {name: slice(end - self._terms[name][0].size, end) for name, end in zip(names, ends, strict=True)}
        means = self._means | {name: mean(terms) for name, terms in self._terms.items() if name not in places}
        vectors = np.empty((self._count, ends[-1] if ends else 0), dtype)
        for name, place in places.items():
            for vector, term in zip(vectors, self._terms[name], strict=True):
                vector[place].reshape(term.shape)[...] = term.array()
        pending = _arithmetic.combine(call, "average", list(map(view_of, vectors)), weights, None)

        def wait() -> Any:
            vector = pending.wait()
            means.update({name: vector[place].reshape(self._terms[name][0].shape) for name, place in places.items()})
            return _whole_models.put_together(self._first, means)

        return Pending(wait, call)
