# SPDX-License-Identifier: MIT
"""Ties a coordinator to this process, so that it keeps to the caller's CPUs and does not outlive it.

docs/reference/machines.md describes the variables.
"""

import os
import sys
import zlib
from collections.abc import Sequence
from typing import Any

from ._entry_points import reader_variables
from ._scratch import cleaner_pipes
from ._thread_limit import thread_limit


def cpu_group_number() -> int:
    """It is the same in the threads and workers of a sweep, unless they have different CPUs."""
    return zlib.crc32(repr((os.getpgrp(), sorted(os.sched_getaffinity(0)))).encode())


def cpu_group() -> dict[str, str]:
    """Returns the variable that puts a program into this process's group."""
    return {"GRADWIRE_CPU_GROUP": str(cpu_group_number())}


def owned_options(pass_fds: Sequence[int] = ()) -> dict[str, Any]:
    """Returns the keywords for `subprocess`. Call it in the thread that starts the coordinator."""
    variables = {"GRADWIRE_OWNER": str(os.getpid()), **cpu_group(), **reader_variables()}
    # Its Python child must find the packages that this program finds, even if the program has changed `sys.path`.
    variables["PYTHONPATH"] = os.pathsep.join(map(os.path.abspath, sys.path))
    if (limit := thread_limit()) is not None:
        variables["GRADWIRE_CPU_SHARE"] = str(limit)
    return {"env": os.environ | variables, "pass_fds": [*pass_fds, *cleaner_pipes()]}
