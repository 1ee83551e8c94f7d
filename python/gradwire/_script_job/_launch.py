# SPDX-License-Identifier: MIT
"""Turns the settings of a script's job, which may come from the host, into the command of its members."""

import re
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from .. import _lineage
from .._hosting.local._processes import Launch
from ..errors import InputError
from ._variables import Variables, is_passable


def is_module_name(name: str) -> bool:
    return bool(re.fullmatch(r"\w[\w-]*(\.[\w-]+)*", name))


def script_command(settings: dict[str, Any], files: Mapping[str, object]) -> list[str]:
    """Returns the words after `python`."""
    script, module, arguments = settings.get("script"), settings.get("module"), settings.get("arguments")
    if isinstance(arguments, list) and all(map(is_passable, arguments)):
        if isinstance(module, str) and is_module_name(module):
            return ["-m", module, *arguments]
        if isinstance(script, str) and script in files:
            return [f"./{script}" if script.startswith("-") else script, *arguments]
    raise InputError(
        "the host's command is invalid; expected a module or one of the job's files, and a list of arguments"
    )


def script_launch(settings: dict[str, Any], files: Mapping[str, object], folder: Path) -> Launch:
    lineage = settings.get("lineage", "")
    if not (isinstance(lineage, str) and re.fullmatch("[0-9a-f]{0,16}", lineage)):
        raise InputError("the lineage of the host's checkpoints is invalid; expected up to 16 hexadecimal digits")
    # With one seed for hashes, all members order a set of strings alike, also when the run is resumed.
    variables = {"PYTHONHASHSEED": "0", **Variables.of_job(settings).passed}
    variables |= {_lineage.VARIABLE: lineage} if lineage else {}
    return Launch([sys.executable, *script_command(settings, files)], folder, variables)
