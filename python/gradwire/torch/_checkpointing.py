# SPDX-License-Identifier: MIT
"""Where and when checkpoints are written, and how a file is replaced without risk."""
import contextlib
import itertools
import os
import re
import secrets
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

from ..errors import InputError
from ._hashing import checksum

_blocks = itertools.count()


def script_name() -> str:
    return re.sub(r"[^\w.-]", "", Path(sys.argv[0]).stem).lstrip(".-") or "python"


def default_directory(description: str) -> Path:
    """Only the same block of the same script, with the same arguments and settings, finds it again."""
    source = b""
    with contextlib.suppress(AttributeError, OSError, TypeError):
        source = Path(sys.modules["__main__"].__file__).read_bytes()  # type: ignore[arg-type]
    # Without a file nothing tells one interactive session from another.
    identity = checksum([source or secrets.token_bytes(), sys.argv[1:], next(_blocks), description])
    return Path("runs", f"{script_name()}-{identity:08x}")


def check_interval(every: float) -> float:
    if not every >= 0:
        raise InputError(f"checkpoint_every is {every}; expected seconds, at least 0")
    return every


class Timer:
    """`cost_ratio` is the least ratio of the time between checkpoints to the time that one takes."""

    def __init__(self, every: float, cost_ratio: float) -> None:
        self._every, self._cost_ratio = every, cost_ratio
        self._due = time.monotonic() + every

    def is_due(self) -> bool:
        return time.monotonic() >= self._due

    def postpone(self, seconds_taken: float) -> None:
        self._due = time.monotonic() + max(self._every, self._cost_ratio * seconds_taken)


@contextlib.contextmanager
def replacing(path: Path) -> Iterator[BinaryIO]:
    """A file that takes the place of `path` once it is complete and on disk."""
    partial = path.with_name(f"{path.name}.{secrets.token_hex(4)}.partial")
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        with partial.open("wb") as file:
            yield file
            file.flush()
            os.fsync(file.fileno())
        partial.replace(path)
        directory = os.open(path.parent, os.O_RDONLY)
        try:
            os.fsync(directory)
        finally:
            os.close(directory)
    finally:
        with contextlib.suppress(OSError):
            partial.unlink()
