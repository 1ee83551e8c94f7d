# SPDX-License-Identifier: MIT
"""Gives a key to the C libraries and to child processes, which take a path, without storing it anywhere."""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path


@contextlib.contextmanager
def key_in_memory(key: bytes) -> Iterator[Path]:
    """Only this user's processes can open the path. The file ends with the block, or with a killed process."""
    with open(os.memfd_create("gradwire-key"), "wb", buffering=0) as file:
        os.fchmod(file.fileno(), 0o600)
        file.write(key.hex().encode())
        process = Path("/proc/self").resolve()  # /proc may number the processes of an outer namespace.
        yield process / "fd" / str(file.fileno())
