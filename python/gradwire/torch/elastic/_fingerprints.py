# SPDX-License-Identifier: MIT
"""Notices changed values at the cost of one read on their own device. Version counters miss changes through `.data`."""
from collections.abc import Mapping, Sequence
from typing import Any

import torch
from torch import Tensor, nn

from .._hashing import checksum
from .._internals import version_of

_INTEGERS = {1: torch.int8, 2: torch.int16, 4: torch.int32, 8: torch.int64}
_FIRST_STEPS, _EVERY_STEPS = (1, 2, 4, 8, 16), 32


def is_checked(step: int) -> bool:
    """The steps of a run at which values are compared. Mistakes in a script show early."""
    return step % _EVERY_STEPS == 0 or step in _FIRST_STEPS


def _fingerprint(tensor: Tensor) -> int:
    """The sum of the bit patterns, which wraps around and so does not depend on the order of additions."""
    is_plain = type(tensor) in (Tensor, nn.Parameter) and tensor.layout == torch.strided
    if not is_plain or tensor.is_quantized or tensor.is_meta:
        return version_of(tensor)
    values = tensor.detach()
    if values.is_complex():
        values = torch.view_as_real(values.resolve_conj())
    if values.element_size() < 4 and values.is_contiguous() and (values.nbytes | values.data_ptr()) % 4 == 0:
        return int(values.reshape(-1).view(torch.int32).sum(dtype=torch.int32))
    bits = values.view(_INTEGERS[values.element_size()])
    return int(bits.sum(dtype=torch.promote_types(bits.dtype, torch.int32)))


def fingerprints(tensors: Sequence[Tensor]) -> list[int]:
    return [_fingerprint(tensor) for tensor in tensors]


def _reduced(value: Any) -> Any:
    if isinstance(value, Tensor):
        return _fingerprint(value)
    if isinstance(value, Mapping):
        return sorted((str(key), checksum(_reduced(item))) for key, item in value.items())
    return [_reduced(item) for item in value] if isinstance(value, list | tuple) else value


def fingerprint_of(value: Any) -> int:
    """Of nested tensors and plain values, in 32 bits."""
    return checksum(_reduced(value))
