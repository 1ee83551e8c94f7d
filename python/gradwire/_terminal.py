# SPDX-License-Identifier: MIT
"""Messages and progress on standard error. Text from a peer must not be able to control the terminal."""
import argparse
import contextlib
import re
import sys
import time

_SHOWN_LEN = 300
_REDRAW_S, _LINE_S = 0.2, 5  # between progress reports on a terminal, and in a log


def plain(text: str, keep: str = "") -> str:
    """Writes control and formatting characters as escapes, except those in `keep`."""
    return "".join(char if char.isprintable() or char in keep else ascii(char)[1:-1] for char in text)


def write(text: str) -> None:
    """A closed terminal must not end the run."""
    with contextlib.suppress(OSError, ValueError):
        print(text, end="", file=sys.stderr, flush=True)


def log(line: str) -> None:
    write("gradwire: " + plain(line, "\n") + "\n")


def size_text(count: float) -> str:
    for unit, scale in (("GiB", 2**30), ("MiB", 2**20), ("KiB", 2**10)):
        if count >= scale:
            return f"{count / scale:.1f} {unit}"
    return f"{count:.0f} B"


def parse_size(text: str) -> int:
    found = re.fullmatch(r"([0-9]{1,15})(?:([KMGT])(?:I?B)?)?", text.upper())
    if not found:
        raise argparse.ArgumentTypeError(f"{text!r} is not a size; expected a whole number, and then K, M, G or T")
    return int(found[1]) << 10 * " KMGT".index(found[2] or " ")


def counted(count: int, noun: str) -> str:
    return f"{count} {noun}{'' if count == 1 else 's'}"


class Meter:
    """The progress of a transfer of `total` bytes."""

    def __init__(self, total: int) -> None:
        self._total, self._done = total, 0
        self._start = self._shown = time.monotonic()
        self._is_terminal = sys.stderr.isatty()

    def add(self, count: int) -> None:
        self._done += count
        now = time.monotonic()
        if now - self._shown < (_REDRAW_S if self._is_terminal else _LINE_S) or not self._done:
            return
        self._shown, rate = now, self._done / (now - self._start)
        line = (f"gradwire: receiving: {size_text(self._done)} of {size_text(self._total)}, {size_text(rate)}/s, "
                f"{max(self._total - self._done, 0) / rate:.0f} s left")
        write(f"{line}\x1b[K\r" if self._is_terminal else f"{line}\n")

    def clear(self) -> None:
        if self._is_terminal and self._shown > self._start:
            write("\x1b[K")


def printable(text: str) -> str:
    """Returns the text on one line and without escape sequences, shortened in the middle."""
    if len(text) > _SHOWN_LEN:
        text = f"{text[:_SHOWN_LEN // 2]} ... {text[-_SHOWN_LEN // 2:]}"
    return plain(text)
