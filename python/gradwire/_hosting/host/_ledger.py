# SPDX-License-Identifier: MIT
"""What the host remembers of its joiners across restarts: their names, and which of them owe a result."""
import itertools
import json
import threading
from pathlib import Path

from ...errors import InputError
from ..local._processes import write_private


class Ledger:
    def __init__(self, path: Path) -> None:
        self._path, self._lock = path, threading.Lock()
        try:
            names, owing = json.loads(path.read_text()) if path.exists() else ({}, [])
            self._names: dict[str, str] = dict(names)  # by instance
            self._owing: set[str] = set(owing)
        except (ValueError, TypeError):
            raise InputError(f"{path} is damaged; delete it") from None

    def _write(self) -> None:
        write_private(self._path, json.dumps([self._names, sorted(self._owing)]))

    def name_of(self, instance: str, hostname: str) -> str:
        """Unique even if case is ignored, as some file systems do."""
        with self._lock:
            if instance not in self._names:
                taken = {name.lower() for name in self._names.values()}
                names = (f"{hostname}-{number}" if number > 1 else hostname for number in itertools.count(1))
                self._names[instance] = next(name for name in names if name.lower() not in taken)
                self._write()
            return self._names[instance]

    def set_owing(self, name: str, is_owing: bool) -> None:
        with self._lock:
            if is_owing != (name in self._owing):
                self._owing ^= {name}
                self._write()

    def owing(self) -> list[str]:
        with self._lock:
            return sorted(self._owing)
