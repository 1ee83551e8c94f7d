# SPDX-License-Identifier: MIT
"""Counts the memory that operations allocate, and makes sure of a device's memory before it is needed."""
import weakref
from typing import Any

import torch
from torch import Tensor

from .._internals import tensors_in

_CLAIMED_AT_ONCE = 16 << 20


class Allocations:
    """Counts the bytes of the storages that operations create, for as long as those exist."""

    def __init__(self) -> None:
        self.now = self.peak = 0

    def _free(self, nbytes: int) -> None:
        self.now -= nbytes

    def observe(self, arguments: Any, result: Any) -> None:
        known = [tensor.untyped_storage() for tensor in tensors_in(arguments)] if tensors_in(result) else []
        for storage in map(Tensor.untyped_storage, tensors_in(result)):
            if not any(storage is other for other in known):
                known.append(storage)
                self.now += storage.nbytes()
                weakref.finalize(storage, self._free, storage.nbytes())
        self.peak = max(self.peak, self.now)


def claim_memory(nbytes: int, device: torch.device) -> None:
    """Runs out of memory now unless a GPU has that much. Its caching allocator then keeps it from other programs."""
    if device.type != "cpu":
        sizes = [min(_CLAIMED_AT_ONCE, nbytes - start) for start in range(0, nbytes, _CLAIMED_AT_ONCE)]
        claimed = [torch.empty(size, dtype=torch.uint8, device=device) for size in sizes]
        claimed.clear()
