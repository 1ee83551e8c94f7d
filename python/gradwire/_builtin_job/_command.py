# SPDX-License-Identifier: MIT
"""Hosts one command of gradwire-coordinator in a pool."""

from collections.abc import Sequence

from .._hosting.host._host import Host
from .._hosting.host._options import HostOptions
from .._hosting.host._pool import pool_directory, pool_turn
from ._kind import BuiltinKind
from ._preparation import inherited_descriptors, note_job, with_default_out


def run_in_pool(command: Sequence[str], options: HostOptions, kind: BuiltinKind, *, trains: bool) -> int:
    """Returns the exit code. `command` is as for `JobProcess.run`."""
    assert options.pool
    job = kind.job(trains=trains)
    descriptors = inherited_descriptors()
    note_job(command, pool_directory(options.pool))
    with pool_turn(options.pool) as turn, Host(options, kind, turn.scratch) as host:
        name, verb, *arguments = with_default_out(command, turn.scratch / "serve")
        return host.lend_machines(job, [name, verb, "--pool", options.pool, *arguments], descriptors)
