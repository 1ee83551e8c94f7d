# SPDX-License-Identifier: MIT
"""Turns the library's sample numbers into collated micro-batches."""
import copy
import functools
from collections.abc import Callable, Sequence
from typing import Any

import numpy as np
import torch
from torch import Tensor, nn
from torch.utils.data import IterableDataset, TensorDataset, default_collate

from ..._elastic._order import Order
from ...errors import InputError
from ._hashing import checksum

Collate = Callable[[list[Any]], Any]
_HASHED_ITEMS, _HASHED_BYTES, _WHOLE_BYTES = 16, 1 << 22, 1 << 27
_BATCH_NORMS = (nn.BatchNorm1d, nn.BatchNorm2d, nn.BatchNorm3d, nn.SyncBatchNorm)


def has_batch_norm(model: nn.Module) -> bool:
    """Then a micro-batch should not be a single sample."""
    return any(isinstance(module, _BATCH_NORMS) for module in model.modules())


def collate_rows(items: Sequence[Any], collate: Collate | None, rows: list[int]) -> Any:
    """The function, and the script, may change what they get."""
    chosen = [items[row] for row in rows]
    return collate(list(map(copy.deepcopy, chosen))) if collate else default_collate(chosen)


def _spread(length: int, count: int) -> list[int]:
    return [int(index) for index in np.linspace(0, length - 1, min(length, max(count, 2))).round()]


class Samples(Order):
    def __init__(self, dataset: Any, collate: Collate | None, shuffle_seed: list[int] | None,
                 multiple_of: int = 1) -> None:
        is_indexed = hasattr(dataset, "__len__") and hasattr(dataset, "__getitem__")
        if isinstance(dataset, IterableDataset) or not is_indexed:
            raise InputError(f"the data set is a {type(dataset).__name__}; expected a tensor, or an object with "
                             "__len__ and __getitem__ (of a DataLoader, pass its .dataset)")
        super().__init__(len(dataset), shuffle_seed, multiple_of)
        self._dataset, self._collate = dataset, collate
        self._tensors: tuple[Tensor, ...] = (
            (dataset,) if isinstance(dataset, Tensor) else dataset.tensors if type(dataset) is TensorDataset else ())

    def _items(self, indices: list[int]) -> list[Any]:
        if getattr(self._dataset, "__getitems__", None):
            return self._dataset.__getitems__(indices)
        return [self._dataset[index] for index in indices]

    def hash(self) -> int:
        """Of evenly spaced samples. The caller seeds the generators, because reading one may augment it."""
        if not self._tensors:
            return checksum(self._items(_spread(self.count, _HASHED_ITEMS)))
        rows = _HASHED_BYTES // max(1, sum(tensor[0].nbytes for tensor in self._tensors))
        return checksum([[tensor[::-(-self.count // max(rows, 2))], tensor[-1]] for tensor in self._tensors])

    def whole_hash(self) -> int:
        """Of every sample, if they are in small arrays. Otherwise 0, since reading them all may take hours."""
        is_array = isinstance(self._dataset, np.ndarray) and self._dataset.dtype.kind != "O"
        columns: Sequence[Any] = (self._dataset,) if is_array else self._tensors
        total = 0
        for column in columns if sum(column.nbytes for column in columns) <= _WHOLE_BYTES else ():
            rows = max(1, _HASHED_BYTES // max(1, column[0].nbytes))
            for first in range(0, self.count, rows):
                total = checksum(column[first:first + rows], total)
        return total

    def fetch(self, numbers: list[int]) -> Any:
        return self.load(self.indices(numbers))

    def pool(self, indices: list[int]) -> Callable[[list[int]], Any]:
        """Returns what makes a batch of some of them, by their places. Each is read once, and so augmented once."""
        if self._collate or not self._tensors:
            return functools.partial(collate_rows, self._items(indices), self._collate)
        return lambda rows: self.load([indices[row] for row in rows])

    def load(self, indices: list[int]) -> Any:
        if self._collate or not self._tensors:
            return (self._collate or default_collate)(self._items(indices))
        index = torch.from_numpy(np.array(indices))
        columns = [tensor.index_select(0, index.to(tensor.device)) for tensor in self._tensors]
        return columns[0] if isinstance(self._dataset, Tensor) else columns
