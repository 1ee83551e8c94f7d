# SPDX-License-Identifier: MIT
"""Runs one command of gradwire-coordinator in a pool, or on the machines of --hosts."""

import contextlib
import os
import shutil
from collections.abc import Sequence
from pathlib import Path

from .._hosting._kind import Job
from .._hosting.host._host import Host
from .._hosting.host._options import HostOptions
from .._hosting.host._pool import pool_directory, pool_turn
from .._hosting.local._job_process import JobProcess
from .._hosting.local._processes import Processes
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


def _note_job(out: str | None, directory: Path | None) -> None:
    """`directory` gets the output if the terminal fails."""
    if directory:
        SESSION.keep_output_in(directory / OUTPUT_FILE)
    if out:
        SESSION.note_out(Path(out))


def _with_default_out(command: Sequence[str], out: str | None, service_directory: Path) -> Sequence[str]:
    """A service needs a directory to answer `status`, `top` and `drain`."""
    name, verb, *arguments = command
    if verb != "serve" or out is not None:
        return command
    return [name, verb, "--out", str(service_directory), *arguments]


def _remove_service_directory(directory: Path) -> None:
    shutil.rmtree(directory, ignore_errors=True)
    with contextlib.suppress(OSError):  # The parent stays if it holds output.
        directory.parent.rmdir()


def run_in_pool(command: Sequence[str], options: HostOptions, out: str | None, node_options: Sequence[str]) -> int:
    """Returns the coordinator's exit code. `command` is as for `JobProcess.run`, and `out` is its -o or --out."""
    assert options.pool
    descriptors = _inherited_descriptors()
    _note_job(out, pool_directory(options.pool))
    with pool_turn(options.pool) as turn, Host(options, BuiltinKind(node_options), turn.scratch) as host:
        return host.lend_machines(Job({}, {}), _with_default_out(command, out, turn.scratch / "serve"), descriptors)


def run_on_hosts(command: Sequence[str], out: str | None) -> int:
    """Is like `run_in_pool`. The coordinator starts the nodes itself, and its `ssh` may ask on the terminal."""
    descriptors = _inherited_descriptors()
    _note_job(out, SESSION.directory)
    with contextlib.ExitStack() as stack:
        if SESSION.directory:
            command = _with_default_out(command, out, SESSION.directory / "serve")
            stack.callback(_remove_service_directory, SESSION.directory / "serve")
        processes = stack.enter_context(contextlib.closing(Processes()))
        return JobProcess(processes).run(command, descriptors, uses_terminal=True)
