# SPDX-License-Identifier: MIT
"""Searches the XML of an .xlsx sheet for formulas that were never calculated, for merged cells, and for its extent.

Libraries that write workbooks save no value with a formula (openpyxl), or 0 (XlsxWriter). python-calamine shows only
values, so it cannot tell these from empty cells and real zeros.
It lists merged cells, but parses the sheet a second time for that.
"""

import re
import zipfile
from typing import BinaryIO, NamedTuple
from xml.etree import ElementTree

from ._sheet_layout import column_index
from ._workbook_parts import is_archive, whole_rows

_WORKBOOK, _RELATIONSHIPS = "xl/workbook.xml", "xl/_rels/workbook.xml.rels"
_SMALL_AREA = 1 << 20
_DENSE_BYTES = 4  # A larger rectangle is sparse if the XML has fewer bytes for each of its cells. A value has over 15.
_FORMULA_START = re.compile(rb"f(?<=[<:]f)[ >/]")  # The search is fast because it begins with the rarest byte.
# A cell's attributes and its value. Tags may have a prefix.
_FORMULA_CELL = re.compile(
    rb"<(?:\w+:)?c\b([^<>]*)>\s*<(?:\w+:)?f\b[^<>]*>(?:[^<]*</(?:\w+:)?f>)?\s*(?:<(?:\w+:)?v\b[^<>]*>([^<]*))?"
)
_PLACE = re.compile(rb"""\br=["']([A-Z]{1,3})(\d{1,9})""")
_COLUMN = re.compile(rb"""r=["']([A-Z]{1,3})\d""")
_LAST_ROW = re.compile(rb""".*r=["'][A-Z]{1,3}(\d{1,9})""", re.DOTALL)


class SheetSurvey(NamedTuple):
    may_have_merges: bool = True
    uncalculated: int = 0
    are_zeros: bool = False  # Otherwise they are missing.
    places: tuple[tuple[str, int], ...] = ()  # the letters of their columns, and their rows from 0
    sparse_part: str = ""  # the sheet's name in the archive, if its cells are far apart


def _part_of(archive: zipfile.ZipFile, book: ElementTree.Element, name: str) -> str:
    """The library keeps the tabs in a sheet's name, which XML turns into spaces. A part's name has no case."""
    sheets = {sheet.get("name"): sheet for sheet in book.iterfind(".//{*}sheet")}
    sheet = sheets[name if name in sheets else re.sub(r"\r\n|[\t\n\r]", " ", name)]
    key = next(value for attribute, value in sheet.items() if attribute.endswith("}id"))
    links = ElementTree.fromstring(archive.read(_RELATIONSHIPS))
    target = {link.get("Id"): link for link in links}[key].attrib["Target"]
    part = target[1:] if target.startswith("/") else f"xl/{target}"
    return next((stored for stored in archive.namelist() if stored.lower() == part.lower()), part)


def survey_sheet(file: BinaryIO, name: str) -> SheetSurvey:
    """The other formats come from spreadsheet programs, which calculate their formulas."""
    if not is_archive(file):
        return SheetSurvey()
    with zipfile.ZipFile(file) as archive:
        if _WORKBOOK not in archive.namelist():  # The library lists the merged cells of .xlsb, but not of .ods.
            return SheetSurvey(may_have_merges="xl/workbook.bin" in archive.namelist())
        book = ElementTree.fromstring(archive.read(_WORKBOOK))
        is_stale = any(settings.get("fullCalcOnLoad") in ("1", "true") for settings in book.iterfind("{*}calcPr"))
        zeros: list[bytes] = []
        empty: list[bytes] = []
        formulas = 0
        has_merges = False
        part = _part_of(archive, book, name)
        columns: set[bytes] = set()
        height = 0
        for xml in whole_rows(archive, part):
            columns.update(_COLUMN.findall(xml))
            if last_row := _LAST_ROW.match(xml):
                height = max(height, int(last_row[1]))
            has_merges |= b"mergeCell" in xml
            for attributes, value in _FORMULA_CELL.findall(xml) if _FORMULA_START.search(xml) else ():
                formulas += 1
                if is_stale and value == b"0":
                    zeros.append(attributes)
                elif not value.strip() and b'"str"' not in attributes:
                    empty.append(attributes)
        width = max((column_index(letters.decode()) + 1 for letters in columns), default=0)
        is_sparse = height * width > max(_SMALL_AREA, archive.getinfo(part).file_size // _DENSE_BYTES)
    are_zeros = is_stale and len(zeros) == formulas
    cells = zeros if are_zeros else empty
    places = tuple((place[1].decode(), int(place[2]) - 1) for place in map(_PLACE.search, cells) if place)
    return SheetSurvey(has_merges, len(cells), are_zeros, places, part if is_sparse else "")
