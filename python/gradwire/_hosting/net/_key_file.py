# SPDX-License-Identifier: MIT
"""Gives a key to the C libraries and to child processes, which take a path, without storing it anywhere."""

import functools
import os
from pathlib import Path

from ..._memory_file import memory_file


@functools.cache
def key_in_memory(key: bytes) -> Path:
    """Only this user's processes can open the path. The file ends with this process.

    It is never closed, because a thread that still waits for a name server would then read whatever gets its number.
    """
    descriptor = memory_file("gradwire-key")
    os.fchmod(descriptor, 0o600)
    os.write(descriptor, key.hex().encode())
    process = Path("/proc/self").resolve()  # /proc may number the processes of an outer namespace.
    return process / "fd" / str(descriptor)
