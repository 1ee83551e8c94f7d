# SPDX-License-Identifier: MIT
"""Gives each joiner a name of its own, which stays the same when either command is repeated."""

import contextlib
import itertools
import json
import threading
from pathlib import Path

from ...errors import InputError
from ..local._processes import write_record


def read_names(path: Path) -> tuple[dict[str, str], list[str]]:
    """Returns the names by instance, and those of the machines that owed files under release 0.3.0 or 0.4.0."""
    try:
        names, owing = json.loads(path.read_text()) if path.exists() else ({}, [])
        return dict(names), list(owing)
    except (ValueError, TypeError):
        raise InputError(f"{path} is damaged; delete it") from None


class MachineNames:
    def __init__(self, path: Path) -> None:
        self._path, self._lock = path, threading.Lock()
        self._names, self._earlier_owing = read_names(path)

    def name_of(self, instance: str, hostname: str) -> str:
        """The name is unique even if case is ignored, as some file systems do."""
        with self._lock:
            if instance not in self._names:
                taken = {name.lower() for name in self._names.values()}
                names = (f"{hostname}-{number}" if number > 1 else hostname for number in itertools.count(1))
                self._names[instance] = next(name for name in names if name.lower() not in taken)
                with contextlib.suppress(OSError):  # A host with a full disk needs other machines all the more.
                    write_record(self._path, json.dumps([self._names, self._earlier_owing]))
            return self._names[instance]
