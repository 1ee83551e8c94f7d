# SPDX-License-Identifier: MIT
"""What this machine remembers of the runs that it has taken part in."""
import contextlib
import os
from pathlib import Path

from ..._cache import cache_directory


def run_directory(run: str) -> Path:
    return cache_directory() / "runs" / run


def has_finished(run: str) -> bool:
    return os.path.exists(run_directory(run) / "finished")  # Path.exists raises in an unreadable cache.


def note_finished(run: str) -> None:
    """Only a later message depends on it, so a cache that cannot be written is no error."""
    with contextlib.suppress(OSError):
        cache_directory().mkdir(mode=0o700, parents=True, exist_ok=True)
        run_directory(run).mkdir(parents=True, exist_ok=True)
        (run_directory(run) / "finished").touch()
