# SPDX-License-Identifier: MIT
"""Reads and replaces files that hold one JSON object."""
import json
from pathlib import Path
from typing import Any

from ._shares import replace_record
from .errors import InputError


def read_object(path: Path) -> dict[str, Any]:
    try:
        value = json.loads(path.read_bytes())
    except (ValueError, RecursionError) as error:
        raise InputError(f"{path} is not JSON: {error}") from None
    if not isinstance(value, dict):
        raise InputError(f"{path} is not a JSON object")
    return value


def write_object(path: Path, value: dict[str, Any], *, writer: str = "") -> None:
    """An interruption leaves the previous file in place. Writers that may overlap must each give their own name."""
    partial = path.with_name(f"{path.name}{writer}.partial")
    partial.write_text(json.dumps(value, indent=2) + "\n")
    replace_record(partial, path)
