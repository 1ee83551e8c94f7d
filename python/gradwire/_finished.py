# SPDX-License-Identifier: MIT
"""Tells the `gradwire` command that started this member that it has reached the end of the run.

The command waits for such a member, which may be saving. Any other would wait for the coordinator without limit.
"""
import contextlib
import os
from pathlib import Path

VARIABLE = "GRADWIRE_FINISHED_FILE"


def note_finish() -> None:
    if path := os.environ.get(VARIABLE):
        with contextlib.suppress(OSError):
            Path(path).touch()
