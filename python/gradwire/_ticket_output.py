# SPDX-License-Identifier: MIT
"""Keeps a pool's lasting ticket out of output that others may read."""

import contextlib
import io
import os
import re
import stat
from collections.abc import Callable
from pathlib import Path
from typing import TextIO

from ._shares import is_on_smb

_TICKET = re.compile(r"gw1[a-z2-7]{40,}")


def _is_read_by_caller(pipe: os.stat_result) -> bool:
    """A script that captures the output has asked for it. sshd, cron and service managers start a new session."""
    parent = os.getppid()
    with contextlib.suppress(OSError):
        if parent == 0 or os.getsid(parent) != os.getsid(0):
            return False
        for link in Path(f"/proc/{parent}/fd").iterdir():
            with contextlib.suppress(FileNotFoundError):  # The parent has just closed it.
                is_open_for_reading = link.lstat().st_mode & stat.S_IRUSR
                if is_open_for_reading and os.readlink(link) == f"pipe:[{pipe.st_ino}]":
                    return True
    return False


def is_private(stream: TextIO | None, target_of: Callable[[int], int] = lambda descriptor: descriptor) -> bool:
    """Whether it leads to a terminal, the calling program or a file of this user alone, unlike a pipe to tee.

    `target_of` returns the descriptor at which output to a different one arrives in the end.
    """
    if stream is None or isinstance(stream, io.StringIO):
        return True
    if not isinstance(stream, io.TextIOWrapper):  # A notebook stores its output, whatever descriptor it names.
        return False
    try:
        target = target_of(stream.fileno())
        status = os.fstat(target)
    except (OSError, ValueError):
        return False
    if stat.S_ISFIFO(status.st_mode):
        return _is_read_by_caller(status)
    if not stat.S_ISREG(status.st_mode):
        return os.isatty(target)
    is_shared = status.st_mode & (stat.S_IRGRP | stat.S_IROTH) or is_on_smb(target)
    return status.st_uid == os.geteuid() and not is_shared


def without_tickets(text: str) -> str:
    return _TICKET.sub("TICKET", text)
