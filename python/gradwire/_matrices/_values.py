# SPDX-License-Identifier: MIT
"""Operands as strided views, so that arrays, memmaps and cached copies are broadcast and transposed alike."""

from __future__ import annotations

import ctypes
import functools
import math
from collections.abc import Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import ArrayLike, NDArray

from .. import _memmaps, _tensors
from ..errors import InputError
from . import _objects
from ._memory import Handle

FLOAT32, FLOAT64 = np.dtype(np.float32), np.dtype(np.float64)
FLOATS = (FLOAT32, FLOAT64)
_EXACT_INTEGER_MAX = 1 << 53  # in float64
_FILE_BYTES = 1 << 20  # copying a smaller memmap costs less than finding its file

first_byte = ctypes.c_char.from_buffer


class ColumnNames(list[str]):
    """Those of a polars or Arrow table, with the methods of a pandas Index that alignment needs."""

    @property
    def is_unique(self) -> bool:
        return len(set(self)) == len(self)

    def equals(self, other: Iterable[Any]) -> bool:
        return self == list(other)

    def get_indexer(self, wanted: Iterable[Any]) -> NDArray[Any]:
        positions = {name: position for position, name in enumerate(self)}
        return np.array([positions.get(name, -1) for name in wanted], np.intp)


class Axis(NamedTuple):
    """The labels of one axis."""

    name: Hashable  # xarray's dimension; None for pandas
    labels: Any  # a pandas Index, ColumnNames or None


@dataclass(slots=True, eq=False)
class Value:
    """A view that starts at the first element of an array, or of a cached copy. It is never changed."""

    source: NDArray[Any] | Handle
    dtype: np.dtype[Any]
    shape: tuple[int, ...]
    strides: tuple[int, ...]  # in bytes of dtype
    axes: tuple[Axis, ...] = ()  # empty if it has no labels

    @property
    def size(self) -> int:
        return math.prod(self.shape)

    @property
    def is_cached(self) -> bool:
        return isinstance(self.source, Handle)

    @property
    def is_file(self) -> bool:
        return isinstance(self.source, np.ndarray) and is_file(self.source)

    @property
    def is_transposed(self) -> bool:
        """Whether the elements of a column are closer to each other than those of a row."""
        strides = self.strides
        return len(strides) >= 2 and 0 < abs(strides[-2]) < abs(strides[-1]) and min(self.shape[-2:]) > 1

    def array(self) -> NDArray[Any]:
        source = self.source
        assert isinstance(source, np.ndarray)
        if (source.shape, source.strides) == (self.shape, self.strides):
            return source
        if source.flags.forc:  # this is several times as fast as as_strided
            return np.ndarray(self.shape, self.dtype, source, 0, self.strides)
        return np.lib.stride_tricks.as_strided(source, self.shape, self.strides)

    def transposed(self, order: Sequence[int | None]) -> Value:
        """The view with these axes, without labels. None adds an axis, and an omitted axis stays at its index 0."""
        shape = tuple([1 if axis is None else self.shape[axis] for axis in order])
        strides = tuple([0 if axis is None else self.strides[axis] for axis in order])
        return Value(self.source, self.dtype, shape, strides)

    def swapped(self) -> Value:
        """The view with its last two axes, and their labels, swapped."""
        return Value(self.source, self.dtype, _swap(self.shape), _swap(self.strides), _swap(self.axes))

    def broadcast_to(self, shape: tuple[int, ...]) -> Value:
        if shape == self.shape:
            return self
        strides = [stride if size > 1 else 0 for size, stride in zip(self.shape, self.strides, strict=True)]
        return Value(self.source, self.dtype, shape, (0,) * (len(shape) - len(strides)) + tuple(strides))

    def without_repeats(self) -> Value:
        """The smallest view that broadcasts to this one."""
        if 0 not in self.strides:
            return self
        sizes = [size if stride else min(size, 1) for size, stride in zip(self.shape, self.strides, strict=True)]
        return Value(self.source, self.dtype, tuple(sizes), self.strides)

    def merged(self) -> Value:
        """The same elements in the same order, with as few axes as possible, but at least one."""
        shape: list[int] = []
        strides: list[int] = []
        for size, stride in zip(self.shape, self.strides, strict=True):
            if size == 1:
                continue
            if shape and strides[-1] == size * stride:
                shape[-1] *= size
                strides[-1] = stride
            else:
                shape.append(size)
                strides.append(stride)
        return Value(self.source, self.dtype, tuple(shape) or (1,), tuple(strides) or (self.dtype.itemsize,))


def address_of(array: NDArray[Any]) -> int:
    try:
        return ctypes.addressof(first_byte(array))  # This is several times as fast as the next line.
    except (TypeError, ValueError):  # It is read-only, empty, or not in C order.
        return array.ctypes.data


def may_be_file(byte_count: int) -> bool:
    return byte_count >= _FILE_BYTES


def is_file(array: NDArray[Any]) -> bool:
    """Whether it is a memmap that is worth passing to the service as a file."""
    return may_be_file(array.nbytes) and _memmaps.is_mapped(array)


def _swap(items: tuple[Any, ...]) -> tuple[Any, ...]:
    return items[:-2] + items[-2:][::-1]


def refuse_unsupported(value: Any) -> None:
    """Refuses what np.asarray would misread or reject obscurely, without importing the libraries that define it."""
    if isinstance(value, list | tuple):
        if value and not np.isscalar(value[0]):
            for row in value:
                refuse_unsupported(row)
        return
    name = type(value).__name__
    modules = [f"{base.__module__}." for base in type(value).__mro__]
    is_tensor = "torch." in modules
    is_sparse = any(module.startswith(("scipy.sparse.", "sparse.")) for module in modules) and hasattr(value, "nnz")
    if is_sparse or (is_tensor and "sparse" in str(getattr(value, "layout", ""))):
        raise InputError(f"sparse operands are not supported; convert this {name} to a dense array")
    # Readers such as netCDF4 return masked arrays even if no value is missing. Those are harmless.
    has_masked_values = isinstance(value, np.ndarray) and np.ma.is_masked(value)
    if has_masked_values or any(module.startswith("torch.masked.") for module in modules):
        raise InputError(f"masked operands are not supported; fill in the masked values of this {name}")
    if is_tensor and "complex" in str(getattr(value, "dtype", "")):
        raise InputError(f"expected real numbers of at most 64 bits, not {value.dtype}")


def kinds_of(given: Any) -> set[tuple[str, str]]:
    """The package and the name of each class that it is an instance of."""
    return {(base.__module__.partition(".")[0], base.__name__) for base in type(given).__mro__}


def _stack(rows: Iterable[Any]) -> NDArray[Any]:
    arrays: list[NDArray[Any]] = []
    for number, row in enumerate(rows):
        if not (_objects.is_array(row) or _tensors.is_tensor(row)):
            raise InputError(f"row {number} is {row!r:.40}; expected a list or array like the other rows")
        try:
            arrays.append(real_array(row))
        except InputError as error:
            raise InputError(f"row {number}: {error}") from None
        if arrays[-1].shape != arrays[0].shape:
            raise InputError(f"row {number} has the shape {arrays[-1].shape}; expected {arrays[0].shape} as in row 0")
    return np.stack(arrays)


def _holds_rows(value: Any) -> bool:
    """Whether it is a list or a column with a list or an array in its cells."""
    if isinstance(value, list | tuple):
        return bool(value) and _objects.is_array(value[0])
    if getattr(value, "ndim", 0) != 1 or getattr(getattr(value, "dtype", None), "kind", "") != "O":
        return False
    return any(map(_objects.is_array, value))


def _only_column(value: Any) -> Any:
    """Takes the column out of frame[["embedding"]], and returns anything else as it is."""
    has_one_column = ("pandas", "DataFrame") in kinds_of(value) and value.shape[1] == 1
    return value.iloc[:, 0] if has_one_column and _holds_rows(value.iloc[:, 0]) else value


def is_model_output(value: Any) -> bool:
    """Whether it is a tensor, or separate rows, which libraries that expect an array may not take."""
    return _tensors.is_tensor(value) or _holds_rows(_only_column(value))


def join_batches(value: Any) -> Any:
    """Makes one matrix of the list of matrices that a loop over batches gives. Returns anything else as it is."""
    if not _holds_rows(value) or not all(getattr(batch, "ndim", 0) == 2 for batch in value):
        return value
    batches = [real_array(batch) for batch in value]
    rows, columns = batches[0].shape
    # A cell of a column is one record. Matrices of varying height are more likely the tokens of records than batches.
    rows = rows if isinstance(value, list | tuple) else 1
    for number, batch in enumerate(batches):
        is_remainder = number == len(batches) - 1 and len(batch) < rows
        if batch.shape[1] != columns or not (len(batch) == rows or is_remainder):
            raise InputError(
                f"item {number} has the shape {batch.shape}; expected {(rows, columns)}. Pool the tokens of each "
                "record into one vector, or join batches of different sizes with np.concatenate or torch.cat"
            )
    return np.concatenate(batches)


def _to_array(value: Any) -> NDArray[Any]:
    refuse_unsupported(value)
    if _tensors.is_tensor(value):
        _tensors.refuse_gradient(value)
        return _tensors.tensor_array(value)
    if isinstance(value, Mapping):
        raise InputError(f"expected an array, not a {type(value).__name__}; pass one of its {list(value)!r:.200}")
    value = _only_column(value)
    if isinstance(value, list | tuple):
        # NumPy is much faster with plain lists. What it rejects is converted, or explained, row by row.
        try:
            return np.asarray(value)
        except (TypeError, ValueError, RuntimeError):
            return _stack(value)
    if _holds_rows(value):
        return _stack(value)
    kinds = kinds_of(value)
    if ("pandas", "DataFrame") in kinds:
        return _objects.frame_array(value)
    array = np.asarray(value)
    if _holds_rows(array):  # as a column of pyarrow does
        return _stack(array)
    return _objects.series_array(value) if array.dtype == object and ("pandas", "Series") in kinds else array


def real_array(value: ArrayLike) -> NDArray[Any]:
    if type(value) is np.ndarray and value.dtype in FLOATS:
        return value
    is_plain = type(value) is np.ndarray and value.dtype.kind != "O"
    array = _tensors.with_standard_dtype(np.asarray(value) if is_plain else _to_array(value))
    if array.dtype.kind not in "biuf" or array.itemsize > 8:
        raise _objects.refusal(array)
    return array


def _axes_of(given: Any) -> tuple[Axis, ...]:
    if _holds_rows(_only_column(given)):
        return ()
    kinds = kinds_of(given)
    if kinds & {("pandas", "DataFrame"), ("pandas", "Series")}:
        return tuple(Axis(None, labels) for labels in given.axes)
    if ("xarray", "DataArray") in kinds:
        return tuple(Axis(name, given.indexes.get(name)) for name in given.dims)
    if ("polars", "DataFrame") in kinds:
        return Axis(None, None), Axis(None, ColumnNames(given.columns))
    if kinds & {("pyarrow", "Table"), ("pyarrow", "RecordBatch")}:
        return Axis(None, None), Axis(None, ColumnNames(given.schema.names))
    return ()


def view_of(array: NDArray[Any], axes: tuple[Axis, ...] = ()) -> Value:
    return Value(array, array.dtype, array.shape, array.strides, axes)


def value_of(given: ArrayLike) -> Value:
    return view_of(real_array(given), () if type(given) is np.ndarray else _axes_of(given))


def _refuse_large_integers(array: NDArray[Any]) -> None:
    """An integer tensor keeps its type, so rounding would change a seed or a hash unseen, or wrap it around."""
    if array.dtype.kind not in "iu" or array.dtype.itemsize < FLOAT64.itemsize or not array.size:
        return
    largest = max(int(array.min()), int(array.max()), key=abs)
    if abs(largest) > _EXACT_INTEGER_MAX:
        raise InputError(f"a mean in float64 would change the integer {largest}, which is beyond 2^53; leave it out")


def entry_value(name: str, entry: Any) -> Value:
    """Is value_of for an entry of a model, which its error names."""
    if type(entry) is np.ndarray and entry.dtype in FLOATS:
        return view_of(entry)
    try:
        value = value_of(entry)
        if name and _tensors.is_tensor(entry) and not entry.is_floating_point():
            _refuse_large_integers(value.array())
        return value
    except InputError as error:
        raise InputError(f"the entry {name}: {error}" if name else str(error)) from None


@functools.lru_cache
def _arithmetic_dtype(*dtypes: np.dtype[Any]) -> np.dtype[Any]:
    common = np.result_type(*set(dtypes))
    return FLOAT32 if common.kind == "f" and common.itemsize <= FLOAT32.itemsize else FLOAT64


def result_dtype(values: Sequence[Value]) -> np.dtype[Any]:
    """float32 if NumPy would give float32 or float16, else float64."""
    return _arithmetic_dtype(*([value.dtype for value in values if value.shape] or [value.dtype for value in values]))


def sent_dtype(value: Value, arithmetic: np.dtype[Any]) -> np.dtype[Any]:
    """The type in which an array goes to the service: its own, if that is narrower than the arithmetic."""
    if value.dtype.itemsize >= arithmetic.itemsize:
        return arithmetic
    return np.dtype(np.uint8) if value.dtype.kind == "b" else value.dtype.newbyteorder("=")


def common_shape(*shapes: tuple[int, ...]) -> tuple[int, ...]:
    try:
        return shapes[0] if len(set(shapes)) == 1 else np.broadcast_shapes(*shapes)
    except ValueError:
        raise InputError(f"the shapes {' and '.join(map(str, dict.fromkeys(shapes)))} do not match") from None


def check_out(out: NDArray[Any], shape: tuple[int, ...], dtype: np.dtype[Any], values: Iterable[Value]) -> None:
    refuse_unsupported(out)
    if not isinstance(out, np.ndarray):
        raise InputError(f"out must be a NumPy array or memmap, not {type(out).__name__}")
    if out.shape != shape or out.dtype != dtype:
        raise InputError(f"out is {out.dtype} {out.shape}, but the result is {dtype} {shape}")
    if not out.flags.writeable:
        raise InputError("out is read-only; open a memmap with the mode 'r+' or 'w+'")
    if any(isinstance(value.source, np.ndarray) and np.may_share_memory(value.source, out) for value in values):
        raise InputError("the result overlaps an operand")
