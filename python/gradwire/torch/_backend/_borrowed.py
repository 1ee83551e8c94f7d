# SPDX-License-Identifier: MIT
"""The memory that pending collectives read or write.

The library runs several collectives at once. Scripts for NCCL rely on its order instead, as when they gather the
result of a reduce-scatter without waiting for it. So a call that shares memory with a pending one waits for that.
"""

from collections.abc import Iterable
from typing import Generic, NamedTuple, TypeVar

from torch import Tensor

_Work = TypeVar("_Work")


class Use(NamedTuple):
    storage: int  # its address
    first: int  # This and the next are addresses too.
    end: int
    is_written: bool

    @classmethod
    def of(cls, tensor: Tensor, *, is_written: bool) -> "Use":
        """A tensor with gaps counts as all of its storage."""
        storage = tensor.untyped_storage()
        span = tensor if tensor.is_contiguous() else storage
        first = span.data_ptr()
        return cls(storage.data_ptr(), first, first + (tensor.nbytes if span is tensor else len(storage)), is_written)

    def conflicts_with(self, other: "Use") -> bool:
        return (self.is_written or other.is_written) and max(self.first, other.first) < min(self.end, other.end)


class Borrowed(Generic[_Work]):
    """The caller holds a lock for `add` and `remove`. Each replaces a list, so that `users_of` needs none."""

    def __init__(self) -> None:
        self._by_storage: dict[int, list[tuple[Use, _Work]]] = {}

    def __bool__(self) -> bool:
        return bool(self._by_storage)

    def add(self, work: _Work, uses: Iterable[Use]) -> None:
        for use in uses:
            self._by_storage[use.storage] = [*self._by_storage.get(use.storage, ()), (use, work)]

    def remove(self, work: _Work, uses: Iterable[Use]) -> None:
        for storage in {use.storage for use in uses}:
            if others := [each for each in self._by_storage[storage] if each[1] is not work]:
                self._by_storage[storage] = others
            else:
                del self._by_storage[storage]

    def users_of(self, use: Use) -> list[_Work]:
        """Returns the works that must be complete before it, from the oldest."""
        return [work for earlier, work in self._by_storage.get(use.storage, ()) if use.conflicts_with(earlier)]
