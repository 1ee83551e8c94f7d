# SPDX-License-Identifier: MIT
"""Hosts one command of gradwire-coordinator in a pool."""

import contextlib
import os
from collections.abc import Sequence
from pathlib import Path

from .._hosting._kind import Job
from .._hosting.host._host import Host
from .._hosting.host._options import HostOptions
from .._hosting.host._pool import pool_directory, pool_turn
from .._hosting.local._session import OUTPUT_FILE, SESSION
from ._kind import BuiltinKind

_STDERR = 2


def _inherited_descriptors() -> list[int]:
    """An argument may name one of these, as /dev/fd/63 does."""
    found = []
    for descriptor in map(int, os.listdir("/proc/self/fd")):
        with contextlib.suppress(OSError):  # That of the listing is closed by now.
            if descriptor > _STDERR and os.get_inheritable(descriptor):
                found.append(descriptor)
    return found


def run_in_pool(command: Sequence[str], options: HostOptions, out: str | None, node_options: Sequence[str]) -> int:
    """Returns the coordinator's exit code. `command` is as for `Host.lend_machines`, and `out` is its -o or --out."""
    assert options.pool
    descriptors = _inherited_descriptors()
    SESSION.keep_output_in(pool_directory(options.pool) / OUTPUT_FILE)
    if out:
        SESSION.note_out(Path(out))
    with pool_turn(options.pool) as turn, Host(options, BuiltinKind(node_options), turn.scratch) as host:
        # A service needs a directory to answer `status`, `top` and `drain`.
        default_out = ["--out", str(turn.scratch / "serve")] if command[1] == "serve" and out is None else []
        return host.lend_machines(Job({}, {}), [*command[:2], *default_out, *command[2:]], descriptors)
