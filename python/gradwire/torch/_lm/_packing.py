# SPDX-License-Identifier: MIT
"""Writes the 4-bit form of a model's shards, on the CPU and with one matrix in memory at a time."""
from collections.abc import Iterator
from pathlib import Path

import torch
from torch import Tensor

from .._common._pieces import Deferred
from .._common._safetensors import DTYPES, contents, read_header, write_from_start
from ._files import find_files, read_config
from ._opening import open_checkpoint, read_checkpoint
from ._packed import packed_tensors


class Packing:
    def __init__(self, directory: Path, *, with_experts: bool = False) -> None:
        self._files = find_files(str(directory))
        checkpoint = read_checkpoint(read_config(str(directory)), self._files)
        model = open_checkpoint(checkpoint, None, torch.device("cpu"), is_frozen=True)
        self._packable = model.packable(with_experts=with_experts)

    def _contents(self, shard: str) -> tuple[int, Iterator[Tensor]]:
        tensors: dict[str, Tensor | Deferred] = {}
        for name, stored in read_header(self._files[shard]).items():
            if name in self._packable:
                tensors |= packed_tensors(name, stored, is_transposed=self._packable[name])
            else:
                shape = torch.Size(stored.spec.shape)
                tensors[name] = Deferred(DTYPES[stored.spec.dtype], shape, tuple(range(len(shape))), stored.pieces)
        return contents(tensors)

    def size(self, shard: str) -> int:
        return self._contents(shard)[0]

    def write(self, shard: str, target: Path) -> None:
        with target.open("wb") as file:
            write_from_start(file.fileno(), self._contents(shard)[1])
