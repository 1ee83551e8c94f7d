# SPDX-License-Identifier: MIT
"""The weighted mean of the models of all ranks.

DESIGN: a collective whose size differs between ranks fails the group, and cannot say which entry differs. So the ranks
first gather a header of a fixed size, with a digest of the model's layout and the weight. A few numbers, such as a loss
or the counters of a state_dict, travel inside it. The other entries are joined, and summed by one all-reduce for each
of the two precisions that the model has.
"""

import hashlib
import json
import math
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ._communicator import Block, Communicator, Request
from ._matrices._values import real_array
from ._whole_models import check_same_shapes, put_together, take_apart
from .errors import InputError

_INLINE_MAX = 64  # ResNet-50 has 53 counters.
_HEADER = np.dtype([("digest", "u8", 2), ("layout_len", "u8"), ("weight", "f8"), ("inline", "f8", _INLINE_MAX)])
_NARROW, _WIDE = "float32", "float64"

_Arrays = dict[str, NDArray[Any]]


def _arrays_of(model: Any) -> _Arrays:
    """They are sorted by name, since the ranks may have filled their dictionaries in different orders."""
    arrays = {}
    for name, entry in sorted(take_apart(model).items()):
        try:
            arrays[name] = real_array(entry)
        except InputError as error:
            raise InputError(f"the entry {name}: {error}" if name else str(error)) from None
    return arrays


def _checked_weight(weight: Any) -> float:
    value = real_array(weight)
    if value.shape or not 0 <= value < math.inf:
        raise InputError(f"weight is {weight!r:.40}; expected one finite number, at least 0")
    return float(value)


def _precision(array: NDArray[Any]) -> str:
    """Single numbers are always wide, so that a rank without samples may give 0 for its float32 loss."""
    return _NARROW if array.shape and array.dtype.kind == "f" and array.itemsize <= 4 else _WIDE


def _block(array: NDArray[Any]) -> Block:
    return Block(array.ctypes.data, array.nbytes, array.dtype.name, array.itemsize, array)


def _gather(communicator: Communicator, own: NDArray[Any]) -> NDArray[Any]:
    """Returns a row for each rank."""
    rows = np.empty((communicator.size, own.size), own.dtype)
    parts = _block(rows.view(np.uint8)).split([1] * communicator.size)
    communicator.start("all_gather", _block(own.view(np.uint8)), parts).wait()
    return rows


def _refuse_difference(communicator: Communicator, layout: bytes, longest: int) -> None:
    """All ranks call it, and raise the same error."""
    rows = _gather(communicator, np.frombuffer(layout.ljust(longest), np.uint8))
    layouts = [json.loads(row.tobytes()) for row in rows]
    check_same_shapes([{name: tuple(shape) for name, (shape, _) in other.items()} for other in layouts], "rank")
    for rank, other in enumerate(layouts):
        for name, (_, precision) in other.items():
            if precision != layouts[0][name][1]:
                raise InputError(
                    f"{f'the entry {name}' if name else 'the array'} is averaged as {precision} in rank {rank}, but as "
                    f"{layouts[0][name][1]} in rank 0; expected the same dtype in all"
                )


def _views(joined: NDArray[Any], arrays: _Arrays) -> _Arrays:
    """Returns consecutive parts of `joined`, with the names and shapes of the arrays."""
    views, start = {}, 0
    for name, array in arrays.items():
        views[name] = joined[start : start + array.size].reshape(array.shape)
        start += array.size
    return views


def _gather_headers(communicator: Communicator, arrays: _Arrays, inline: _Arrays, weight: float) -> NDArray[Any]:
    """Raises on all ranks unless their models can be averaged."""
    layout = json.dumps({name: [array.shape, _precision(array)] for name, array in arrays.items()}).encode()
    header = np.zeros(1, _HEADER)
    header["digest"] = np.frombuffer(hashlib.blake2b(layout, digest_size=16).digest(), np.uint64)
    header["layout_len"], header["weight"] = len(layout), weight
    if weight:
        for name, view in _views(header["inline"][0], inline).items():
            view[...] = inline[name]
    headers = _gather(communicator, header)[:, 0]
    if (headers["digest"] != header["digest"]).any():
        _refuse_difference(communicator, layout, int(headers["layout_len"].max()))
    if not 0 < math.fsum(headers["weight"]) < math.inf:
        raise InputError(f"the weights of the ranks are {headers['weight'].tolist()}; expected a positive sum")
    return headers


def _start_sum(communicator: Communicator, arrays: _Arrays, precision: str, share: float) -> tuple[Request, _Arrays]:
    """Returns the request, and the arrays that will hold the means."""
    count = sum(array.size for array in arrays.values())
    joined = np.empty(count, precision) if share else np.zeros(count, precision)
    means = _views(joined, arrays)
    if share:
        for name, array in arrays.items():
            np.multiply(array, share, out=means[name], dtype=precision)
    block = _block(joined)
    return communicator.start("all_reduce", block, block, reduction="sum"), means


def average(communicator: Communicator, model: Any, weight: Any) -> Any:
    arrays, own_weight = _arrays_of(model), _checked_weight(weight)
    by_precision: dict[str, _Arrays] = {_NARROW: {}, _WIDE: {}}
    for name, array in arrays.items():
        by_precision[_precision(array)][name] = array
    fits_header = sum(array.size for array in by_precision[_WIDE].values()) <= _INLINE_MAX
    inline = by_precision.pop(_WIDE) if fits_header else {}

    headers = _gather_headers(communicator, arrays, inline, own_weight)
    total = math.fsum(headers["weight"])
    sums = [
        _start_sum(communicator, part, precision, own_weight / total)
        for precision, part in by_precision.items()
        if part
    ]
    means = _views((headers["inline"] * headers["weight"][:, None]).sum(axis=0) / total, inline)
    for request, part in sums:
        request.wait()
        means |= part
    return put_together(model, means)
