# SPDX-License-Identifier: MIT
"""Import this before NumPy. It gives every library one thread, and makes this tree's modules importable."""

import os
import sys
from collections.abc import Callable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
sys.dont_write_bytecode = True
sys.path[1:1] = [str(ROOT / part) for part in ("tools/bench/common", "tools/netem", "python")]
os.environ.update(OMP_NUM_THREADS="1", OPENBLAS_NUM_THREADS="1")
os.environ.setdefault("GRADWIRE_LOCAL_OPERANDS", "off")  # the emulated machines share one file system
import links  # noqa: E402
from machines import RunFailed  # noqa: E402


def count(text: str) -> int:
    """The type of an option that must be at least 1."""
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def run(main: Callable[[], int | None]) -> None:
    try:
        sys.exit(main())
    except (links.Failure, RunFailed) as failure:
        sys.exit(str(failure))
