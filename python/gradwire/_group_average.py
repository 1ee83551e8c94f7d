# SPDX-License-Identifier: MIT
"""The weighted mean of the models of all ranks, and the copy of one rank's.

DESIGN: a collective whose size differs between ranks fails the group, and cannot say which entry differs. So the ranks
first gather a header of a fixed size, with a digest of the model's layout and the weight. A few numbers, such as a loss
or the counters of a state_dict, travel inside it. The other entries are joined, and summed by one all-reduce for each
of the two precisions that the model has.

A rank whose arguments are invalid sends its error as its layout. If it only raised, the others would wait, and then
average their models with that of its next call.
"""

import contextlib
import hashlib
import json
import math
import sys
from collections.abc import Iterator
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ._binding import WILL_WAIT
from ._communicator import Block, Communicator, Request
from ._matrices._values import Value, entry_value, real_array
from ._tensors import is_tensor
from ._whole_models import check_same_shapes, put_together, take_apart
from .errors import InputError

_INLINE_MAX = 64  # ResNet-50 has 53 counters.
_HEADER = np.dtype([("digest", "u8", 2), ("layout_len", "u8"), ("weight", "f8"), ("inline", "f8", _INLINE_MAX)])
_NARROW, _WIDE, _COPIED = "float32", "float64", "copied"

_Arrays = dict[str, NDArray[Any]]


def _values_of(model: Any) -> dict[str, Value]:
    """They are sorted by name, since the ranks may have filled their dictionaries in different orders."""
    return {name: entry_value(name, entry) for name, entry in sorted(take_apart(model).items())}


def _checked_weight(weight: Any) -> float:
    value = real_array(weight)
    if value.shape or not 0 <= value < math.inf:
        raise InputError(f"weight is {weight!r:.40}; expected one finite number, at least 0")
    return float(value)


def _precision(value: Value) -> str:
    """Single numbers are always wide, so that a rank without samples may give 0 for its float32 loss."""
    return _NARROW if value.shape and value.dtype.kind == "f" and value.dtype.itemsize <= 4 else _WIDE


def _digest(text: str) -> bytes:
    return hashlib.blake2b(text.encode(), digest_size=16).digest()


def _labels_digest(value: Value) -> str:
    """Values are added by position, so those of a table must have the same labels in the same order."""
    if not value.axes:
        return ""
    return _digest(repr([(axis.name, [] if axis.labels is None else list(axis.labels)) for axis in value.axes])).hex()


def _gather(communicator: Communicator, own: NDArray[Any]) -> NDArray[Any]:
    """Returns a row for each rank."""
    rows = np.empty((communicator.size, own.size), own.dtype)
    parts = Block.of_array(rows.view(np.uint8)).split([1] * communicator.size)
    communicator.start("all_gather", Block.of_array(own.view(np.uint8)), parts, flags=WILL_WAIT).wait()
    return rows


def _refuse_difference(layouts: list[Any]) -> None:
    """All ranks raise the same error."""
    for rank, layout in enumerate(layouts):
        if isinstance(layout, str):
            raise InputError(f"rank {rank}: {layout}")
    check_same_shapes([{name: tuple(entry[0]) for name, entry in layout.items()} for layout in layouts], "rank")
    for rank, layout in enumerate(layouts):
        for name, (_, precision, labels) in layout.items():
            _, expected_precision, expected_labels = layouts[0][name]
            subject = f"the entry {name}" if name else "the array"
            if precision != expected_precision and _COPIED in (precision, expected_precision):
                raise InputError(f"one of ranks 0 and {rank} has called average, and the other broadcast")
            if precision != expected_precision:
                raise InputError(
                    f"{subject} is averaged as {precision} in rank {rank}, but as {expected_precision} in rank 0; "
                    "expected the same dtype in all"
                )
            if labels != expected_labels:
                raise InputError(
                    f"{subject} has different labels in rank {rank} than in rank 0; expected the same labels in the "
                    "same order"
                )


def _views(joined: NDArray[Any], arrays: _Arrays) -> _Arrays:
    """Returns consecutive parts of `joined`, with the names and shapes of the arrays."""
    views, start = {}, 0
    for name, array in arrays.items():
        views[name] = joined[start : start + array.size].reshape(array.shape)
        start += array.size
    return views


def _gather_headers(communicator: Communicator, layout: Any, inline: _Arrays, weight: float) -> NDArray[Any]:
    """Raises on all ranks if their layouts differ."""
    text = json.dumps(layout)  # It is ASCII.
    header = np.zeros(1, _HEADER)
    header["digest"] = np.frombuffer(_digest(text), np.uint64)
    header["layout_len"], header["weight"] = len(text), weight
    if weight:
        for name, view in _views(header["inline"][0], inline).items():
            view[...] = inline[name]
    headers = _gather(communicator, header)[:, 0]
    if (headers["digest"] != header["digest"]).any():
        padded = text.ljust(int(headers["layout_len"].max())).encode()
        _refuse_difference([json.loads(row.tobytes()) for row in _gather(communicator, np.frombuffer(padded, "u1"))])
    return headers


def _start_sum(communicator: Communicator, arrays: _Arrays, precision: str, share: float) -> tuple[Request, _Arrays]:
    """Returns the request, and the arrays that will hold the means."""
    count = sum(array.size for array in arrays.values())
    joined = np.empty(count, precision) if share else np.zeros(count, precision)
    means = _views(joined, arrays)
    if share:
        for name, array in arrays.items():
            np.multiply(array, share, out=means[name], dtype=precision)
    block = Block.of_array(joined)
    return communicator.start("all_reduce", block, block, reduction="sum"), means


def _inline_means(headers: NDArray[Any], total: float) -> NDArray[Any]:
    """Scaling the weights by a power of two rounds nothing, and keeps the products finite."""
    scaled_total, exponent = math.frexp(total)
    weights = np.ldexp(headers["weight"], -exponent)
    means: NDArray[Any] = (headers["inline"] * weights[:, None]).sum(axis=0) / scaled_total
    return means


@contextlib.contextmanager
def _sharing_errors(communicator: Communicator) -> Iterator[None]:
    try:
        yield
    except InputError as error:
        with contextlib.suppress(InputError):  # This rank's own error says more.
            _gather_headers(communicator, str(error), {}, 0)
        raise


def average(communicator: Communicator, model: Any, weight: Any) -> Any:
    with _sharing_errors(communicator):
        values, own_weight = _values_of(model), _checked_weight(weight)
    by_precision: dict[str, _Arrays] = {_NARROW: {}, _WIDE: {}}
    layout = {}
    for name, value in values.items():
        precision = _precision(value)
        by_precision[precision][name] = value.array()
        layout[name] = value.shape, precision, _labels_digest(value)
    fits_header = sum(array.size for array in by_precision[_WIDE].values()) <= _INLINE_MAX
    inline = by_precision.pop(_WIDE) if fits_header else {}

    headers = _gather_headers(communicator, layout, inline, own_weight)
    total = math.fsum(headers["weight"])
    if not 0 < total < math.inf:
        raise InputError(f"the weights of the ranks are {headers['weight'].tolist()}; expected a positive sum")
    sums = [
        _start_sum(communicator, part, precision, own_weight / total)
        for precision, part in by_precision.items()
        if part
    ]
    means = _views(_inline_means(headers, total), inline)
    for request, part in sums:
        request.wait()
        means |= part
    return put_together(model, means)


def _overwritten(entry: Any, array: NDArray[Any], _name: str) -> Any:
    """Returns the entry with these values, or what must replace it."""
    if is_tensor(entry):
        entry.detach().copy_(sys.modules["torch"].as_tensor(array))
        return entry
    if isinstance(entry, np.ndarray) and entry.flags.writeable and np.can_cast(array.dtype, entry.dtype, "same_kind"):
        entry[...] = array
        return entry
    if isinstance(entry, np.generic):
        return array[()]
    return array.tolist() if isinstance(entry, int | float | list | tuple) else array


def broadcast(communicator: Communicator, model: Any, root: int) -> Any:
    """The values keep the root's types, since a different rank may have 0 in place of a fraction."""
    with _sharing_errors(communicator):
        values = _values_of(model)
    layout = {name: [value.shape, _COPIED, _labels_digest(value)] for name, value in values.items()}
    _gather_headers(communicator, layout, {}, 0)
    types = np.array([value.dtype.newbyteorder("=").str for value in values.values()], "S4")
    communicator.start("broadcast", None, Block.of_array(types.view(np.uint8)), peer=root).wait()
    arrays = {
        name: np.array(value.array(), dtype, order="C") if communicator.rank == root else np.empty(value.shape, dtype)
        for (name, value), dtype in zip(values.items(), map(bytes.decode, types), strict=True)
    }
    for request in [communicator.start("broadcast", None, Block.of_array(each), peer=root) for each in arrays.values()]:
        request.wait()
    return put_together(model, arrays, like=_overwritten)
