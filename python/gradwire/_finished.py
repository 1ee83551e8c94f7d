# SPDX-License-Identifier: MIT
"""Tells the `gradwire` command that started this member that it has reached the end of the run.

The command waits for such a member, which may be saving. Any other would wait for the coordinator without limit.
"""
import contextlib
import os
from pathlib import Path

VARIABLE = "GRADWIRE_FINISHED_FILE"
MAIN, OTHER = "main", "other"  # the contents of that file


def note_finish(is_main: bool) -> None:
    if path := os.environ.get(VARIABLE):
        with contextlib.suppress(OSError):
            Path(path).write_text(MAIN if is_main else OTHER)


def is_supervised() -> bool:
    """Whether a `gradwire` command has started this member. That command says why it stops and how to resume."""
    return VARIABLE in os.environ


def resume_advice() -> str:
    return "" if is_supervised() else "; run the same command to resume"
