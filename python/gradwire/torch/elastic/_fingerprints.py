# SPDX-License-Identifier: MIT
"""Notices changed values at the cost of one read on their own device. Version counters miss changes through `.data`."""
import math
import zlib
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import torch
from torch import Tensor, nn

from .._common._hashing import checksum
from .._internals import version_of
from .._staging import Download
from ._layout import as_real

_WORD, _SUMS = 4, 1021  # a prime, so that moving rows or columns moves values to other sums
_SAMPLE_LEN = 16
_FIRST_STEPS, _EVERY_STEPS = (1, 2, 4, 8, 16), 32


def is_checked(step: int) -> bool:
    """The steps of a run at which values are compared. Mistakes in a script show early."""
    return step % _EVERY_STEPS == 0 or step in _FIRST_STEPS


def is_plain(tensor: Tensor) -> bool:
    """Whether its values lie in its own memory."""
    is_dense = type(tensor) in (Tensor, nn.Parameter) and tensor.layout == torch.strided
    return is_dense and not (tensor.is_quantized or tensor.is_meta)


def is_quantized_by_bitsandbytes(tensor: Tensor) -> bool:
    return type(tensor).__module__.startswith("bitsandbytes.")


def digest(tensor: Tensor) -> Tensor:
    """At most 8 KiB on the device of a plain tensor: the sums of every so many words, and the remaining bytes.

    The sums wrap around, and so depend neither on the order of additions nor on the device.
    """
    if tensor.numel() == 0:
        return tensor.new_empty(0, dtype=torch.uint8)
    values = tensor.detach().resolve_conj().contiguous().as_strided([tensor.numel()], [1])
    if not values.is_cpu and (values.data_ptr() % _WORD or values.storage_offset() * values.element_size() % _WORD):
        values = values.clone()
    raw = values.view(torch.uint8)
    whole = raw.numel() // (_WORD * _SUMS) * _WORD * _SUMS
    if not whole:
        return raw
    if raw.is_cpu:  # NumPy is several times faster, and reads the unaligned weights of a mapped file in place
        sums = torch.from_numpy(raw[:whole].numpy().view("int32").reshape(-1, _SUMS).sum(0, dtype="int32"))
    else:
        sums = raw[:whole].view(torch.int32).view(-1, _SUMS).sum(0, dtype=torch.int32)
    return torch.cat([sums.view(torch.uint8), raw[whole:]])


def on_host(tensors: Sequence[Tensor]) -> list[Tensor]:
    """Small flat tensors of one type, with one download for each device."""
    results, by_device = list(tensors), defaultdict(list)
    for index, tensor in enumerate(tensors):
        if not tensor.is_cpu:
            by_device[tensor.device].append(index)
    for indices in by_device.values():
        joined = Download(torch.cat([tensors[index] for index in indices])).result()
        for index, part in zip(indices, joined.split([len(tensors[index]) for index in indices]), strict=True):
            results[index] = part
    return results


def fingerprints(tensors: Sequence[Tensor]) -> list[int]:
    """Those of plain tensors can be compared between members."""
    digests = iter(on_host([digest(tensor) for tensor in tensors if is_plain(tensor)]))
    return [zlib.crc32(next(digests).numpy().data) if is_plain(tensor) else version_of(tensor) for tensor in tensors]


@torch.no_grad()
def are_finite(tensors: Iterable[Tensor], dtype: torch.dtype | None = None) -> bool:
    """Also after rounding to `dtype`. It waits once for each device, and needs no large temporary."""
    extremes: dict[tuple[torch.device, torch.dtype], list[Tensor]] = defaultdict(list)
    for tensor in as_real([tensor for tensor in tensors if tensor.numel()]):
        extremes[tensor.device, tensor.dtype] += tensor.aminmax() if is_plain(tensor) else [tensor.abs().max()]
    return all(all(map(math.isfinite, torch.stack(values).to(dtype or own).tolist()))
               for (_, own), values in extremes.items())


class Sampler:
    """Copies the first few values of each tensor, with one kernel for all, and without waiting for a device."""

    def __init__(self, tensors: Sequence[Tensor]) -> None:
        self._tensors = list(filter(is_plain, tensors))
        self.release()

    def release(self) -> None:
        """Its views would keep the memory of a tensor that the script moves or replaces."""
        self._addresses: list[int] = []
        self._views: dict[tuple[torch.device, torch.dtype], list[Tensor]] = defaultdict(list)

    def take(self) -> list[Tensor]:
        addresses = list(map(Tensor.data_ptr, self._tensors))
        if addresses != self._addresses:
            self.release()
            self._addresses = addresses
            for tensor in self._tensors:
                view = tensor.detach().as_strided([min(tensor.numel(), _SAMPLE_LEN)], [1])
                self._views[tensor.device, tensor.dtype].append(view)
        return [torch.cat(views) for views in self._views.values()]


def _reduced(value: Any) -> Any:
    if isinstance(value, Tensor):
        return fingerprints([value])[0]
    if isinstance(value, Mapping):
        return sorted((str(key), checksum(_reduced(item))) for key, item in value.items())
    return [_reduced(item) for item in value] if isinstance(value, list | tuple) else value


def fingerprint_of(value: Any) -> int:
    """Of nested tensors and plain values, in 32 bits."""
    return checksum(_reduced(value))
