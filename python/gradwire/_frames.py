# SPDX-License-Identifier: MIT
"""Writes data frames so that the programs read them as they read any table. No value is encoded here.

Numeric columns stay in binary, and the others become CSV text. nn/src/readers/table/numbers.h describes the file.
"""
import contextlib
import datetime
import io
import itertools
import json
import os
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, BinaryIO, NamedTuple, Self

import numpy as np
from numpy.typing import NDArray

from ._coordinator import SCRATCH, Json
from .errors import InputError

FILE = "x-frame.safetensors"  # the end of the written file's name
LAYOUT: Json = {"header": "yes", "separator": "comma", "decimal": "point", "skip_lines": 0,
                "layout": "exact"}  # its `data.csv`
_GAP = '""'  # a blank line would not count as a row
_CELLS_AT_ONCE = 1 << 18
_ROWS_AT_ONCE_MIN = 16
_HEADER_BYTES = 632  # leaves space for any sizes, and aligns the numbers
_DATA_START = 8 + _HEADER_BYTES
_ANSWER_NAME = re.compile(r"(?!(first|last)$)[^\W\d][^,\x00-\x1f]*(?<!\s)")


def is_frame(data: object) -> bool:
    """Whether it is a table of pandas, Polars or PyArrow, none of which is imported."""
    return hasattr(data, "columns") and hasattr(data, "shape")


def was_frame(train: Json) -> bool:
    """Whether the table of a `data.train` section is one that this package wrote."""
    return Path(train.get("table", "")).match(f"{SCRATCH}*/train-{Path(FILE).stem}.*")


def _folded(name: str) -> str:
    """As the programs compare column names."""
    return re.sub("[ _]", "", name).lower()


def _are_unnamed(names: Sequence[str]) -> bool:
    """Whether the columns have at most the numbers that pandas or Polars gives those of an array."""
    return all(name in ("", str(index), f"column_{index}") for index, name in enumerate(names))


def _pair_by_position(names: Sequence[str], trained: Sequence[str]) -> bool:
    has_no_names = _are_unnamed(names) or _are_unnamed(trained)
    return has_no_names and len(names) == len(trained) and not set(names) & set(trained)


def _quoted(text: str) -> str:
    return '"' + text.replace("\0", " ").replace('"', '""') + '"'


def _number(value: float) -> str:
    return _GAP if value != value else repr(value).removesuffix(".0")


def _cell(value: Any) -> str:
    if isinstance(value, str):
        return _quoted(value)
    if isinstance(value, np.datetime64 | np.timedelta64):
        return _cells(np.array([value]))[0]
    if isinstance(value, np.generic):
        value = value.item()
    if isinstance(value, complex) or (isinstance(value, Collection) and not isinstance(value, bytes)):
        raise TypeError(f"each cell of the argument must be a string, a date or a number, not {type(value).__name__}")
    if value is None or (isinstance(value, datetime.date) and value != value):
        return _GAP
    if isinstance(value, int):
        return str(int(value))
    if isinstance(value, float):
        return _number(value)
    if isinstance(value, datetime.datetime):
        return value.isoformat(" ").removesuffix(" 00:00:00")
    if isinstance(value, datetime.timedelta):
        return _number(value.total_seconds())
    return _quoted(value.decode(errors="replace") if isinstance(value, bytes) else str(value))


def _cells(values: NDArray[Any]) -> list[str]:
    kind = values.dtype.kind
    if kind in "biu":
        return list(map(str, (values.astype(np.uint8) if kind == "b" else values).tolist()))
    if kind in "fm":
        return list(map(_number, (values / np.timedelta64(1, "s") if kind == "m" else values).astype(float).tolist()))
    return list(map(_cell, (values.astype("datetime64[us]") if kind == "M" else values).tolist()))


def exact_bytes(column: NDArray[Any]) -> int:
    """The size of the smaller float type that holds these values exactly; 0 if they must be written as text."""
    if column.dtype.kind not in "biuf":
        return 0
    if np.can_cast(column.dtype, np.float32):
        return 4
    if column.dtype.kind == "f":
        return 8
    largest = np.abs(column.astype(np.float64)).max()
    return 4 if largest < 2 ** 24 else 8 if largest < 2 ** 53 else 0


def _in_chunks(columns: Sequence[NDArray[Any]]) -> Iterator[list[NDArray[Any]]]:
    if columns:
        step = max(_ROWS_AT_ONCE_MIN, _CELLS_AT_ONCE // len(columns))
        for start in range(0, len(columns[0]), step):
            yield [column[start:start + step] for column in columns]


def _write_numbers(file: BinaryIO, columns: Sequence[NDArray[Any]], item_bytes: int) -> None:
    for chunk in _in_chunks(columns):
        file.write(np.stack(chunk, 1, dtype=f"<f{item_bytes}").data)


def _write_text(file: BinaryIO, columns: Sequence[NDArray[Any]]) -> None:
    for chunk in _in_chunks(columns):
        lines = map(",".join, zip(*map(_cells, chunk), strict=True))
        file.write(("\n".join(lines) + "\n").encode(errors="replace"))


def _first_line(names: Sequence[str]) -> bytes:
    line = re.sub("[\r\n]", " ", ",".join(map(_quoted, names)))
    return f"{line}\n".encode(errors="replace")


@contextlib.contextmanager
def _tensor(file: BinaryIO, header: Json, name: str, dtype: str, shape: Sequence[int] = ()) -> Iterator[None]:
    """Enters what the block writes in the header. Without a shape, it is a vector of bytes."""
    start = file.tell() - _DATA_START
    yield
    end = file.tell() - _DATA_START
    header[name] = {"dtype": dtype, "shape": shape or [end - start], "data_offsets": [start, end]}


def write_frame(file: BinaryIO, names: Sequence[str], rows: int, numbers: Sequence[NDArray[Any] | None],
                write_text: Callable[[], None], answer_count: int = 0, categorical: Sequence[str] = ()) -> None:
    """`numbers` has None for each of the other columns, whose rows `write_text` writes to the file as CSV."""
    present = [column for column in numbers if column is not None]
    item_bytes = max(map(exact_bytes, present), default=4)
    file.seek(_DATA_START)
    header: Json = {"__metadata__": {"gradwire_frame": "1"}}
    with _tensor(file, header, "numbers", f"F{8 * item_bytes}", [rows, len(present)]):
        _write_numbers(file, present, item_bytes)
    with _tensor(file, header, "is_number", "BOOL"):
        file.write(bytes(column is not None for column in numbers))
    with _tensor(file, header, "answers", "BOOL"):
        file.write(b"\1" * answer_count)
    if categorical:
        with _tensor(file, header, "categories", "BOOL"):
            file.write(bytes(name in categorical for name in names))
    with _tensor(file, header, "text", "U8"):
        file.write(_first_line(names))
        write_text()
    file.seek(0)
    file.write(_HEADER_BYTES.to_bytes(8, "little"))
    file.write(json.dumps(header, separators=(",", ":")).encode().ljust(_HEADER_BYTES))


def _is_dictionary(series: Any) -> bool:
    """Whether it is a column of PyArrow that corresponds to pandas' type `category`."""
    return hasattr(series, "to_pylist") and hasattr(series.type, "index_type")


def _are_words(categories: Iterable[Any]) -> bool:
    """`init` decides on such a column by its text, as in a CSV file."""
    return all(isinstance(value, str) and any(map(str.isalpha, value)) for value in categories if value is not None)


def _values(series: Any) -> NDArray[Any]:
    # NumPy would give the times of PyArrow and Polars in UTC, without their zone.
    if _is_dictionary(series) or (hasattr(series, "to_pylist") and getattr(series.type, "tz", None)):
        return np.array(series.to_pylist(), object)
    if getattr(getattr(series, "dtype", None), "time_zone", None):
        return np.array(series.to_list(), object)
    values = np.asarray(series)
    if values.dtype == object and hasattr(series, "isna"):  # pandas has several kinds of gap
        values = values.copy()
        values[np.asarray(series.isna())] = None
    return values


@dataclass(frozen=True)
class Frame:
    """Named columns of equal length."""

    names: list[str]
    columns: list[NDArray[Any]]
    categorical: Sequence[str] = ()  # the columns of pandas' type `category`, unless their text shows that
    answer_count: int = 0  # the last columns, which `with_answers` has appended

    @classmethod
    def of(cls, data: Any) -> Self:
        """From a data frame, a series, or an array of one or two dimensions, whose columns get empty names."""
        if not is_frame(data):
            values = _values(data)
            if values.ndim == 1:
                return cls([str(getattr(data, "name", None) or "")], [values])
            return cls([""] * values.shape[1], list(values.T))
        if hasattr(data, "iloc"):  # names may repeat
            return cls(list(map(str, data.columns)), [_values(series) for _, series in data.items()],
                       [str(name) for name, series in data.items()
                        if series.dtype.name == "category" and not _are_words(series.cat.categories)])
        names = list(getattr(data, "column_names", data.columns))
        return cls(names, [_values(data[name]) for name in names],
                   [name for name in names if _is_dictionary(data[name])
                    and not _are_words(data[name].unique().to_pylist())])

    @classmethod
    def as_table(cls, data: Any, names: Sequence[str]) -> Self | None:
        """A data frame; or an array in memory with one column for each of the names. None for anything else."""
        if is_frame(data):
            frame = cls.of(data)
            return cls(list(names), frame.columns) if _pair_by_position(frame.names, names) else frame
        if not names or isinstance(data, str | os.PathLike):
            return None
        values = data if isinstance(data, np.ndarray) else np.array(data, object)
        return cls(list(names), list(np.asarray(values).T)) if values.shape[1:] == (len(names),) else None

    def check_order(self, names: Sequence[str], argument: str) -> None:
        """For a frame that is about to be used as an array. `names` are the training data's columns."""
        is_same = list(map(_folded, self.names)) == list(map(_folded, names))
        if not is_same and not _pair_by_position(self.names, names):
            raise InputError(f"{argument}: has the columns {self.names}; with y in a file, expected {list(names)}")

    @property
    def rows(self) -> int:
        return len(self.columns[0]) if self.columns else 0

    def is_numeric(self) -> bool:
        """Whether it is also a valid array of samples: only numbers, and no gaps."""
        try:
            return all(column.dtype.kind in "biufO" and np.isfinite(column.astype(float)).all()
                       for column in self.columns)
        except (TypeError, ValueError):
            return False

    def dates(self) -> list[str]:
        """The names of the columns that hold dates or times as such, not as text."""
        firsts = (next((value for value in column if value is not None), None) for column in self.columns)
        return [name for name, first in zip(self.names, firsts, strict=True)
                if isinstance(first, np.datetime64 | datetime.date | datetime.time)]

    def with_answers(self, answers: "Frame", preferred: Sequence[str] = ()) -> tuple["Frame", str]:
        """Appends columns under names that `data.train.label` and `target` can hold. Also returns that key's value."""
        count, columns = len(answers.names), answers.columns
        were_unnamed = _are_unnamed([name.lstrip("y") for name in preferred])  # see `candidates`
        if sorted(answers.names) == sorted(preferred):  # targets are matched by name too
            columns = [columns[answers.names.index(name)] for name in preferred]
        elif count == len(preferred) > 1 and not were_unnamed and not _are_unnamed(answers.names):
            raise InputError(f"y: has the columns {answers.names}; expected those of training, {list(preferred)}")
        numbers = [""] if count == 1 else range(count)
        candidates = itertools.chain([list(preferred), answers.names],
                                     ([f"{'y' * size}{number}" for number in numbers] for size in itertools.count(1)))
        names = next(names for names in candidates if len(set(names) - set(self.names)) == len(names) == count
                     and all(map(_ANSWER_NAME.fullmatch, names)))
        key = ",".join(names)
        extended = Frame(self.names + names, self.columns + columns, self.categorical, count)
        return extended, key if len(key.encode()) < 256 else "last"

    def divided(self) -> tuple[list[NDArray[Any] | None], list[NDArray[Any]]]:
        """Returns the columns with None for those that must become text, and then those."""
        if not self.rows:
            raise InputError(f"the data frame has {len(self.names)} columns and no rows; expected at least one of each")
        numbers = [column if exact_bytes(column) else None for column in self.columns]
        return numbers, [column for column, values in zip(self.columns, numbers, strict=True) if values is None]

    def write_to(self, file: BinaryIO) -> None:
        numbers, others = self.divided()
        write_frame(file, self.names, self.rows, numbers, lambda: _write_text(file, others), self.answer_count,
                    self.categorical)

    def write(self, path: Path) -> str:
        with open(path, "wb") as file:
            self.write_to(file)
        return str(path)


class FrameParts(NamedTuple):
    """What the file of a frame holds, for a call in this process."""

    numbers: NDArray[Any]  # (rows, numeric columns) of float32 or float64, contiguous in either order
    is_number: bytes  # one for each column
    text: bytes


class FrameSplitter:
    """Makes the parts of the tables that one model gets. `names` are the columns that it was trained on."""

    def __init__(self, names: Sequence[str]) -> None:
        self._names = list(names)
        self._first_line = _first_line(names)
        self._all_numbers = b"\1" * len(names)

    def _as_matrix(self, data: Any) -> NDArray[Any] | None:
        """Only for numbers in the trained columns. They need no work for each column, and floats usually no copy."""
        if hasattr(data, "iloc") and is_frame(data) and data.columns.tolist() == self._names:
            dtypes = set(data.dtypes.tolist())
            if all(isinstance(dtype, np.dtype) and dtype.kind in "biuf" for dtype in dtypes):
                data = data.to_numpy(np.result_type(*dtypes))
                may_be_rounded = len(dtypes) > 1 and (np.abs(data) >= 2 ** 53).any()
                if may_be_rounded:
                    return None
        if not isinstance(data, np.ndarray) or data.shape[1:] != (len(self._names),) or not data.size:
            return None
        item_bytes = exact_bytes(data)
        matrix = np.asarray(data, f"f{item_bytes}") if item_bytes else None
        return matrix if matrix is None or matrix.flags.forc else np.ascontiguousarray(matrix)

    def split(self, data: Any) -> FrameParts | None:
        """None unless `Frame.as_table` takes the data."""
        if (matrix := self._as_matrix(data)) is not None:
            return FrameParts(matrix, self._all_numbers, self._first_line)
        if (frame := Frame.as_table(data, self._names)) is None:
            return None
        numbers, others = frame.divided()
        present = [column for column in numbers if column is not None]
        by_column = np.array(present, f"f{max(map(exact_bytes, present), default=4)}").reshape(len(present), frame.rows)
        text = io.BytesIO()
        text.write(_first_line(frame.names))
        _write_text(text, others)
        return FrameParts(by_column.T, bytes(column is not None for column in numbers), text.getvalue())
