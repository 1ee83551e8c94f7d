# SPDX-License-Identifier: MIT
"""What using a result needs to know about its run, beyond the files of PEFT and transformers."""
from pathlib import Path
from typing import NamedTuple

from ..._json_files import read_object, write_object
from ...errors import InputError

ORIGIN = "gradwire.json"


class Origin(NamedTuple):
    base: str = ""  # a directory, or a name on the hub
    revision: str = ""
    system: str = ""  # the instruction that the conversations began with
    has_4_bits: bool = False  # whether the base had them in training
    is_full: bool = False

    def write(self, directory: Path) -> None:
        write_object(directory / ORIGIN, self._asdict())


def read_origin(directory: Path) -> Origin:
    """Returns the defaults for a directory without the file, such as a result of release 0.3.0."""
    path = directory / ORIGIN
    stored = read_object(path) if path.exists() else {}
    for name, default in Origin._field_defaults.items():
        if type(stored.setdefault(name, default)) is not type(default):
            expected = "text" if isinstance(default, str) else "true or false"
            raise InputError(f"{name} in {path} is {stored[name]!r:.40}; expected {expected}")
    return Origin(*(stored[name] for name in Origin._fields))
