# SPDX-License-Identifier: MIT
"""Records when a joiner's script was setting up: from the start of its members until the first one begins to train.

Each attempt leaves two empty files. Their times come from the same clock as those of the files that the script writes.
"""

import contextlib
import os
from pathlib import Path

_VARIABLE = "GRADWIRE_SET_UP_DIRECTORY"


def set_up_periods(directory: Path) -> list[range]:
    """Returns the periods that have ended, in nanoseconds."""
    ends = directory.glob("*.end")
    return [range(end.with_suffix(".begin").stat().st_mtime_ns, end.stat().st_mtime_ns) for end in ends]


def begin_set_up(directory: Path) -> dict[str, str]:
    """Returns variables for the members. The period of an attempt that never trained continues."""
    directory.mkdir(exist_ok=True)
    begin = directory / f"{len(set_up_periods(directory))}.begin"
    if not begin.exists():
        begin.touch()
    return {_VARIABLE: str(directory)}


def end_set_up() -> None:
    """Ends the period that is open, if there is one."""
    directory = os.environ.get(_VARIABLE)
    for begin in Path(directory).glob("*.begin") if directory else ():
        with contextlib.suppress(OSError):
            begin.with_suffix(".end").touch(exist_ok=False)
