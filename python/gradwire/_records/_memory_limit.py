# SPDX-License-Identifier: MIT
"""Limits the memory of the process that converts a table.

A small file can ask a library for any amount. It must then end this process, and neither the caller nor the machine.
"""

import contextlib
import resource
from pathlib import Path

from .._host_memory import data_bytes, free_host_bytes

_COPIES_OF_OUTPUT = 3  # The caller has it as a file in memory, as text, and as samples.


def _lower(kind: int, limit: int) -> None:
    soft, hard = resource.getrlimit(kind)
    resource.setrlimit(kind, (limit if soft == resource.RLIM_INFINITY else min(soft, limit), hard))


def limit_memory(needed_bytes: int | None = None) -> None:
    """This process may then grow by so much, but only as far as the machine has free memory."""
    free = free_host_bytes()
    _lower(resource.RLIMIT_DATA, data_bytes() + (free if needed_bytes is None else min(free, needed_bytes)))
    _lower(resource.RLIMIT_FSIZE, free // _COPIES_OF_OUTPUT)
    _lower(resource.RLIMIT_CORE, 0)  # calamine aborts if an allocation fails.
    with contextlib.suppress(OSError):  # If others take the free memory meanwhile, the kernel ends this process first.
        Path("/proc/self/oom_score_adj").write_text("1000")
