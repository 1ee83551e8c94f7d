# SPDX-License-Identifier: MIT
"""A recent checkpoint in memory, with the result of the micro-batch that followed it.

It takes the place of weights that an error has left half changed. It also serves to check a resumed script if no
micro-batch has followed the real checkpoint, as at the end of a loop.
"""

import math
import shutil
import time
from collections.abc import Callable
from typing import BinaryIO

from .._memory_file import memory_file
from ..errors import InputError
from ._checkpointing import Timer
from ._results import Reference
from ._settings import StateDict

_BYTES_MAX = 64 << 20
_COST_RATIO = 200  # of the time between two to the time that one takes
_EARLY_S = 0.1  # that a run may spend in all, so that each of its first loops has one however short it is


class Spare:
    def __init__(self) -> None:
        self.step = 0  # 0: there is none
        self.reference: Reference | None = None
        self._file: BinaryIO | None = None
        self._timer = Timer(0, _COST_RATIO)
        self._loop, self._spent_s = -1, 0.0

    def is_due(self, loop: int) -> bool:
        return self._timer.is_due() or (loop != self._loop and self._spent_s < _EARLY_S)

    def renew(
        self,
        loop: int,
        capture: Callable[[], StateDict | None],
        size_of: Callable[[StateDict], int],
        write: Callable[[StateDict, BinaryIO], object],
    ) -> None:
        """A run can do without it, so a state that is large or fails to be copied is the last one tried."""
        start, self._loop = time.monotonic(), loop
        self.drop()
        try:
            state = capture()
            has_failed = bool(state and size_of(state) > _BYTES_MAX)
            if state and not has_failed:
                self._file = open(memory_file("checkpoint"), "w+b")  # noqa: SIM115 (`drop` closes it)
                write(state, self._file)
                self.step = state["step"]
        except (OSError, MemoryError, RuntimeError, InputError):
            self.drop()
            has_failed = True
        seconds = math.inf if has_failed else time.monotonic() - start
        self._spent_s += seconds
        self._timer.postpone(seconds)

    def copy_to(self, file: BinaryIO) -> None:
        assert self._file
        self._file.seek(0)
        shutil.copyfileobj(self._file, file)

    def drop(self) -> None:
        file, self._file, self.step, self.reference = self._file, None, 0, None
        if file:
            file.close()
