# SPDX-License-Identifier: MIT
"""Keeps python-calamine from reading numbers as dates.

Excel stores a date as a number with a format. The library takes any format for a date's if it has an unquoted letter
such as d, m or g. That includes `0.00 kg`, and the names of the format General in most languages. It does not show
a cell's format, so such formats are replaced before it reads the workbook. An .ods file stores each cell's type.
"""

import html
import io
import re
import struct
import zipfile
from typing import BinaryIO

from ._workbook_parts import is_archive, with_part

_LITERALS = re.compile(r'"[^"]*"|[\\_*].|\[(?![hms]+\])[^\]]*\]', re.IGNORECASE)  # and colours and conditions
_DATE = re.compile(r"yy|dd|mmm|[hm]\]?:|(?:ss|\bs)\]?[.,]0", re.IGNORECASE)  # It may have digits too.
_NUMBER = re.compile(
    r"[0#?]|G/[^\0-\x7f]|general|geral|genel|standaa?rd|est[aá]ndar|padrão|allmänt|yleinen|normál|obecný|ogólny",
    re.IGNORECASE,
)
_XLSX_FORMAT = re.compile(rb"""\bformatCode=("[^"]*"|'[^']*')""")
# The headers of the records BrtFmt of [MS-XLSB] and Format of [MS-XLS]. Their characters follow.
_XLSB_FORMAT = re.compile(rb"\x2c(?=([\x80-\xff]?[\0-\x7f])..([^\0])\0\0\0)", re.DOTALL)
_XLS_FORMAT = re.compile(rb"\x1e\x04(?=(....[^\0]\0[\0\1]))", re.DOTALL)
_XLS_START = b"\xd0\xcf\x11\xe0"
_XLS_FIELDS = struct.Struct("<HHHB")  # the record's length, the format's number, its characters, and if they are wide


def is_misread(code: str) -> bool:
    """Whether it shows a number, but has letters that could be taken for a date's. Only its first section counts."""
    section = _LITERALS.sub(" ", code).partition(";")[0]
    has_letters = re.search("[a-z]", re.sub("(?i)general(?!e)|e[+-]", "", section), re.IGNORECASE)
    return bool(has_letters and _NUMBER.search(section) and not _DATE.search(section))


def _plain_text(match: re.Match[bytes]) -> bytes:
    return b'formatCode="0"' if is_misread(html.unescape(match[1][1:-1].decode(errors="replace"))) else match[0]


def _fix_at(content: bytearray, start: int, count: int, encoding: str) -> None:
    """The record keeps its length. A semicolon as its first character leaves the first section empty."""
    first = ";".encode(encoding)
    if is_misread(content[start : start + count * len(first)].decode(encoding, "replace")):
        content[start : start + len(first)] = first


def _fixed_xlsb(styles: bytes) -> bytes:
    content = bytearray(styles)
    for match in _XLSB_FORMAT.finditer(styles):
        record_len = sum((byte & 0x7F) << 7 * position for position, byte in enumerate(match[1]))
        count = match[2][0]
        if record_len == 6 + 2 * count:
            _fix_at(content, match.end(2) + 3, count, "utf-16-le")
    return bytes(content)


def _fixed_xls(book: bytes) -> bytes:
    content = bytearray(book)
    for match in _XLS_FORMAT.finditer(book):
        record_len, _, count, is_wide = _XLS_FIELDS.unpack(match[1])
        if record_len == 5 + (count << is_wide):
            _fix_at(content, match.end(1), count, "utf-16-le" if is_wide else "latin-1")
    return bytes(content)


def with_plain_numbers(file: BinaryIO) -> BinaryIO:
    """Returns the workbook, or a copy of it without the formats that would be misread."""
    file.seek(0)
    if file.read(len(_XLS_START)) == _XLS_START:
        return io.BytesIO(_fixed_xls(_XLS_START + file.read()))
    if not is_archive(file):
        return file
    with zipfile.ZipFile(file) as archive:
        for part in archive.namelist():
            if part.lower() in ("xl/styles.xml", "xl/styles.bin"):
                styles = archive.read(part)
                fixed = _fixed_xlsb(styles) if part.lower().endswith("bin") else _XLSX_FORMAT.sub(_plain_text, styles)
                return file if fixed == styles else with_part(archive, part, [fixed])
    return file
