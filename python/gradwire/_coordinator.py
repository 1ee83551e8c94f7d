# SPDX-License-Identifier: MIT
"""Runs gradwire-coordinator and turns its failures into exceptions."""
import json
import os
import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from ._messages import reword
from ._native import program
from ._owned import owned_options
from ._paths import absolute
from ._scratch import SCRATCH as SCRATCH
from ._warnings import warn_caller, warning_in
from .errors import Error, InputError, NumericError, PeerError

Json = dict[str, Any]
FilePath = str | os.PathLike[str]
_ERRORS: dict[int, type[Error]] = {2: InputError, 3: PeerError, 5: NumericError, 6: PeerError}


def _plain(value: Any) -> Any:
    if isinstance(value, os.PathLike):
        return absolute(value)
    if hasattr(value, "tolist"):
        return value.tolist()
    raise InputError(f"{value!r} cannot be part of a configuration; expected numbers, strings, lists or dicts")


def to_json(value: object) -> str:
    return json.dumps(value, default=_plain)


def sets(settings: Json) -> list[str]:
    """The arguments that override these keys of a configuration."""
    return [word for key, value in settings.items() for word in ("--set", f"{key}={to_json(value)}")]


def write_config(directory: Path, config: Json) -> Path:
    path = directory / "config.json"
    path.write_text(to_json(config))
    return path


def failure(exit_code: int, stderr: str, scratch: Iterable[FilePath] = ()) -> Error:
    message = reword(stderr, scratch).strip()
    if exit_code < 0 or not message:
        message = f"gradwire-coordinator ended with status {exit_code}\n{message}".strip()
    error = _ERRORS.get(exit_code, Error)(message)
    error.exit_code = exit_code
    return error


def parse_event(line: str) -> Json | None:
    """One line of --json progress, or None for plain text."""
    try:
        return json.loads(line, strict=False) if line.startswith("{") else None
    except ValueError:
        return None


def capture(*arguments: FilePath, scratch: Path) -> tuple[str, list[str]]:
    """Returns the command's output, and its notes about the data."""
    done = subprocess.run([program("coordinator"), *arguments], stdin=subprocess.DEVNULL, capture_output=True,
                          **owned_options())
    stderr = done.stderr.decode(errors="replace")
    if done.returncode != 0:
        raise failure(done.returncode, stderr, [scratch])
    notes = [reword((parse_event(line) or {}).get("note", line), [scratch]) for line in stderr.splitlines()]
    return done.stdout.decode(errors="replace"), notes


def call(*arguments: FilePath, scratch: Path) -> str:
    """Returns the command's output. Its notes become warnings."""
    output, notes = capture(*arguments, scratch=scratch)
    for note in dict.fromkeys(notes):
        warn_caller(warning_in(note) or note)
    return output
