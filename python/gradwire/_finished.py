# SPDX-License-Identifier: MIT
"""Tells the `gradwire` command that started this member that it has reached the end of the run.

The command waits for such a member, which may be saving. Any other would wait for the coordinator without limit.
"""
import contextlib
import os
from pathlib import Path

VARIABLE = "GRADWIRE_FINISHED_FILE"
MAIN, OTHER = "main", "other"  # the contents of that file


def _role_file(marker: Path, role: str) -> Path:
    return marker.with_name(f"role-{role}")


def prepare(marker: Path) -> None:
    """Writes both roles in advance. A link to one of them appears atomically, and also on a full disk."""
    for role in (MAIN, OTHER):
        _role_file(marker, role).write_text(role)


def note_finish(is_main: bool) -> None:
    if not os.environ.get(VARIABLE):
        return
    marker, role = Path(os.environ[VARIABLE]), MAIN if is_main else OTHER
    try:
        marker.unlink(missing_ok=True)
        os.link(_role_file(marker, role), marker)
    except OSError:  # Some file systems have no hard links.
        with contextlib.suppress(OSError):
            marker.write_text(role)


def is_supervised() -> bool:
    """Whether a `gradwire` command has started this member. That command says why it stops and how to resume."""
    return VARIABLE in os.environ


def resume_advice() -> str:
    return "" if is_supervised() else "; run the same command to resume"
