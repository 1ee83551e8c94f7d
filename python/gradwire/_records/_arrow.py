# SPDX-License-Identifier: MIT
"""Parquet and Arrow files, through pyarrow."""

import abc
import contextlib
from collections.abc import Iterator
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ..errors import InputError
from . import _cells
from ._columnar import check_stream_end
from ._embeddings import MANY_NUMBERS, packed_len
from ._libraries import load
from ._source import SAMPLE_ROWS, Batch, Choice, Column, Kind, Source, Survey, batch_rows, rows_from

_BUFFER_LEN = 1 << 20
_PLAIN_TYPES = {"string_view": "large_string", "binary_view": "large_binary"}  # pyarrow cannot index views.


def _pyarrow() -> Any:
    return load("pyarrow", "reading it")


def _is_list(kind: Any) -> bool:
    types = _pyarrow().types
    return bool(types.is_list(kind) or types.is_large_list(kind) or types.is_fixed_size_list(kind))


def _number_dtype(kind: Any) -> np.dtype[Any] | None:
    types = _pyarrow().types
    for letter, has_type in (("f", types.is_floating), ("i", types.is_signed_integer), ("u", types.is_integer)):
        if has_type(kind):
            return np.dtype(f"{letter}{kind.bit_width // 8}")
    return np.dtype(bool) if types.is_boolean(kind) else None


def _may_be_vectors(kind: Any) -> bool:
    kind = getattr(kind, "storage_type", kind)
    if kind.num_fields:
        return any(_may_be_vectors(kind.field(index).type) for index in range(kind.num_fields))
    return _number_dtype(kind) is not None


def _leaves(name: str, array: Any) -> Iterator[tuple[str, Any]]:
    """Yields a column in its plain type, or the fields of a struct under dotted names."""
    types = _pyarrow().types
    if getattr(array.type, "extension_name", "") != "arrow.uuid":
        array = getattr(array, "storage", array)
    if types.is_dictionary(array.type):
        plain_type = _PLAIN_TYPES.get(str(array.type.value_type))
        array = (array.dictionary.cast(plain_type) if plain_type else array.dictionary).take(array.indices)
    if types.is_struct(array.type) and not _cells.is_spark_vector([field.name for field in array.type]):
        for field, child in zip(array.type, array.flatten(), strict=True):
            yield from _leaves(f"{name}.{field.name}", child)
    else:
        yield name, array


def _describe(array: Any) -> Column:
    if _pyarrow().types.is_temporal(array.type):  # Python's types cannot hold all times, and they are no names.
        return Column(Kind.TEXT)
    cells = array.to_pylist()
    if _pyarrow().types.is_map(array.type):  # Its only pair of numbers would pass for a vector.
        return Column(Kind.OTHER, packed_len=packed_len([cell for cell in cells if cell]))
    dtype = _number_dtype(array.type.value_type if _is_list(array.type) else array.type)
    if _pyarrow().types.is_decimal(array.type):
        return Column(Kind.NUMBERS, has_integers=array.type.scale == 0, sample=cells)
    if dtype is None:
        return _cells.describe(cells)
    if _is_list(array.type):
        return Column(Kind.VECTORS, dtype, dtype.kind != "f", width=next((len(cell) for cell in cells if cell), 1))
    return Column(Kind.NUMBERS, dtype, dtype.kind != "f", cells)


def _numbers(array: Any, dtype: np.dtype[Any]) -> NDArray[Any]:
    """to_numpy would import pandas, which takes longer than reading most files."""
    return np.frombuffer(array.buffers()[1], dtype, len(array), array.offset * dtype.itemsize)


def _flattened(array: Any) -> Any:
    """Returns the elements of equally long lists, or the array. Its own methods would import pyarrow.compute."""
    if not _is_list(array.type) or array.null_count:
        return array
    if _pyarrow().types.is_fixed_size_list(array.type):
        return array.values.slice(array.offset * array.type.list_size, len(array) * array.type.list_size)
    offsets = _numbers(array.offsets, np.dtype(f"i{array.offsets.type.bit_width // 8}"))
    return array if np.ptp(np.diff(offsets)) else array.values.slice(offsets[0], offsets[-1] - offsets[0])


def _values(array: Any) -> NDArray[Any] | list[Any]:
    """Anything but equally many numbers in every row goes cell by cell, which also finds the row at fault."""
    flat = _flattened(array)
    dtype = _number_dtype(flat.type)
    if flat.null_count or dtype is None or not len(flat):
        return list(array.to_pylist())
    if dtype.kind == "b":
        flat = flat.cast("uint8")
    return _numbers(flat, dtype).reshape(len(array), -1)


class _ColumnarFile(Source):
    @abc.abstractmethod
    def _open_schema(self, cleanup: contextlib.ExitStack) -> Any: ...

    @abc.abstractmethod
    def _read(self, names: list[str], size: int) -> Iterator[Any]:
        """Yields record batches of these top-level columns."""

    @abc.abstractmethod
    def _count(self) -> int: ...

    def _describe_columns(self, fields: list[Any]) -> list[tuple[str, str, Column]]:
        """Returns each leaf after its parent's name and its own. One that cannot be read matters only if it is used."""
        names = [field.name for field in fields]
        try:
            first = next(filter(len, self._read(names, SAMPLE_ROWS)), None)
            leaves = ((parent, *leaf) for parent in names if first for leaf in _leaves(parent, first.column(parent)))
            return [(parent, name, _describe(array)) for parent, name, array in leaves]
        except (_pyarrow().ArrowException, ValueError, OverflowError, LookupError):
            if len(fields) > 1:
                return [leaf for field in fields for leaf in self._describe_columns([field])]
            kind = getattr(fields[0].type, "storage_type", fields[0].type)
            if _number_dtype(kind.value_type if _is_list(kind) else kind) is not None:
                raise  # Plain numbers fail only in a damaged file.
            column = Column(Kind.OTHER, packed_len=MANY_NUMBERS) if _may_be_vectors(kind) else Column(Kind.TEXT)
            return [(names[0], names[0], column)]

    def open(self, cleanup: contextlib.ExitStack) -> dict[str, Column]:
        try:
            schema = self._open_schema(cleanup)
        except NotImplementedError as error:  # pyarrow has no way to skip a column such as polars' Int128.
            raise InputError(f"pyarrow does not know a column's type ({error}); cast or drop that column") from None
        if len(set(schema.names)) < len(schema.names):
            raise InputError(f"it has several columns named {max(schema.names, key=schema.names.count)!r}; rename one")
        if not (described := self._describe_columns(list(schema))):
            return {}
        self._pandas = schema.pandas_metadata or {}
        indexes = self._pandas.get("index_columns", [])
        self._parents = {name: parent for parent, name, _ in described}
        columns = {
            name: column._replace(is_index=name in indexes, struct="" if name == parent else name.rpartition(".")[0])
            for parent, name, column in described
        }
        self._ranges = dict(self._named_ranges(indexes))
        for name, ids in self._ranges.items():
            columns[name] = Column(Kind.NUMBERS, np.dtype(np.int64), True, ids[:SAMPLE_ROWS], is_index=True)
        return columns

    def declared_columns(self) -> dict[str, bool]:
        return {str(column["name"]): column["pandas_type"] == "unicode" for column in self._pandas.get("columns", [])}

    def _named_ranges(self, indexes: list[Any]) -> Iterator[tuple[str, range]]:
        """pandas stores an index of evenly spaced integers only in the metadata, which a filter leaves outdated."""
        for index in indexes:
            if isinstance(index, dict) and index["name"] is not None and str(index["name"]) not in self._parents:
                ids = range(index["start"], index["stop"], index["step"])
                if len(ids) == self._count():
                    yield str(index["name"]), ids

    def _arrays(self, names: list[str], size: int) -> Iterator[dict[str, Any]]:
        parents = list(dict.fromkeys(self._parents[name] for name in names if name not in self._ranges))
        first = 0
        for batch in filter(len, self._read(parents, size)):
            arrays = {name: _pyarrow().array(ids[first : first + len(batch)]) for name, ids in self._ranges.items()}
            yield arrays | dict(leaf for parent in parents for leaf in _leaves(parent, batch.column(parent)))
            first += len(batch)

    def survey(self, choice: Choice) -> Survey:
        if choice.id is None or choice.id in self._ranges:
            return Survey(self._count(), choice.id is not None)
        ids = (arrays[choice.id] for arrays in self._arrays([choice.id], batch_rows(1)))
        return Survey(self._count(), all(_pyarrow().types.is_integer(i.type) and not i.null_count for i in ids))

    def batches(self, choice: Choice, size: int) -> Iterator[Batch]:
        first = 0
        for arrays in self._arrays(choice.vectors if choice.id is None else [*choice.vectors, choice.id], size):
            vectors = [_values(arrays[name]) for name in choice.vectors]
            yield Batch(vectors, () if choice.id is None else arrays[choice.id].to_pylist(), rows_from(first))
            first += len(vectors[0])


class ParquetFile(_ColumnarFile):
    def _open_schema(self, cleanup: contextlib.ExitStack) -> Any:
        parquet = load("pyarrow.parquet", "reading Parquet")
        file = cleanup.enter_context(_pyarrow().OSFile(bytes(self.path)))  # A name could be taken for a URL.
        # With these options it holds pages, and not a whole row group, which is often the whole file.
        self._file = parquet.ParquetFile(
            file, buffer_size=_BUFFER_LEN, pre_buffer=False, page_checksum_verification=True
        )
        return self._file.schema_arrow

    def _read(self, names: list[str], size: int) -> Iterator[Any]:
        for group in range(self._file.num_row_groups):
            yield from self._file.iter_batches(size, [group], names, use_threads=False)

    def _count(self) -> int:
        return int(self._file.metadata.num_rows)


class ArrowFile(_ColumnarFile):
    """The file format, which Feather is, or the stream format, which Hugging Face's datasets write."""

    def _open_schema(self, cleanup: contextlib.ExitStack) -> Any:
        self._file = cleanup.enter_context(load("pyarrow", "reading Arrow").memory_map(bytes(self.path)))
        self._is_stream = self._file.read(6) != b"ARROW1"
        return self._reader().schema

    def _reader(self) -> Any:
        self._file.seek(0)
        return (_pyarrow().ipc.open_stream if self._is_stream else _pyarrow().ipc.open_file)(self._file)

    def _stored_batches(self) -> Iterator[Any]:
        reader = self._reader()
        if self._is_stream:
            yield from reader
            check_stream_end(self._file)
        else:
            yield from map(reader.get_batch, range(reader.num_record_batches))

    def _read(self, names: list[str], size: int) -> Iterator[Any]:
        for stored in self._stored_batches():
            batch = stored.select(names)
            batch.validate(full=True)  # pyarrow would follow a damaged offset.
            for first in range(0, len(batch), size):
                yield batch.slice(first, size)

    def _count(self) -> int:
        return sum(map(len, self._stored_batches()))
