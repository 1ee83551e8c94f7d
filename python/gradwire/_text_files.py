# SPDX-License-Identifier: MIT
"""Opens a file, which may be compressed, as text. The rule for its encoding is that of nn/src/readers/io/encoding.h."""

import bz2
import codecs
import gzip
import io
import lzma
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any, TextIO

from .errors import InputError

_COMPRESSED: dict[bytes, Callable[..., Any]] = {
    b"\x1f\x8b": gzip.open,
    b"\xfd7zXZ": lzma.open,
    **{b"BZh%d1AY" % level: bz2.open for level in range(1, 10)},
}
_REFUSED = {
    b"PK\x03\x04": "a ZIP archive or an Office file",
    b"\xd0\xcf\x11\xe0": "an Office file",
    b"%PDF-": "a PDF",
    b"\x28\xb5\x2f\xfd": "compressed with zstd",
    b"{\\rtf": "rich text",
}
_MARKS = {
    codecs.BOM_UTF32_LE: "utf-32",
    codecs.BOM_UTF32_BE: "utf-32",
    codecs.BOM_UTF8: "utf-8-sig",
    codecs.BOM_UTF16_LE: "utf-16",
    codecs.BOM_UTF16_BE: "utf-16",
}
_HEAD_LEN, _PIECE_LEN = 4096, 1 << 16
INVALID = re.compile("[\udc80-\udcff]")  # what a byte becomes that the encoding does not allow


def open_bytes(path: Path) -> Any:
    with path.open("rb") as file:
        head = file.read(8)
    return next((opener for magic, opener in _COMPRESSED.items() if head.startswith(magic)), open)(path, "rb")


def _first_line_not_utf8(path: Path) -> int:
    """Returns 0 if the whole file is UTF-8."""
    decoder, pieces = codecs.getincrementaldecoder("utf-8")(), 0
    with open_bytes(path) as file:
        try:
            while piece := file.read(_PIECE_LEN):
                decoder.decode(piece)
                pieces += 1
            decoder.decode(b"", final=True)
        except UnicodeDecodeError as error:
            file.seek(0)  # Counting lines takes longer than decoding, so a valid file does without it.
            earlier = sum(file.read(_PIECE_LEN).count(b"\n") for _ in range(pieces))
            return 1 + earlier + error.object.count(b"\n", 0, error.start)
    return 0


def _has_escapes(path: Path) -> bool:
    with open_bytes(path) as file:
        return any(b"\x1b" in piece for piece in iter(lambda: file.read(_PIECE_LEN), b""))


def encoding_of(path: Path, named: str | None) -> str:
    """A byte order mark decides. Without one, `named` applies to a file that is not UTF-8.

    The message of an InputError does not name the file.
    """
    with open_bytes(path) as file:
        head = file.read(_HEAD_LEN)
    for magic, kind in _REFUSED.items():
        if head.startswith(magic):
            raise InputError(f"it is {kind}; expected text, JSON, JSON Lines, CSV or Parquet")
    for mark, encoding in _MARKS.items():
        if head.startswith(mark):
            return encoding
    try:
        named = named and codecs.lookup(named).name
    except LookupError:
        raise InputError(f"the encoding {named} is unknown; expected a name such as Windows-1252") from None
    if b"\0" in head.rstrip(b"\0"):
        if named and named.startswith(("utf-16", "utf-32")):
            return named
        raise InputError("it is a binary file; if it is text, name its encoding, as in --encoding UTF-16LE")
    if named and named.startswith("iso2022") and _has_escapes(path):  # With its seven bits, it passes for UTF-8.
        return named
    if not (line := _first_line_not_utf8(path)):
        return "utf-8"
    if not named:
        raise InputError(
            f"line {line} is not UTF-8 text; save it as UTF-8, or name its encoding, as in --encoding Windows-1252"
        )
    return named


def open_text(path: Path, encoding: str) -> TextIO:
    """Every kind of line end becomes a line feed."""
    return io.TextIOWrapper(open_bytes(path), encoding, "surrogateescape")
