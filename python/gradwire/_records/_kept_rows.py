# SPDX-License-Identifier: MIT
"""Holds converted rows from the first pass to the second, so that their text is parsed only once."""

import contextlib
import pickle
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from numpy.typing import NDArray

from ..errors import InputError

_MEMORY_LEN = 1 << 24  # More than this goes to the disk.


class KeptRows:
    """The file has no name, so it disappears with the process. All rows are added before any are read."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._file = tempfile.SpooledTemporaryFile(_MEMORY_LEN, dir=str(folder))  # noqa: SIM115
        self._offsets: dict[Path, list[int]] = {}

    def __contains__(self, path: Path) -> bool:
        return path in self._offsets

    def add(self, path: Path, values: NDArray[Any], ids: list[bytes]) -> None:
        self._offsets.setdefault(path, []).append(self._file.tell())
        try:
            pickle.dump((values, ids), self._file, protocol=5)  # This protocol does not copy an array.
            self._file.flush()
        except OSError as error:
            raise InputError(
                f"its parsed rows cannot be kept in the output's folder {str(self._folder)!r}: {error.strerror}; "
                "choose an output in a writable folder with space for 16 bytes for each number"
            ) from None

    def batches(self, path: Path) -> Iterator[tuple[NDArray[Any], list[bytes]]]:
        for offset in self._offsets[path]:
            self._file.seek(offset)
            yield pickle.load(self._file)

    def close(self) -> None:
        with contextlib.suppress(OSError):  # Closing repeats a write that has failed.
            self._file.close()
