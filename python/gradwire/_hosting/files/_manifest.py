# SPDX-License-Identifier: MIT
"""The list of a job's or a result's files, and the rules for their names and sizes."""
import contextlib
import hashlib
import os
import re
from collections.abc import Mapping
from pathlib import Path, PurePosixPath
from typing import Any, NamedTuple

from ...errors import InputError

FILES_MAX = 10_000
MODEL_FOLDER = "model/"  # in a job of `finetune`
_PART_MAX, _NAME_MAX, _DEPTH_MAX = 255, 1024, 32
_DATA_SUFFIXES = ("", ".safetensors", ".json", ".jsonl", ".txt", ".model", ".jinja", ".npy", ".csv", ".parquet",
                  ".tiktoken", ".md")


class Entry(NamedTuple):
    digest: str  # SHA-256, in hexadecimal
    size: int


Manifest = dict[str, Entry]


def name_problem(name: str, *, allows_code: bool) -> str | None:
    """A name without a problem stays below the directory that it is joined to."""
    parts = name.split("/")
    if not name.isprintable():
        return "has a character that cannot be printed"
    if any(not part or part.startswith(".") for part in parts):
        return "is absolute, or has an empty or hidden part"
    if len(parts) > _DEPTH_MAX or len(name.encode()) > _NAME_MAX or any(len(p.encode()) > _PART_MAX for p in parts):
        return f"has more than {_DEPTH_MAX} parts or {_NAME_MAX} bytes, or a part of more than {_PART_MAX}"
    if not allows_code and PurePosixPath(name).suffix not in _DATA_SUFFIXES:
        return f"could hold code; expected one of {' '.join(_DATA_SUFFIXES[1:])}"
    return None


def check_names(names: Mapping[str, object], *, allows_code: bool) -> None:
    if len(names) > FILES_MAX:
        raise InputError(f"there are {len(names)} files; the maximum is {FILES_MAX}")
    for name in names:
        if problem := name_problem(name, allows_code=allows_code):
            raise InputError(f"the file name {name[:_PART_MAX]!r} {problem}")
        if any(str(parent) in names for parent in PurePosixPath(name).parents):
            raise InputError(f"the file name {name!r} is inside a different file")


def parse_manifest(value: Any, *, allows_code: bool) -> Manifest:
    if not isinstance(value, dict):
        raise InputError("the list of files is not a JSON object")
    check_names(value, allows_code=allows_code)
    sizes: dict[str, int] = {}
    for name, fields in value.items():
        is_valid = (isinstance(fields, list) and list(map(type, fields)) == [str, int]
                    and re.fullmatch(r"[0-9a-f]{64}", fields[0]) and 0 <= fields[1] < 2**62)
        if not is_valid or sizes.setdefault(fields[0], fields[1]) != fields[1]:
            raise InputError(f"the file {name!r} has an invalid hash or size")
    return {name: Entry(*fields) for name, fields in value.items()}


def total_size(manifest: Manifest) -> int:
    return sum(entry.size for entry in manifest.values())


def model_shards(manifest: Manifest) -> Manifest:
    return {name: entry for name, entry in manifest.items()
            if name.startswith(MODEL_FOLDER) and name.endswith(".safetensors")}


def entry_of(path: Path) -> Entry:
    with path.open("rb") as file:
        return Entry(hashlib.file_digest(file, "sha256").hexdigest(), file.tell())


def holds(path: Path, entry: Entry) -> bool:
    """Returns whether this is a readable file with that size and hash."""
    try:
        return path.is_file() and path.stat().st_size == entry.size and entry_of(path) == entry
    except OSError:
        return False


def offer(directory: Path, entry: Entry, path: Path) -> None:
    """Lets `directory` serve the file by its hash."""
    link = directory / entry.digest
    link.unlink(missing_ok=True)
    link.symlink_to(path.absolute())


def offer_all(directory: Path, files: Mapping[str, Path]) -> Manifest:
    manifest = {name: entry_of(path) for name, path in files.items()}
    for name, entry in manifest.items():
        offer(directory, entry, files[name])
    return manifest


def regular_files(directory: Path) -> dict[str, Path]:
    """All below it that have valid names, without links."""
    files = {}
    for parent, _, names in os.walk(directory):
        for path in (Path(parent, name) for name in sorted(names)):
            name = str(path.relative_to(directory))
            if path.is_file() and not path.is_symlink() and not name_problem(name, allows_code=True):
                files[name] = path
    return files


def remove_empty_directories(root: Path) -> None:
    for directory, _, _ in os.walk(root, topdown=False):
        with contextlib.suppress(OSError):
            os.rmdir(directory)
