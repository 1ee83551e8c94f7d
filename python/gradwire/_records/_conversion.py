# SPDX-License-Identifier: MIT
"""Sends the files of one input as one matrix with ids. A first pass finds its shape, and a second sends the rows."""

import contextlib
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from .._terminal import counted
from ..errors import InputError
from . import _cells
from ._arrays import Hdf5File, TorchFile
from ._arrow import ArrowFile, ParquetFile
from ._choice import choose, listed
from ._ids import encoded_ids, is_integer_id
from ._json import JsonFile
from ._kept_rows import KeptRows
from ._lists import ListsFile
from ._sheet_lists import SheetListsFile
from ._source import SAMPLE_ROWS, Batch, Choice, Column, Request, Source, Survey, batch_rows, explaining
from ._stream import Stream
from ._words import WordsFile

FORMATS: dict[str, type[Source]] = {
    "parquet": ParquetFile,
    "arrow": ArrowFile,
    "hdf5": Hdf5File,
    "torch": TorchFile,
    "json": JsonFile,
    "lists": ListsFile,
    "sheet": SheetListsFile,
    "words": WordsFile,
}
_CHANGED = "it changed while it was read; run the command again"


def _matrix(cells: NDArray[Any] | list[Any], width: int, subject: str, batch: Batch) -> NDArray[Any]:
    if isinstance(cells, np.ndarray) and cells.shape[1] == width:
        return cells
    rows = []
    for row, cell in enumerate(cells):
        try:
            rows.append(_cells.numbers_of(cell))
            if len(rows[-1]) != width:
                raise InputError(f"has {counted(len(rows[-1]), 'value')}; expected {width}, as in the first vector")
        except InputError as error:
            raise InputError(f"{batch.place(row)}: {subject} {error}") from None
    return np.stack(rows)


def _check_finite(values: NDArray[Any], subject: str, batch: Batch) -> None:
    if not np.isfinite(values).all():
        row, column = np.argwhere(~np.isfinite(values))[0]
        raise InputError(f"{batch.place(row)}: {subject} has {values[row, column]}; expected finite numbers")


def _row_numbers(columns: dict[str, Column]) -> set[str]:
    """pandas stores an unnamed index of integers only if it is uneven, as in a shard that was filtered."""
    return {name for name, column in columns.items() if name.startswith("__index_level_") and column.has_integers}


class _Conversion:
    """The first file with records decides the columns and their widths. Only one file is open at a time."""

    def __init__(self, kind: type[Source], request: Request, stream: Stream, kept: KeptRows) -> None:
        self._kind, self._request, self._stream, self._kept = kind, request, stream, kept
        self._choice = Choice([], None)
        self._first_columns: dict[str, Column] = {}
        self._widths: list[int] = []
        self._dtype: np.dtype[Any] = np.dtype(bool)
        self._has_integer_ids = True

    @contextlib.contextmanager
    def _opened(self, path: Path) -> Iterator[tuple[Source, dict[str, Column]]]:
        with explaining(path), contextlib.ExitStack() as cleanup:
            source = self._kind(path, self._request, self._stream)
            yield source, source.open(cleanup)

    def _converted(self, source: Source) -> Iterator[tuple[NDArray[Any], Batch]]:
        for batch in source.batches(self._choice, batch_rows(sum(self._widths))):
            parts = []
            for name, width, cells in zip(self._choice.vectors, self._widths, batch.vectors, strict=True):
                subject = f"{source.noun} {name!r}"
                parts.append(_matrix(cells, width, subject, batch).astype(self._dtype, copy=False))
                if self._request.search:
                    _check_finite(parts[-1], subject, batch)
            yield parts[0] if len(parts) == 1 else np.hstack(parts), batch

    def _keep(self, source: Source) -> Survey:
        """Converts the file at once, which saves parsing it again."""
        rows, has_integer_ids = 0, True
        for values, batch in self._converted(source):
            self._kept.add(source.path, values, list(encoded_ids(source, batch)))
            rows += len(values)
            has_integer_ids &= all(is_integer_id(cell, is_typed=True) for cell in batch.ids)
        return Survey(rows, has_integer_ids)

    def _check_new_columns(self, source: Source, new: dict[str, Column]) -> None:
        """One of the same kind as the vectors might have been chosen, if the first file had it."""
        source.check_late_columns(new, self._choice)
        kind = self._first_columns[self._choice.vectors[0]].kind
        problem = f"the first file has no such {source.noun}"
        if alike := [name for name, column in new.items() if column.kind is kind]:
            source.doubt(listed(alike), f"{problem}; name the vectors with {self._request.vectors_flag}")
        else:
            source.warn(listed(new), f"{problem}, so it is left out")

    def _sampled(self, columns: dict[str, Column], later: Sequence[Path]) -> dict[str, Column]:
        """A partition may have few rows, and one file does not show how the partitions' values vary."""
        partition = next((name for name, column in columns.items() if column.is_partition), None)
        if partition is None:
            return columns
        samples = {name: list(column.sample) for name, column in columns.items()}
        for path in later:
            if len(samples[partition]) >= SAMPLE_ROWS:
                break
            if path.stat().st_size > 0:
                with self._opened(path) as (_, others):
                    for name in samples.keys() & others.keys():
                        samples[name] += others[name].sample
        return {name: column._replace(sample=samples[name][:SAMPLE_ROWS]) for name, column in columns.items()}

    def _choose(self, columns: dict[str, Column], noun: str, later: Sequence[Path]) -> Choice:
        sampled = self._sampled(columns, later)
        choice = choose(sampled, noun, self._request)
        if not self._request.id and choice.id in _row_numbers(columns):
            for path in (path for path in later if path.stat().st_size > 0):
                with self._opened(path) as (_, others):
                    is_lacking = others and choice.id not in others
                if is_lacking:
                    return choose({name: sampled[name] for name in sampled if name != choice.id}, noun, self._request)
        return choice

    def count(self, path: Path, paths: Sequence[Path]) -> int:
        with explaining(path):
            if path.stat().st_size == 0:  # The coordinator has reported it.
                return 0
        with self._opened(path) as (source, columns):
            if not columns:
                return 0
            if not self._first_columns:
                self._first_columns = columns
                self._choice = self._choose(columns, source.noun, paths[paths.index(path) + 1 :])
                self._choice.report(self._request, self._stream)
                self._widths = [columns[name].width for name in self._choice.vectors]
            for name in (*self._choice.vectors, self._choice.id):
                if name is not None and name not in columns:
                    raise InputError(f"it lacks the first file's {source.noun} {name!r}; it has {listed(columns)}")
            known = self._first_columns.keys() | _row_numbers(columns)
            if not self._request.vectors and (new := [name for name in columns if name not in known]):
                self._check_new_columns(source, {name: columns[name] for name in new})
            dtypes = {columns[name].dtype for name in self._choice.vectors}
            self._dtype = np.result_type(self._dtype, *dtypes).newbyteorder("<")
            survey = self._keep(source) if source.is_parsed_once else source.survey(self._choice)
            self._has_integer_ids &= survey.has_integer_ids
            return survey.rows

    def send_shape(self, rows: int) -> None:
        if rows == 0 or sum(self._widths) == 0:
            raise InputError(f"{self._request.name}: it has no vectors; expected at least one")
        if len(self._widths) == sum(self._widths) > 1:  # The coordinator compares their order in A and B.
            for name in self._choice.vectors:
                self._stream.line(f"column {name}")
        ids = "none" if self._choice.id is None else "int" if self._has_integer_ids else "text"
        self._stream.line(f"shape {rows} {sum(self._widths)} {self._dtype.kind}{self._dtype.itemsize} {ids}")

    def send_rows(self, path: Path, remaining: int) -> None:
        if path in self._kept:
            for values, ids in self._kept.batches(path):
                self._stream.rows(values, ids)
            return
        with self._opened(path) as (source, _):
            for values, batch in self._converted(source):
                remaining -= len(values)
                if remaining < 0:
                    break
                self._stream.rows(values, list(encoded_ids(source, batch)))
            if remaining:
                raise InputError(_CHANGED)


def convert(kind: type[Source], paths: Sequence[Path], request: Request, stream: Stream) -> None:
    with contextlib.closing(KeptRows(Path(request.output).parent)) as kept:
        conversion = _Conversion(kind, request, stream, kept)
        counts = [conversion.count(path, paths) for path in paths]
        conversion.send_shape(sum(counts))
        for path, count in zip(paths, counts, strict=True):
            if count:
                conversion.send_rows(path, count)
