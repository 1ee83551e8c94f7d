# SPDX-License-Identifier: MIT
"""Shows how many records a model has finished."""

import sys
import time
from collections.abc import Iterable, Iterator
from typing import TypeVar

from ..._terminal import plain, write

_Item = TypeVar("_Item")
_REDRAW_S, _LINE_S = 0.2, 5  # between reports on a terminal, and in a log


def with_progress(items: Iterable[_Item], title: str, total: int) -> Iterator[_Item]:
    is_terminal = sys.stderr.isatty()

    def show(done: int, remark: str) -> None:
        line = f"gradwire: {plain(title)}: {done} of {total}{remark}"
        write(f"{line}\x1b[K\r" if is_terminal else f"{line}\n")

    start = shown = time.monotonic()
    show(0, "")
    try:
        for done, item in enumerate(items, 1):
            now = time.monotonic()
            if done == total:
                show(done, f" in {now - start:.0f} s")
            elif now - shown >= (_REDRAW_S if is_terminal else _LINE_S):
                show(done, f" after {now - start:.0f} s")
                shown = now
            yield item
    finally:
        if is_terminal:
            write("\x1b[K")
