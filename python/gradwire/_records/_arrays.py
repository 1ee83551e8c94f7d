# SPDX-License-Identifier: MIT
"""Files of named arrays: HDF5 through h5py, and what torch.save writes."""

import abc
import contextlib
import functools
import math
import pickle
import re
import warnings
import zipfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np

from .._tensors import is_tensor, tensor_array
from ..errors import InputError
from . import _cells
from ._embeddings import has_vector_name
from ._ids import is_integer_id
from ._libraries import load
from ._source import SAMPLE_ROWS, Batch, Choice, Column, Kind, Source, Survey, batch_rows, rows_from

_FEW_ARRAYS = 16  # So few may be the columns of a table, such as x, y and z.
_OPEN_DATASETS = 4
_CHUNK_CACHE_LEN, _CHUNK_CACHE_SLOTS = 1 << 27, 10007  # A batch may cut through many compressed chunks.


class _Array(NamedTuple):
    shape: tuple[int, ...]  # of a list, only its length
    read: Callable[[slice], Any]  # returns these rows, as an array of numbers or as a list of cells


def _is_one_row(shape: tuple[int, ...]) -> bool:
    return len(shape) == 1 or shape[:-1] == (1,)


def _describe(array: _Array) -> Column:
    if len(array.shape) > 1 and not _is_one_row(array.shape[1:]):
        return Column(Kind.OTHER, packed_len=math.prod(array.shape[1:]))
    cells = array.read(slice(0, SAMPLE_ROWS if len(array.shape) == 1 else 1))
    if isinstance(cells, list):
        return _cells.describe(cells)
    if cells.dtype.kind not in "biuf" or cells.itemsize > 8:
        is_raw = cells.dtype.kind == "V" and not cells.dtype.names
        return _cells.describe(cells.ravel().tolist()) if is_raw else Column(Kind.OTHER, packed_len=cells[:1].size)
    if cells.ndim == 1 or cells.shape[-1] == 1:
        return Column(Kind.NUMBERS, cells.dtype, cells.dtype.kind != "f", cells.ravel().tolist())
    return Column(Kind.VECTORS, cells.dtype, cells.dtype.kind != "f", width=cells.shape[-1])


def _by_key(arrays: dict[str, _Array]) -> dict[str, _Array]:
    """Makes two columns of a file that stores each record's vector under its id. Other files stay as they are."""
    if len(arrays) < 2 or not all(_is_one_row(array.shape) for array in arrays.values()):
        return arrays
    keys, vectors = list(arrays), list(arrays.values())
    firsts = (vector.read(slice(0, 1)) for vector in vectors[:SAMPLE_ROWS])
    if not all(np.asarray(first).dtype.kind == "f" and np.ndim(first) == len(vectors[0].shape) for first in firsts):
        return arrays
    return {
        "key": _Array((len(keys),), keys.__getitem__),
        "vector": _Array((len(keys),), lambda rows: [vector.read(slice(None)) for vector in vectors[rows]]),
    }


class _ArrayFile(Source):
    _arrays: dict[str, _Array]

    @abc.abstractmethod
    def _load(self, cleanup: contextlib.ExitStack) -> dict[str, _Array]: ...

    def _take_lone_vector(self) -> None:
        """A folder may have a file for each record, whose path is then the id."""
        name = self.request.vectors or (next(iter(self._arrays)) if len(self._arrays) == 1 else "")
        vector = self._arrays.get(name)
        if vector and len(vector.shape) == 1 and _describe(vector).kind is Kind.NUMBERS:
            row = np.asarray(vector.read(slice(None)))[None]
            self._arrays = {name: _Array(row.shape, row.__getitem__), "key": _Array((1,), [str(self.path)].__getitem__)}

    def _describe_arrays(self) -> dict[str, Column]:
        """An array that the library cannot read is an error only if it may hold the vectors."""
        columns, errors = {}, {}
        for name, array in self._arrays.items():
            try:
                columns[name] = _describe(array)
            except (TypeError, ValueError, OSError, RuntimeError) as error:
                columns[name], errors[name] = Column(Kind.OTHER, packed_len=math.prod(array.shape[1:])), error
        has_matrix = any(column.kind is Kind.VECTORS for column in columns.values())
        for name, cause in errors.items():
            if not self.request.vectors and (has_vector_name(name) or not has_matrix):
                raise cause
        return {name: column._replace(rows=self._arrays[name].shape[0]) for name, column in columns.items()}

    def open(self, cleanup: contextlib.ExitStack) -> dict[str, Column]:
        arrays = self._load(cleanup)
        if not arrays:
            raise InputError(f"it has no {self.noun} with rows; expected a matrix")
        self._arrays = {name: array for name, array in arrays.items() if array.shape[0]}
        if self.is_shard:
            self._take_lone_vector()
        if self.request.vectors in (None, "vector"):
            stored, self._arrays = self._arrays, _by_key(self._arrays)
            if self._arrays is not stored and len(stored) <= _FEW_ARRAYS and not self.request.vectors:
                flag = self.request.vectors_flag
                advice = f"add {flag} vector for records, or {flag} '#1:#{len(stored)}' for columns"
                self.doubt(", ".join(stored), f"these {self.noun}s could be records or columns; {advice}")
        columns = self._describe_arrays()
        has_matrix = any(column.kind is Kind.VECTORS for column in columns.values())
        for name, array in self._arrays.items():
            is_wanted = name == self.request.vectors or not (has_matrix or self.request.vectors)
            if is_wanted and columns[name].kind is Kind.OTHER and len(array.shape) > 2:
                raise InputError(f"{self.noun} {name!r} has the shape {array.shape}; expected a row for each record")
        return columns

    def _ids(self, choice: Choice, rows: slice) -> Sequence[Any]:
        ids = [] if choice.id is None else self._arrays[choice.id].read(rows)
        return ids if isinstance(ids, list) else ids.ravel().tolist()

    def _slices(self, choice: Choice, size: int) -> Iterator[slice]:
        return (slice(first, first + size) for first in range(0, self._arrays[choice.vectors[0]].shape[0], size))

    def survey(self, choice: Choice) -> Survey:
        first = choice.vectors[0]
        rows = self._arrays[first].shape[0]
        for name in (*choice.vectors, choice.id or first):
            if (count := self._arrays[name].shape[0]) != rows:
                raise InputError(f"{self.noun} {name!r} has {count} rows; expected {rows}, as in {first!r}")
        ids = (cell for some in self._slices(choice, batch_rows(1)) for cell in self._ids(choice, some))
        return Survey(rows, choice.id is not None and all(is_integer_id(cell, is_typed=True) for cell in ids))

    def batches(self, choice: Choice, size: int) -> Iterator[Batch]:
        for rows in self._slices(choice, size):
            parts = (self._arrays[name].read(rows) for name in choice.vectors)
            vectors = [part if isinstance(part, list) else part.reshape(len(part), -1) for part in parts]
            yield Batch(vectors, self._ids(choice, rows), rows_from(rows.start))


def _stored_cells(values: Any) -> Any:
    if values.dtype.kind not in "SO":
        return values
    items = (values.ravel() if values.size == len(values) else values).tolist()
    return [item.decode(errors="surrogateescape") if isinstance(item, bytes) else item for item in items]


def _dataset_arrays(name: str, dataset: Any, reopen: Callable[[], Any]) -> Iterator[tuple[str, _Array]]:
    def reader(*field: str) -> Callable[[slice], Any]:
        return lambda rows: _stored_cells(reopen()[rows, *field])

    if dataset.dtype.names:
        for field in dataset.dtype.names:
            yield f"{name}.{field}", _Array(dataset.shape + dataset.dtype[field].shape, reader(field))
    elif "MATLAB_class" in dataset.attrs:  # MATLAB stores the axes in reverse order.
        yield name, _Array(dataset.shape[::-1], lambda rows: _stored_cells(reopen()[..., rows].T))
    else:
        yield name, _Array(dataset.shape, reader())


class Hdf5File(_ArrayFile):
    noun = "dataset"

    def _load(self, cleanup: contextlib.ExitStack) -> dict[str, _Array]:
        h5py = load("h5py", "reading HDF5")
        file = cleanup.enter_context(
            h5py.File(self.path, "r", rdcc_nbytes=_CHUNK_CACHE_LEN, rdcc_nslots=_CHUNK_CACHE_SLOTS)
        )

        def arrays_in(group: Any, prefix: str, parents: list[Any]) -> Iterator[tuple[str, _Array]]:
            # This has the order of h5py's keys(), unlike visititems. A link to a different file is not followed.
            for name in group:
                item = None if isinstance(group.get(name, getlink=True), h5py.ExternalLink) else group.get(name)
                if isinstance(item, h5py.Dataset) and item.shape:
                    yield from _dataset_arrays(prefix + name, item, functools.partial(dataset_at, prefix + name))
                elif isinstance(item, h5py.Group) and item not in parents:
                    yield from arrays_in(item, f"{prefix}{name}/", [*parents, item])

        # A file may have a dataset for each record, and an open one takes far more memory than its name.
        dataset_at = functools.lru_cache(_OPEN_DATASETS)(file.__getitem__)
        return dict(arrays_in(file, "", [file]))


def _saved_cell(cell: Any) -> Any:
    if not is_tensor(cell):
        return cell
    return tensor_array(cell) if cell.ndim else cell.item()


def _saved_arrays(name: str, saved: Any) -> Iterator[tuple[str, _Array]]:
    """Names what is nested by its keys and positions, with dots between them."""
    if is_tensor(saved) and saved.ndim:
        yield name or "tensor", _Array(tuple(saved.shape), lambda rows: tensor_array(saved[rows]))
    elif isinstance(saved, Mapping):
        for key, value in saved.items():
            yield from _saved_arrays(f"{name}.{key}" if name else str(key), value)
    elif isinstance(saved, list | tuple) and saved:
        if all(isinstance(record, Mapping) for record in saved):
            yield from _saved_arrays(name, {key: [record.get(key) for record in saved] for key in saved[0]})
        elif any(is_tensor(item) and item.ndim > 1 and len(item) > 1 for item in saved):  # (embeddings, labels)
            if all(is_tensor(item) and item.shape[1:] == saved[0].shape[1:] for item in saved) and len(saved) > 2:
                raise InputError("it holds a list of matrices; save torch.cat of them, or one vector for each record")
            yield from _saved_arrays(name, dict(enumerate(saved)))
        else:
            yield name or "list", _Array((len(saved),), lambda rows: list(map(_saved_cell, saved[rows])))


class TorchFile(_ArrayFile):
    noun = "tensor"

    def _load(self, cleanup: contextlib.ExitStack) -> dict[str, _Array]:
        if not zipfile.is_zipfile(self.path):
            raise InputError("it is cut off, or a plain pickle; expected what torch.save writes since PyTorch 1.6")
        torch = load("torch", "reading a PyTorch file")
        try:
            with warnings.catch_warnings(action="ignore"):
                saved = torch.load(self.path, "cpu", weights_only=True, mmap=True)
        except pickle.UnpicklingError as error:
            found = re.search(r"GLOBAL ([\w.]+)", str(error))
            raise InputError(
                f"it holds {found[1] if found else 'other objects'}, and loading that could run code; expected what "
                "torch.save writes for tensors, lists, dicts, numbers and strings"
            ) from None
        return dict(_saved_arrays("", saved))
