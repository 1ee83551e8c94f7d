# SPDX-License-Identifier: MIT
"""Paths that stay valid when the working directory changes."""

import os
from pathlib import Path

from .errors import InputError


def absolute(path: str | os.PathLike[str]) -> str:
    """Unlike `os.path.abspath`, it keeps `..`, which after a symbolic link is the parent of the link's target."""
    name = os.fspath(path)
    if not name or "\0" in name:
        raise InputError(f"{name!r} is not a path")
    return str(Path(name).absolute())
