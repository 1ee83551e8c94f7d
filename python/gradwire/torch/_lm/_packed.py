# SPDX-License-Identifier: MIT
"""The 4-bit form of a shard, which a machine receives in place of the original (docs/protocol.md, "The model").

DESIGN: a packed matrix has the very bytes that loading would compute. It also keeps the original's type, shape and
first bytes, which are all that plans and fingerprints depend on. So the two forms can be mixed, among the shards of a
machine and among the members of a run, and a checkpoint resumes with either.
"""
import math
from collections.abc import Iterator
from pathlib import Path

import torch
from torch import Tensor

from ...errors import InputError
from .._common._pieces import Deferred, tensor_pieces
from .._common._safetensors import DTYPES, Spec, Stored, assemble, file_pieces
from ._quantized import quantize, quantized_bytes
from ._scaled import read_model_header

SAMPLED_BYTES = 4096  # of each tensor, to tell models apart without reading them
_VALUES, _ORIGINAL = ":nf4", ":original"  # after the name of a packed matrix


def _sample_len(original: Spec) -> int:
    return min(original.nbytes, SAMPLED_BYTES)


def _packed_spec(original: Spec) -> Spec:
    return Spec("U8", [_sample_len(original) + quantized_bytes(math.prod(original.shape))])


class Packed(Stored):
    """Has the original's spec, but only its first `SAMPLED_BYTES` at the offset. The matrix in NF4 follows those."""

    def pieces(self) -> Iterator[Tensor]:
        raise InputError(f"{self.path} holds a weight only in 4 bits, and this machine needs the original; install the "
                         "host's version of transformers, or download the model into the Hugging Face cache")

    def quantized(self) -> Tensor:
        spec = Spec("U8", [quantized_bytes(math.prod(self.spec.shape))])
        return assemble(file_pieces(self.path, spec.nbytes, self.offset + _sample_len(self.spec)), spec)


def read_shard(path: Path) -> dict[str, Stored]:
    """Returns the tensors of a shard in either form, under their original names."""
    tensors = read_model_header(path)
    for name in [key.removesuffix(_VALUES) for key in tensors if key.endswith(_VALUES)]:
        values, marker = tensors.pop(name + _VALUES), tensors.pop(name + _ORIGINAL, None)
        original = Spec(marker.spec.dtype, marker.spec.shape[1:]) if marker else None
        if not original or len(original.shape) not in (2, 3) or values.spec != _packed_spec(original):
            raise InputError(f"{path} is damaged: the 4-bit form of {name} does not match its shape")
        tensors[name] = Packed(original, path, values.offset)
    return tensors


def packed_tensors(name: str, stored: Stored, *, is_transposed: bool) -> dict[str, Tensor | Deferred]:
    """Returns what a file holds in place of this matrix. It is read and converted only while that is written."""
    def pieces() -> Iterator[Tensor]:
        matrix = assemble(stored.pieces(), stored.spec)
        packed = quantize(matrix.mT if is_transposed else matrix, matrix.device)
        sample = file_pieces(stored.path, _sample_len(stored.spec), stored.offset)
        del matrix
        return tensor_pieces(torch.cat([*sample, packed]))

    return {name + _VALUES: Deferred(torch.uint8, torch.Size(_packed_spec(stored.spec).shape), (0,), pieces),
            name + _ORIGINAL: torch.empty(0, *stored.spec.shape, dtype=DTYPES[stored.spec.dtype])}
