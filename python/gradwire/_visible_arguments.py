# SPDX-License-Identifier: MIT
"""Removes tickets from this process's arguments as other users see them, in `ps` and /proc."""

import contextlib
import ctypes
import os
import re
import sys
from pathlib import Path

_TICKET = re.compile(rb"gw1[a-z2-7]{40}", re.IGNORECASE)


def _has_ticket(argument: bytes) -> bool:
    """A ticket may be in capitals, and broken by white space."""
    return bool(_TICKET.search(b"".join(argument.split())))


def hide_tickets() -> None:
    """Overwrites the strings that the kernel has given to the process. `sys.argv` is a copy, and does not change."""
    address = ctypes.c_void_p.in_dll(ctypes.CDLL(None), "program_invocation_name").value
    for argument in map(os.fsencode, sys.orig_argv):  # Each string directly follows the previous one.
        if not address or ctypes.string_at(address) != argument:
            return
        if _has_ticket(argument):
            ctypes.memset(address, ord("x"), len(argument))
        address += len(argument) + 1


def process_showing_ticket() -> str | None:
    """Describes this process or the nearest ancestor, such as sudo, whose arguments still show a ticket."""
    process = Path("/proc/self").resolve()
    with contextlib.suppress(OSError):  # The first process has the parent 0, which does not exist.
        while True:
            # The line is "PID (NAME) STATE PARENT ...", and the name may contain any character.
            head, _, fields = (process / "stat").read_text(errors="replace").rpartition(") ")
            if _has_ticket((process / "cmdline").read_bytes()):
                return f"process {head})"
            process = process.with_name(fields.split()[1])
    return None
