# SPDX-License-Identifier: MIT
"""The parts of a workbook that is a ZIP archive, as all but .xls are."""

import io
import shutil
import zipfile
from collections.abc import Iterable, Iterator
from typing import BinaryIO

_CHUNK_BYTES = 1 << 20


def is_archive(file: BinaryIO) -> bool:
    """An .xls file may contain an archive, such as its theme."""
    file.seek(0)
    return file.read(2) == b"PK" and zipfile.is_zipfile(file)


def unpacked_bytes(file: BinaryIO) -> int:
    if not is_archive(file):
        return file.seek(0, io.SEEK_END)
    with zipfile.ZipFile(file) as archive:
        return sum(part.file_size for part in archive.infolist())


def whole_rows(archive: zipfile.ZipFile, part: str) -> Iterator[bytes]:
    """Yields the XML of a sheet in pieces that divide no row."""
    rest = bytearray()
    with archive.open(part) as xml:
        while chunk := xml.read(_CHUNK_BYTES):
            rows, end, unfinished = chunk.rpartition(b"row>")
            if end:
                yield bytes(rest) + rows + end
                rest.clear()
            rest += unfinished
    yield bytes(rest)


def with_part(archive: zipfile.ZipFile, part: str, pieces: Iterable[bytes]) -> BinaryIO:
    """Returns a copy of the archive in which that part consists of the pieces."""
    copy = io.BytesIO()
    with zipfile.ZipFile(copy, "w") as target:
        for name in archive.namelist():
            with target.open(name, "w", force_zip64=True) as output:
                if name == part:
                    output.writelines(pieces)
                else:
                    with archive.open(name) as source:
                        shutil.copyfileobj(source, output)
    return copy
