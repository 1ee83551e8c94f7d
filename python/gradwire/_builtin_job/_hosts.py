# SPDX-License-Identifier: MIT
"""Runs one command of gradwire-coordinator with --hosts. The coordinator starts the nodes itself."""

import contextlib
import shutil
from collections.abc import Sequence
from pathlib import Path

from .._hosting.local._job_process import JobProcess
from .._hosting.local._processes import Processes
from .._hosting.local._session import SESSION
from ._preparation import inherited_descriptors, note_job, with_default_out


def _remove_service_directory(directory: Path) -> None:
    shutil.rmtree(directory, ignore_errors=True)
    with contextlib.suppress(OSError):  # The parent stays if it holds output.
        directory.parent.rmdir()


def run_on_hosts(command: Sequence[str]) -> int:
    """Returns the exit code. `command` is as for `JobProcess.run`."""
    descriptors = inherited_descriptors()
    note_job(command, SESSION.directory)
    with contextlib.ExitStack() as stack:
        if SESSION.directory:
            service_directory = SESSION.directory / "serve"
            command = with_default_out(command, service_directory)
            stack.callback(_remove_service_directory, service_directory)
        processes = stack.enter_context(contextlib.closing(Processes()))
        return JobProcess(processes).run(command, descriptors, uses_terminal=True)  # ssh may ask for a password.
