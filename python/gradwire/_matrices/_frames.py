# SPDX-License-Identifier: MIT
"""Takes the vectors out of a data frame that is searched, as the command does with the same table in a file."""

import decimal
import functools
from collections.abc import Collection
from typing import Any

import numpy as np

from .._records import _cells, _suspects
from .._records._cell_text import is_fraction
from .._records._choice import Chooser, has_id_name, runs_of
from .._records._source import SAMPLE_ROWS, Column, Kind, Request
from ..errors import InputError
from ._values import Value, kinds_of

_REQUEST = Request("", vectors_flag="frame[NAME]", id_flag="")


class _Pandas:
    def __init__(self, frame: Any) -> None:
        self._frame, self.head = frame, frame.iloc[:SAMPLE_ROWS]
        self.labels = tuple(frame.columns.tolist())

    def first_cells(self) -> list[list[Any]]:
        objects = self.head.to_numpy(object, copy=True)
        objects[self.head.isna().to_numpy()] = None
        return list(objects.T.tolist())

    def column(self, position: int) -> Any:
        return self._frame.iloc[:, position]

    def select(self, positions: list[int]) -> Any:
        return self._frame.iloc[:, positions]


class _Polars:
    def __init__(self, frame: Any) -> None:
        self._frame, self.head = frame, frame.head(SAMPLE_ROWS)
        self.labels = tuple(frame.columns)

    def first_cells(self) -> list[list[Any]]:
        return [column.to_list() for column in self.head.get_columns()]

    def column(self, position: int) -> Any:
        return self._frame.to_series(position).to_numpy()

    def select(self, positions: list[int]) -> Any:
        return self._frame[:, positions]


class _Arrow:
    def __init__(self, table: Any) -> None:
        self._table, self.head = table, table.slice(0, SAMPLE_ROWS)
        self.labels = tuple(table.column_names)

    def first_cells(self) -> list[list[Any]]:
        return [column.to_pylist() for column in self.head.columns]

    def column(self, position: int) -> Any:
        return np.asarray(self._table.column(position))

    def select(self, positions: list[int]) -> Any:
        return self._table.select(positions)


_Frame = _Pandas | _Polars | _Arrow
_FRAMES: dict[tuple[str, str], type[_Frame]] = {
    ("pandas", "DataFrame"): _Pandas,
    ("polars", "DataFrame"): _Polars,
    ("pyarrow", "Table"): _Arrow,
}


class _FrameChooser(Chooser):
    def option_for(self, names: Collection[str]) -> str:
        """Code to append to a frame of pandas. An array has no names that could be those of ids."""
        runs = runs_of(name in names for name in self.columns)
        if len(names) == 1 and self.columns[next(iter(names))].width > 1:
            return f".iloc[:, {runs[0].start}]"
        slices = ", ".join(f"{run.start}:{run.stop}" for run in runs)
        return f".iloc[:, {slices if len(runs) == 1 else f'np.r_[{slices}]'}].to_numpy()"


@functools.lru_cache(8)
def _id_label(labels: tuple[Any, ...]) -> str | None:
    """The first name like that of ids or labels."""
    names = list(map(str, labels))
    verdicts = zip(names, _suspects.find(b"", len(names), names), strict=True)
    return next((name for name, verdict in verdicts if verdict == _suspects.LABELS or has_id_name(name)), None)


def _is_plain(frame: _Frame) -> bool:
    """Every column has fractions and a feature's name. Describing each would take longer than a small search."""
    try:
        values = np.asarray(frame.head)
    except (TypeError, ValueError):  # Its columns have no common type or shape.
        return False
    has_fractions = values.dtype.kind == "f" and bool((values > np.floor(values)).any(axis=0).all())
    return has_fractions and _id_label(frame.labels) is None


def _describe(cells: list[Any]) -> Column:
    types = set(map(type, cells)) - {type(None)}
    if types <= {bool, int, float, complex, decimal.Decimal}:
        return Column(Kind.NUMBERS, has_integers=types <= {bool, int}, sample=cells)
    cells = [cell.tolist() if hasattr(cell, "tolist") else cell for cell in cells]
    column = _cells.describe(cells)
    # One wrong cell makes pandas read a column of numbers as text. Converting it names that problem.
    is_mistyped = column.kind is Kind.TEXT and 2 * sum(map(is_fraction, cells)) > len(cells)
    return column._replace(kind=Kind.NUMBERS) if is_mistyped else column


def _parsed(printed_lists: Any, name: str) -> list[Any]:
    rows = []
    for number, cell in enumerate(printed_lists):
        try:
            rows.append(_cells.numbers_of(cell))
        except InputError as error:
            raise InputError(f"row {number}: column {name!r} {error}") from None
    return rows


def vectors_of(given: Any) -> Any:
    """Returns anything but a data frame as it is."""
    kind = None if type(given) is np.ndarray else next(iter(kinds_of(given) & _FRAMES.keys()), None)
    if kind is None or 0 in given.shape:
        return given
    frame = _FRAMES[kind](given)
    if _is_plain(frame):
        return given
    columns: dict[str, Column] = {}
    first_cells = frame.first_cells()
    for label, cells in zip(frame.labels, first_cells, strict=True):
        columns[f"{label}#{len(columns) + 1}" if str(label) in columns else str(label)] = _describe(cells)
    chooser = _FrameChooser(columns, "column", _REQUEST)
    names = list(columns) if len(columns) == 1 else chooser.likely_vectors(None)
    if len(columns) > 1 and (doubt := chooser.suspect_doubt(names, checks_ids=True)):
        raise InputError(f"{doubt}; such a feature also needs check_ids=False")
    taken = set(names)
    positions = [position for position, name in enumerate(columns) if name in taken]
    if columns[names[0]].width > 1:
        rows = frame.column(positions[0])
        return _parsed(rows, names[0]) if str in map(type, first_cells[positions[0]]) else rows
    return given if len(names) == len(columns) else frame.select(positions)


def refuse_cached_ids(value: Value) -> None:
    """A cached frame has all its columns, since a product may need them."""
    labels = value.axes[1].labels if value.is_cached and len(value.axes) == 2 and value.axes[1].name is None else None
    if labels is not None and len(labels) > 1 and (name := _id_label(tuple(labels))):
        raise InputError(
            f"the cached frame has the column {name!r}, which is named like ids or labels; "
            f"cache frame.drop(columns={name!r}), or frame.to_numpy() if it is a feature"
        )
