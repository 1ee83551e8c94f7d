# SPDX-License-Identifier: MIT
"""Checks that all ranks have the same samples. The description of a run holds only a few of them."""
import time
from typing import Any

import torch
from torch import Tensor
from torch.utils.data import TensorDataset

from ...errors import MismatchError
from .._common._hashing import checksum
from .._common._randomness import Generators
from .._common._samples import Samples
from .._internals import tensors_in
from ._group import Group

AT_ONCE_S = 10.0  # after which a data set that is slow to read is compared as it is used
_BLOCK_ITEMS, _BLOCK_BYTES = 64, 1 << 22  # read between two exchanges


class Rows:
    """All ranks make the same calls."""

    def __init__(self, group: Group, dataset: Any, shuffle_seed: list[int] | None, device: torch.device) -> None:
        """Compares the data set in order, for as long as that is quick."""
        self._group, self._generators = group, Generators([device])
        self._is_table = isinstance(dataset, Tensor) or type(dataset) is TensorDataset
        collate = None if self._is_table else list  # the script's own may be random, or need several items
        self._samples, self._is_complete = Samples(dataset, collate, shuffle_seed), group.size == 1
        if not self._is_complete:
            self._compare_in_order(Samples(dataset, collate, None))

    def _hash(self, samples: Samples, numbers: range) -> int:
        """Seeded, because reading an item may augment it."""
        crc = 0
        self._generators.seed(0)
        try:
            for part in [list(numbers)] if self._is_table else ([number] for number in numbers):
                crc = checksum(samples.fetch(part), crc)
        finally:
            self._generators.restore()
        return crc

    def _differing_rank(self, samples: Samples, numbers: range) -> int:
        """From rank 0, or 0 if none does."""
        with self._group.together():
            own = self._hash(samples, numbers)
        hashes = self._group.gather(own)
        return next((rank for rank, other in enumerate(hashes) if other != hashes[0]), 0)

    def _compare_in_order(self, samples: Samples) -> None:
        block, deadline = _BLOCK_ITEMS, time.monotonic() + AT_ONCE_S
        if self._is_table:
            block = max(1, _BLOCK_BYTES // max(1, sum(tensor.nbytes for tensor in tensors_in(samples.fetch([0])))))
        for start in range(0, samples.count, block):
            if any(self._group.gather(time.monotonic() >= deadline)):
                return
            rows = range(samples.count)[start:start + block]
            if rank := self._differing_rank(samples, rows):
                raise _mismatch(rank, f"sample {self._first_difference(samples, rows)} (counting from 0)")
        self._is_complete = True

    def _first_difference(self, samples: Samples, rows: range) -> int:
        while len(rows) > 1:
            half = len(rows) // 2
            rows = rows[:half] if self._differing_rank(samples, rows[:half]) else rows[half:]
        return rows[0]

    def compare(self, numbers: range, where: str, group: Group) -> None:
        """On the ranks that are about to use these. Does nothing if the whole data set has been compared."""
        self._group = group
        if not self._is_complete and (rank := self._differing_rank(self._samples, numbers)):
            raise _mismatch(rank, where)


def _mismatch(rank: int, where: str) -> MismatchError:
    return MismatchError(f"the data of rank {rank} differs from that of rank 0 in {where}; all ranks need the same "
                         "samples in the same order")
