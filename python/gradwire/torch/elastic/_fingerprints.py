# SPDX-License-Identifier: MIT
"""Notices changed values at the cost of one read on their own device. Version counters miss changes through `.data`."""
from collections.abc import Mapping, Sequence
from typing import Any

import torch
from torch import Tensor, nn

from .._hashing import checksum
from .._internals import version_of

_WORD, _SUMS = 4, 1021  # a prime, so that moving rows or columns moves values to other sums
_SAMPLE_LEN = 64
_FIRST_STEPS, _EVERY_STEPS = (1, 2, 4, 8, 16), 32


def is_checked(step: int) -> bool:
    """The steps of a run at which values are compared. Mistakes in a script show early."""
    return step % _EVERY_STEPS == 0 or step in _FIRST_STEPS


def is_plain(tensor: Tensor) -> bool:
    """Whether its values lie in its own memory."""
    is_dense = type(tensor) in (Tensor, nn.Parameter) and tensor.layout == torch.strided
    return is_dense and not (tensor.is_quantized or tensor.is_meta)


def _fingerprint(tensor: Tensor) -> int:
    """Of the sums of every so many words. They wrap around, and so do not depend on the order of additions."""
    if not is_plain(tensor):
        return version_of(tensor)
    if tensor.numel() == 0:
        return 0
    values = tensor.detach().resolve_conj().contiguous().as_strided([tensor.numel()], [1])
    if values.data_ptr() % _WORD or values.storage_offset() * values.element_size() % _WORD:
        values = values.clone()
    raw = values.view(torch.uint8)
    whole = len(raw) // (_WORD * _SUMS) * _WORD * _SUMS
    sums = raw[:whole].view(torch.int32).view(-1, _SUMS).sum(0, dtype=torch.int32) if whole else None
    return checksum([sums, raw[whole:]])


def fingerprints(tensors: Sequence[Tensor]) -> list[int]:
    return [_fingerprint(tensor) for tensor in tensors]


def sample_of(tensors: Sequence[Tensor]) -> list[Tensor]:
    """A few values, without waiting for a device. Enough to notice that all tensors have been replaced."""
    return [tensor.detach().as_strided([min(tensor.numel(), _SAMPLE_LEN)], [1]).clone()
            for tensor in (tensors[0], tensors[-1]) if is_plain(tensor)]


def _reduced(value: Any) -> Any:
    if isinstance(value, Tensor):
        return _fingerprint(value)
    if isinstance(value, Mapping):
        return sorted((str(key), checksum(_reduced(item))) for key, item in value.items())
    return [_reduced(item) for item in value] if isinstance(value, list | tuple) else value


def fingerprint_of(value: Any) -> int:
    """Of nested tensors and plain values, in 32 bits."""
    return checksum(_reduced(value))
