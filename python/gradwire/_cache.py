# SPDX-License-Identifier: MIT
"""The directory of what has been received from peers, where files and tensors are named by their SHA-256."""
import functools
import os
import tempfile
from pathlib import Path


def is_cache_off() -> bool:
    return os.environ.get("GRADWIRE_CACHE") == "off"


@functools.cache
def _scratch() -> tempfile.TemporaryDirectory[str]:
    """Holds what must be a file until the process ends, when the cache is off."""
    return tempfile.TemporaryDirectory(prefix="gradwire-")


def cache_directory() -> Path:
    home = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
    chosen = _scratch().name if is_cache_off() else os.environ.get("GRADWIRE_CACHE")
    return Path(chosen or Path(home, "gradwire")).absolute()


def cache_path(digest: str) -> Path:
    return cache_directory() / bytes.fromhex(digest).hex()
