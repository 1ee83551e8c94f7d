# SPDX-License-Identifier: MIT
"""Reads an .xlsx sheet whose cells are far apart.

python-calamine allocates the rectangle around a sheet's values. So it gets a copy of the sheet in which the cells are
next to each other, and their values are then put back in their places.
"""

import re
import zipfile
from collections import defaultdict
from collections.abc import Iterator
from typing import Any, BinaryIO

from ._sheet_layout import column_index, column_name
from ._workbook_parts import whole_rows, with_part

_PACKED_COLUMNS = [column_name(index).encode() for index in range(256)]
_TAG = re.compile(rb"<((?:\w+:)?(row|c))(?=[\s/>])([^<>]*)>")
_PLACE = re.compile(rb"""\sr=["']([A-Z]{0,3})(\d{1,9})["']""")


class PackedSheet:
    def __init__(self, file: BinaryIO, part: str) -> None:
        self._places: list[tuple[int, int]] = []  # the row and the column of each packed cell
        self._row = self._column = -1
        with zipfile.ZipFile(file) as archive:
            self.file = with_part(archive, part, (_TAG.sub(self._move, xml) for xml in whole_rows(archive, part)))

    def _move(self, tag: re.Match[bytes]) -> bytes:
        """A row or a cell that does not state its place follows the previous one."""
        name, kind, attributes = tag.groups()
        place = _PLACE.search(attributes)
        if kind == b"row":
            self._row, self._column = int(place[2]) - 1 if place else self._row + 1, -1
            return tag[0]
        self._column = column_index(place[1].decode()) if place and place[1] else self._column + 1
        if attributes.endswith(b"/"):  # It has only a style.
            return b""
        row, column = divmod(len(self._places), len(_PACKED_COLUMNS))
        self._places.append((int(place[2]) - 1 if place else self._row, self._column))
        return b'<%s r="%s%d"%s>' % (name, _PACKED_COLUMNS[column], row + 1, _PLACE.sub(b"", attributes))

    def unpack(self, sheet: Any) -> tuple[Iterator[tuple[int, list[Any]]], list[int]]:
        """Takes the library's sheet of `file`. Returns the rows that have values, and the index of each column.

        One empty column stands for each run of them.
        """
        rows: dict[int, dict[int, Any]] = defaultdict(dict)
        for packed_row, values in enumerate(sheet.to_python(skip_empty_area=False, preserve_errors=True)):
            for number, value in enumerate(values, packed_row * len(_PACKED_COLUMNS)):
                if value != "":
                    row, column = self._places[number]
                    rows[row][column] = value
        used = {column for cells in rows.values() for column in cells}
        columns = sorted(used | {column + 1 for column in used})[:-1]
        return ((row, [rows[row].get(column, "") for column in columns]) for row in sorted(rows)), columns
