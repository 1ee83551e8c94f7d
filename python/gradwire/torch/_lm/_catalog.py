# SPDX-License-Identifier: MIT
"""The tensors that a model is loaded from, under the names that its files give them."""
import hashlib
from collections.abc import Iterable, Iterator, Mapping

import torch
from torch import Tensor

from .._common._pieces import Deferred
from .._common._safetensors import DTYPES, Spec, Stored, assemble, spec_of

Wanted = dict[str, tuple[torch.dtype | None, torch.device | None]]  # the type and device of each; None is as stored


def digest_of(pieces: Iterable[Tensor]) -> str:
    state = hashlib.sha256()
    for piece in pieces:
        state.update(piece.numpy().data)
    return state.hexdigest()


def widened_pieces(stored: Stored | Deferred) -> Iterator[Tensor]:
    dtype = DTYPES[stored.spec.dtype] if isinstance(stored, Stored) else stored.dtype
    return (piece.view(dtype).to(torch.promote_types(dtype, torch.float32)) for piece in stored.pieces())


class Catalog:
    """Reads from this machine. Split's subclass also receives tensors from other ranks."""

    def __init__(self, local: Mapping[str, Stored | Deferred]) -> None:
        self.local = local
        self.specs: dict[str, Spec] = {name: stored.spec if isinstance(stored, Stored) else spec_of(stored)
                                       for name, stored in local.items()}

    def are_equal(self, names: list[str]) -> bool:
        """Compares the values, whatever their stored type."""
        return len(names) < 2 or len({digest_of(widened_pieces(self.local[name])) for name in names}) == 1

    def _assemble(self, name: str, pieces: Iterator[Tensor], wanted: Wanted,
                  places: dict[str, Tensor] | None) -> Tensor:
        tensor = assemble(pieces, self.specs[name], *wanted[name])
        return places[name].copy_(tensor.view(-1)) if places and name in places else tensor

    def read(self, wanted: Wanted, places: dict[str, Tensor] | None = None) -> dict[str, Tensor]:
        """A tensor that has one of the flat `places` is put there."""
        return {name: self._assemble(name, self.local[name].pieces(), wanted, places) for name in wanted}
