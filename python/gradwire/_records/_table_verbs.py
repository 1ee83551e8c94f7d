# SPDX-License-Identifier: MIT
"""The verbs that convert a table into a different format."""

import argparse
import contextlib
import csv
import errno
import io
import os
from collections.abc import Iterator
from typing import BinaryIO

from ..errors import InputError
from . import _prediction_table
from ._memory_limit import limit_memory
from ._sheet_layout import Cell
from ._stream import Stream
from ._workbook import TOO_SPARSE, SheetRequest, read_sheet
from ._workbook_parts import unpacked_bytes

_COLUMNS_LISTED_MAX = 1000  # The caller reads 16 KiB of lines.
# A workbook may take this much memory, and so much more for each of its bytes. Its values need less than half of that.
_WORKBOOK_BASE_BYTES, _WORKBOOK_BYTES_PER_BYTE = 256 << 20, 64
_TOO_LARGE = "is damaged, or too large for the free memory"


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="gradwire._records", allow_abbrev=False)
    parser.add_argument("--output", type=int, required=True)  # a file descriptor
    parser.add_argument("--input", type=int, default=0)  # likewise
    return parser


@contextlib.contextmanager
def _files(args: argparse.Namespace) -> Iterator[tuple[BinaryIO, BinaryIO]]:
    """The input and the output. Their descriptors belong to the caller."""
    with open(args.input, "rb", closefd=False) as source, open(args.output, "wb", closefd=False) as target:
        yield source, target


@contextlib.contextmanager
def _explaining(verb: str = "read", too_large: str = _TOO_LARGE) -> Iterator[None]:
    try:
        yield
    except InputError:
        raise
    except BaseException as error:  # The libraries raise almost any type for a damaged file, and calamine may panic.
        if isinstance(error, MemoryError) or getattr(error, "errno", 0) == errno.EFBIG:
            raise InputError(too_large) from None
        reason = " ".join(str(error).split()) or type(error).__name__
        raise InputError(f"cannot be {verb}: {reason:.200}") from error


def _with_decimal_commas(row: list[Cell]) -> list[Cell]:
    return [repr(cell).replace(".", ",") if isinstance(cell, float) else cell for cell in row]


def sheet(arguments: list[str], stream: Stream) -> None:
    parser = _parser()
    for option in ("--sheet", "--sheet-key", "--layout"):
        parser.add_argument(option, required=True)
    for option in ("--sheet-optional", "--keep-gaps", "--decimal-comma"):
        parser.add_argument(option, action="store_true")
    parser.add_argument("--skip-lines", type=int, required=True)
    args = parser.parse_args(arguments)
    request = SheetRequest(
        args.sheet, args.sheet_key, args.sheet_optional, args.layout, args.skip_lines, args.keep_gaps
    )
    stream.line(f"advice {TOO_SPARSE}")
    with _explaining(too_large=TOO_SPARSE), _files(args) as (source, target):
        limit_memory(_WORKBOOK_BASE_BYTES + _WORKBOOK_BYTES_PER_BYTE * unpacked_bytes(source))
        table, advice, uncalculated = read_sheet(source, request, lambda kind, text: stream.line(f"{kind} {text}"))
        rows = map(_with_decimal_commas, table.rows()) if args.decimal_comma else table.rows()
        with io.TextIOWrapper(target, "utf-8", newline="") as file:
            csv.writer(file, quoting=csv.QUOTE_NONNUMERIC, lineterminator="\n").writerows(rows)
    stream.line(f"place {table.top + 1} {table.left}")
    stream.line(f"advice {advice}")
    summary = [column - table.left for column in table.summary if column >= table.left]
    for kind, columns in (("uncalculated", uncalculated), ("summary", summary)):
        stream.line(" ".join([kind, *map(str, columns[:_COLUMNS_LISTED_MAX])]))


def _convert_columns(format_name: str, arguments: list[str], stream: Stream) -> None:
    os.environ["ARROW_DEFAULT_MEMORY_POOL"] = "system"  # The default one reserves a GiB, which counts as used.
    from . import _columnar  # It imports NumPy, which a workbook does not need.

    with _explaining(), _files(_parser().parse_args(arguments)) as (source, target):
        limit_memory()
        _columnar.convert(format_name, source, target, stream)


def parquet(arguments: list[str], stream: Stream) -> None:
    _convert_columns("parquet", arguments, stream)


def arrow(arguments: list[str], stream: Stream) -> None:
    _convert_columns("arrow", arguments, stream)


def predictions(arguments: list[str], _stream: Stream) -> None:
    parser = _parser()
    parser.add_argument("format", choices=("parquet", "arrow"))
    args = parser.parse_args(arguments)
    with _explaining("written"), _files(args) as (source, target):
        _prediction_table.convert(args.format, source.read(), target)
