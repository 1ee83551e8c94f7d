# SPDX-License-Identifier: MIT
"""The batches of a script's batch sampler, as positions that the library can deal out.

The library's steps have one size, so a position stands for a whole micro-batch. Each step has as many as the largest
batch needs, and every batch is divided evenly among them. A batch with too few samples leaves some of them empty.
For batches that are Divided `by_sample`, a position stands for one sample instead.

Epoch n of a run is the n-th iteration of the sampler, with seeded global generators. A member that has skipped loops
first repeats their iterations, so that a sampler with a generator or state of its own gives every member one order.
"""
import array
import bisect
import itertools
import random
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple

import numpy as np
import torch
import torch.utils.data as data

from ..._elastic._randomness import order_seed
from ...errors import InputError
from .._common._hashing import checksum
from .._common._randomness import Generators
from ._pieces import IndexInPart

_MICRO_BATCHES_MAX = 4096  # of a step
_ENDLESS_FACTOR, _ENDLESS_LEAST = 100, 1 << 20  # samples of an epoch, over those of the data set and in all
_RANDOM = (data.RandomSampler, data.WeightedRandomSampler, data.SubsetRandomSampler)


class Divided(NamedTuple):
    """A batch that brings its own micro-batches. All of a sampler's have as many, and only the last may be empty."""

    parts: list[Any]
    by_sample: bool = False  # members may divide the parts too, and each gets its share as a list of Piece
    piece_len: int = 0  # the most samples of such a piece on this member; 0: those of its part


def _with_inner(sampler: Any) -> list[Any]:
    found = [sampler]
    for each in found:
        inner = (getattr(each, name, None) for name in ("sampler", "batch_sampler"))
        found += [one for one in inner if one is not None and not any(one is known for known in found)]
    return found


def check_batch_sampler(sampler: Any) -> None:
    if not isinstance(sampler, Iterable):
        raise InputError(f"batch_sampler is a {type(sampler).__name__}; expected an iterable of lists of indices")
    for each in _with_inner(sampler):
        if isinstance(each, data.DistributedSampler):
            raise InputError(f"batch_sampler uses a {type(each).__name__}, but Elastic divides each batch among the "
                             "members itself; use a sampler over all the data, such as RandomSampler")


def state_holder(sampler: Any) -> Any:
    """Its own generator, which may outlive it, or else itself."""
    generators = (getattr(each, "generator", None) for each in _with_inner(sampler))
    return next((generator for generator in generators if generator is not None), sampler)


def _state_of(name: str, value: Any) -> Any:
    if isinstance(value, torch.Generator):
        return value.get_state()
    if isinstance(value, random.Random | np.random.RandomState | np.random.Generator):
        return repr(value.bit_generator.state if isinstance(value, np.random.Generator)
                    else value.getstate() if isinstance(value, random.Random) else value.get_state())
    return value if name == "seed" and isinstance(value, int) else None


def signature_of(sampler: Any) -> int:
    """Of its classes, seeds and generators. Before its first iteration, that is the same in every process."""
    parts = _with_inner(sampler)
    states = (_state_of(*item) for each in parts for item in getattr(each, "__dict__", {}).items())
    return checksum([[type(each).__name__ for each in parts], [state for state in states if state is not None]])


def needs_replay(sampler: Any) -> bool:
    """Whether an iteration may depend on the earlier ones. An iterator has only one."""
    if type(sampler) is data.BatchSampler:
        inner: Any = sampler.sampler
        return not (type(inner) in (data.SequentialSampler, range, list)
                    or (type(inner) in _RANDOM and inner.generator is None))
    return not isinstance(sampler, list | tuple | Iterator)


def _indices(batch: Any) -> list[Any]:
    indices = batch.tolist() if hasattr(batch, "tolist") else batch
    if not isinstance(indices, Iterable) or isinstance(indices, str):
        raise InputError(f"batch_sampler yielded {batch!r}; expected a list of indices. Wrap a sampler of single "
                         "indices in a BatchSampler")
    if not (indices := list(indices)):
        raise InputError("batch_sampler yielded an empty batch; expected at least one index")
    return indices


class Drawn:
    """The batches of one loop: those of `epochs` iterations, but at most `steps`. Either may be None."""

    def __init__(self, sampler: Any, seed: int, first_epoch: int, *, epochs: int | None, steps: int | None,
                 dataset_len: int) -> None:
        self._keys: array.array[int] | list[Any] = array.array("q")  # a list if some are not integers
        self._ends = array.array("q", [0])
        self._cuts = array.array("q", [0])  # the ends of all micro-batches, if the batches are Divided
        self.epochs = self.largest = 0
        self.by_sample, self.piece_len = False, 0
        is_bounded = steps is not None or hasattr(sampler, "__len__")
        limit = None if is_bounded else max(_ENDLESS_FACTOR * dataset_len, _ENDLESS_LEAST)
        generators = Generators(())
        try:
            while self.epochs != epochs and len(self) != steps:
                generators.seed(order_seed(first_epoch + self.epochs, seed))
                self._draw_epoch(sampler, first_epoch + self.epochs, steps and steps - len(self), limit)
                self.epochs += 1
        finally:
            generators.restore()

    def _draw_epoch(self, sampler: Any, epoch: int, steps: int | None, limit: int | None) -> None:
        for each in _with_inner(sampler):
            if hasattr(each, "set_epoch"):
                each.set_epoch(epoch)
        before = len(self._keys)
        for batch in itertools.islice(sampler, steps):
            self._append(self._join(batch) if isinstance(batch, Divided) else _indices(batch))
            if limit and len(self._keys) - before > limit:
                raise InputError(f"batch_sampler has not ended after {limit} samples; give steps= if it is endless")
        if len(self._keys) == before:
            raise InputError(f"batch_sampler yielded no batch in epoch {epoch}; expected an object that starts anew "
                             "whenever it is iterated, which a generator does not")

    def _join(self, batch: Divided) -> list[Any]:
        parts = [_indices(part) if len(part) else [] for part in batch.parts]
        self.by_sample, self.piece_len = batch.by_sample, batch.piece_len
        for part in parts:
            self._cuts.append(self._cuts[-1] + len(part))
        return list(itertools.chain(*parts))

    def _append(self, indices: list[Any]) -> None:
        if isinstance(self._keys, array.array):
            try:
                self._keys.fromlist(indices)
            except TypeError:
                self._keys = [*self._keys, *indices]
        else:
            self._keys += indices
        self._ends.append(len(self._keys))
        self.largest = max(self.largest, len(indices))

    def __len__(self) -> int:
        return len(self._ends) - 1

    def hash(self) -> int:
        return checksum([self._ends, self._keys, [] if self.by_sample else self._cuts[1:]])

    def micro_batches(self, largest: int, micro_batch: int) -> int:
        """The positions of a step, if a batch may have `largest` samples."""
        if self.largest > largest:
            raise InputError(f"batch_sampler yielded a batch of {self.largest} samples, but batch is {largest}; "
                             "leave out batch, or give the largest size")
        count = (len(self._cuts) - 1) // len(self) or -(-largest // micro_batch)
        if count > _MICRO_BATCHES_MAX:
            raise InputError(f"a batch of {largest} samples has {count} micro-batches of {micro_batch}; the maximum "
                             f"is {_MICRO_BATCHES_MAX}")
        return count

    def step_len(self, positions: Sequence[int], per_step: int) -> int:
        step = positions[0] // per_step
        return self._ends[step + 1] - self._ends[step]

    def sample_positions(self) -> int:
        """Returns the number of positions with `by_sample`. Each step but the last has `largest`."""
        return (len(self) - 1) * self.largest + self._ends[-1] - self._ends[-2]

    def sample_indices(self, positions: Sequence[int]) -> list[Any]:
        """Returns an IndexInPart for each position that is not beyond the end of its step."""
        indices = []
        for position in positions:
            step, offset = divmod(position, self.largest)
            place = self._ends[step] + offset
            if place < self._ends[step + 1]:
                next_cut = bisect.bisect_right(self._cuts, place)
                indices.append(IndexInPart(self._keys[place], self._cuts[next_cut] - self._cuts[next_cut - 1]))
        return indices

    def indices(self, positions: Sequence[int], per_step: int, least: int) -> list[Any]:
        """A position has `least` samples or more, if its batch has, or none. The first of a step is never empty."""
        if len(positions) > 1:  # The batch stays whole.
            return [index for position in positions for index in self.indices([position], per_step, least)]
        if len(self._cuts) > 1:
            return list(self._keys[self._cuts[positions[0]]:self._cuts[positions[0] + 1]])
        step, position = divmod(positions[0], per_step)
        start, size = self._ends[step], self._ends[step + 1] - self._ends[step]
        parts = max(1, min(per_step, size // least))
        first_part, end_part = (-(-each * parts // per_step) for each in (position, position + 1))
        first, end = (start - (-part * size // parts) for part in (first_part, end_part))
        return list(self._keys[first:end])
