# SPDX-License-Identifier: MIT
"""What a job with --pool and one with --hosts both do before their coordinator starts."""

import contextlib
import itertools
import os
from collections.abc import Sequence
from pathlib import Path

from .._hosting.local._session import OUTPUT_FILE, SESSION

_STDERR = 2


def value_of(arguments: Sequence[str], *options: str) -> str | None:
    """As in the coordinator, the last one counts."""
    values = [value for option, value in itertools.pairwise(arguments) if option in options]
    return values[-1] if values else None


def inherited_descriptors() -> list[int]:
    """An argument may name one of these, as /dev/fd/63 does."""
    found = []
    for descriptor in map(int, os.listdir("/proc/self/fd")):
        with contextlib.suppress(OSError):  # That of the listing is closed by now.
            if descriptor > _STDERR and os.get_inheritable(descriptor):
                found.append(descriptor)
    return found


def note_job(command: Sequence[str], output_directory: Path | None) -> None:
    """Lets `status` and `stop` know the job by its path, and keeps its output if the terminal fails."""
    _, verb, *arguments = command
    starts_with_run = verb == "resume" and arguments and not arguments[0].startswith("-")
    out = arguments[0] if starts_with_run else value_of(arguments, "-o", "--out")
    if out:
        SESSION.note_out(Path(out))
    if output_directory:
        SESSION.keep_output_in(output_directory / OUTPUT_FILE)


def with_default_out(command: Sequence[str], service_directory: Path) -> Sequence[str]:
    """A service needs a directory to answer `status`, `top` and `drain`."""
    name, verb, *arguments = command
    if verb != "serve" or "--out" in arguments:
        return command
    return [name, verb, "--out", str(service_directory), *arguments]
