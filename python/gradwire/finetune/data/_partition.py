# SPDX-License-Identifier: MIT
"""Decides which samples are trained on, and which are held out.

A unit is a run of samples that stay on one side: those of a record, or a single window of a long text. Two units are
copies if they have the same tokens, whichever layout and unused fields their records had.
"""

import hashlib
import itertools
import math
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ..._terminal import counted
from .._settings import DEFAULT_VALIDATION

_DEFAULT_FRACTION = 0.05

Indices = NDArray[np.int64]


class Partition(NamedTuple):
    training: Indices  # of samples
    validation: Indices
    held_units: Indices
    notes: list[str]
    warnings: list[str]


class Units:
    def __init__(self, words: NDArray[np.uint32], spans: Indices, further: Indices, noun: str) -> None:
        """`further` are the samples that belong to the unit of the one before. `noun` names a unit for the user."""
        self.firsts = np.delete(np.arange(len(spans) + 1), further)  # It ends with the number of samples.
        self._sizes, self._noun = np.diff(self.firsts), noun
        self.starts, self.ends = spans[self.firsts[:-1], 0], spans[self.firsts[1:] - 1, 1]
        stored = words.data
        bounds = zip(self.starts, self.ends, strict=True)
        digests = (hashlib.blake2b(stored[start:end], digest_size=8).digest() for start, end in bounds)
        self._keys = np.fromiter(map(int.from_bytes, digests), np.uint64, len(self._sizes))

    def _distinct(self, first: int = 0) -> Indices:
        return first + np.sort(np.unique(self._keys[first:], return_index=True)[1])

    def _within_default(self, units: Indices) -> Indices:
        earlier_samples = np.cumsum(self._sizes[units]) - self._sizes[units]
        return units[earlier_samples < DEFAULT_VALIDATION]

    def _partition(self, held: Indices, end: int, notes: list[str], *, drops_copies: bool = True) -> Partition:
        """Trains on the other units before `end`."""
        is_trained = np.arange(len(self._keys)) < end
        is_trained[held] = False
        is_copy = is_trained & np.isin(self._keys, self._keys[held])
        copies, warnings = counted(int(is_copy.sum()), f"duplicate {self._noun}"), []
        if is_copy.any() and drops_copies and (is_trained & ~is_copy).any():
            is_trained &= ~is_copy
            notes = [*notes, f"training leaves out {copies}, so that nothing held out is also trained on"]
        elif is_copy.any():
            warnings.append(
                f"warning: what is held out is also trained on, through {copies}, so the validation loss says "
                "little about new data"
            )
        samples = itertools.chain.from_iterable(range(self.firsts[unit], self.firsts[unit + 1]) for unit in held)
        training = np.flatnonzero(np.repeat(is_trained, self._sizes))
        return Partition(training, np.fromiter(samples, np.int64), held, notes, warnings)

    def hold_out(self, wanted: int | None, *, is_text: bool, drops_copies: bool) -> Partition:
        """Takes the end of a text, whose neighbouring windows are alike, and records from all over their file."""
        candidates = self._distinct() if drops_copies else np.arange(len(self._keys))
        total, notes = len(candidates), []
        if wanted is None:
            count = min(DEFAULT_VALIDATION, math.ceil(_DEFAULT_FRACTION * total))
        elif (count := min(wanted, max(1, total // 2))) < wanted:
            notes.append(
                f"warning: --validation is {wanted}, but the data has {counted(total, f'different {self._noun}')}, "
                "and at most half are held out; --validation-data can give more"
            )
        held = candidates[_chosen(total, count, is_text)]
        if wanted is None:
            held = self._within_default(held)
        return self._partition(held, len(self._keys), notes, drops_copies=drops_copies)

    def hold_out_as_released(self, most: int, *, is_text: bool) -> Partition:
        """Checkpoints of examples/finetune.py hold a hash of the samples that release 0.3.0 chose."""
        total = len(self._keys)
        held = _chosen(total, min(most, math.ceil(_DEFAULT_FRACTION * total)), is_text)
        partition = self._partition(held, total, [], drops_copies=False)
        return partition._replace(validation=partition.validation[:most])

    def validate_from(self, first_sample: int, wanted: int | None) -> Partition:
        """The samples from `first_sample` on are those of the validation data."""
        first = int(self.firsts.searchsorted(first_sample))
        candidates, notes = self._distinct(first), []
        available = counted(len(candidates), f"different {self._noun}")
        if overlap := int(np.isin(self._keys[candidates], self._keys[:first]).sum()):
            notes.append(f"warning: the validation data overlaps: {overlap} of its {available} occur also in DATA")
        if wanted and wanted > len(candidates):
            notes.append(f"warning: --validation is {wanted}, but the validation data has only {available}")
        shuffled = np.random.RandomState(0).permutation(candidates)
        held = self._within_default(shuffled) if wanted is None else shuffled[:wanted]
        return self._partition(np.sort(held), first, notes)


def _chosen(total: int, count: int, is_text: bool) -> Indices:
    return np.arange(total - count, total) if is_text else np.random.RandomState(0).permutation(total)[:count]
