# SPDX-License-Identifier: MIT
"""Adds the gradients of micro-batches, in the order that the library dictates.

DESIGN: every gradient is rounded to float32 before anything else happens to it, even in a process that trains alone.
The sum then has the same bits whichever members compute its terms.
"""

from collections.abc import Sequence
from typing import Any

import numpy as np

from .._elastic._member import Task
from ..errors import InputError
from ._layout import Layout, floats_at
from ._tree import Array

_NO_COUNT = np.zeros((), np.float32)
_BLOCK_FLOATS = 1 << 16  # A scaled block stays in the cache until it has been added.


def _add_along(term: Array, sums: Sequence[Array]) -> None:
    """Adds the sums to the term in their order, and leaves the result in the last of them."""
    for each in sums[:-1]:
        term += each
    np.add(sums[-1], term, out=sums[-1])


class Gradients:
    def __init__(self, layout: Layout) -> None:
        self._layout = layout
        self._stack: list[list[Array]] = []  # Each sum has an array for each slot, and then the count.
        self._spare: list[list[Array]] = []  # Sums that have been added. Fresh pages cost more than the arithmetic.
        self._block = np.empty(_BLOCK_FLOATS, np.float32)

    def arrays_of(self, gradient: Any) -> list[Array]:
        """Returns one for each slot. They may be the script's own."""
        arrays = []
        for slot in self._layout.slots:
            entry = gradient
            try:
                for key in slot.keys:
                    entry = entry[key]
                array = np.asarray(entry, np.float32)
            except (LookupError, TypeError, ValueError):
                raise InputError(f"the gradient has no array for {slot.name}; expected the form of the model") from None
            if array.shape != slot.shape or entry is None:
                shape = "is None" if entry is None else f"has the shape {array.shape}"
                raise InputError(f"the gradient of {slot.name} {shape}; expected the shape {slot.shape}")
            arrays.append(array)
        return arrays

    def add(self, task: Task, arrays: list[Array], factor: float, count: float = 0) -> None:
        """Adds `factor` times the arrays. Unless the counts of a step are all 0, its sum is divided by theirs."""
        if task.weight == 1 and factor == 1 and not count:  # It is the whole step, and is used before the script runs.
            self._stack = [[*arrays, _NO_COUNT]]
            return
        if factor == 0:  # The mean of nothing is NaN.
            arrays = [np.zeros_like(array) for array in arrays]
        del self._stack[task.depth :]
        scale = np.float32(factor)
        if not task.adds:
            *terms, _ = self._spare.pop() if self._spare else [*map(np.empty_like, arrays), _NO_COUNT]
            for array, term in zip(arrays, terms, strict=True):
                np.multiply(array, scale, out=term)
            self._stack.append([*terms, np.array(count, np.float32)])
            return
        *sums, counts = zip(*self._stack[: -task.adds - 1 : -1], strict=True)
        for array, its_sums in zip(arrays, sums, strict=True):
            self._add_scaled(array, scale, its_sums)
        _add_along(np.array(count, np.float32), counts)
        self._spare += [self._stack.pop() for _ in range(task.adds - 1)]

    def _add_scaled(self, array: Array, scale: np.float32, sums: Sequence[Array]) -> None:
        if array.size <= _BLOCK_FLOATS or not all(each.flags.c_contiguous for each in (array, *sums)):
            _add_along(np.asarray(array * scale), sums)
            return
        values, *flat_sums = (each.reshape(-1) for each in (array, *sums))
        for first in range(0, array.size, _BLOCK_FLOATS):
            block = slice(first, first + _BLOCK_FLOATS)
            term = np.multiply(values[block], scale, out=self._block[: len(values[block])])
            _add_along(term, [each[block] for each in flat_sums])

    def write_range(self, task: Task) -> None:
        self._layout.write_range(self._stack[task.part], task.first, floats_at(task.vector, task.floats))

    def take_step(self, task: Task) -> list[Array]:
        """Returns the gradient of a STEP task in the model's types. The script may change it."""
        *arrays, count = self._layout.arrays_at(task.vector) if task.vector else self._stack[0]
        self._stack = []
        if count:
            arrays = [np.asarray(array / count) for array in arrays]
        is_borrowed = bool(task.vector) and not count
        pairs = zip(arrays, self._layout.slots, strict=True)
        return [
            array.astype(slot.dtype, order="C", copy=is_borrowed or not array.flags.writeable) for array, slot in pairs
        ]
