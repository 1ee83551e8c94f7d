# SPDX-License-Identifier: MIT
"""How a machine that stays makes itself known to its pool."""

import contextlib
import hashlib
import secrets
from pathlib import Path

from ..._cache import cache_directory
from ..._eviction import exclusively
from ..local._machine import this_machine
from ..local._processes import write_private
from ..net._messages import Identity

_SYSTEM_ID = Path("/etc/machine-id")


def own_identity() -> Identity:
    """The ID has two sources, since machines may share a home directory, and containers the system's ID."""
    path, random_part, system_part = cache_directory() / "identity", secrets.token_hex(16).encode(), b""
    with contextlib.suppress(OSError), exclusively():  # Otherwise the pool knows this machine by its name alone.
        if not path.exists():
            write_private(path, random_part.decode())
        random_part = path.read_bytes()
    with contextlib.suppress(OSError):
        system_part = _SYSTEM_ID.read_bytes()
    return Identity(hashlib.sha256(random_part + system_part).hexdigest()[:16], this_machine(with_gpus=False).name)
