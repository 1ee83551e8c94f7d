# SPDX-License-Identifier: MIT
"""A recent checkpoint in memory, for an error that leaves the weights half changed."""

import math
import shutil
import time
from collections.abc import Callable
from typing import BinaryIO

from .._memory_file import memory_file
from ..errors import InputError
from ._checkpointing import Timer
from ._settings import StateDict

_BYTES_MAX = 64 << 20
_COST_RATIO = 200  # of the time between two to the time that one takes


class Spare:
    def __init__(self) -> None:
        self.step = 0  # 0: there is none
        self._file: BinaryIO | None = None
        self._timer = Timer(0, _COST_RATIO)
        self.is_due = self._timer.is_due

    def renew(
        self,
        capture: Callable[[], StateDict | None],
        size_of: Callable[[StateDict], int],
        write: Callable[[StateDict, BinaryIO], object],
    ) -> None:
        """A run can do without it, so a state that is large or fails to be copied is the last one tried."""
        start = time.monotonic()
        self.drop()
        try:
            if state := capture():
                if size_of(state) > _BYTES_MAX:
                    self._timer.postpone(math.inf)
                    return
                self._file = open(memory_file("checkpoint"), "w+b")  # noqa: SIM115 (`drop` closes it)
                write(state, self._file)
                self.step = state["step"]
        except (OSError, MemoryError, RuntimeError, InputError):
            self.drop()
            start = -math.inf
        self._timer.postpone(time.monotonic() - start)

    def copy_to(self, file: BinaryIO) -> None:
        assert self._file
        self._file.seek(0)
        shutil.copyfileobj(self._file, file)

    def drop(self) -> None:
        file, self._file, self.step = self._file, None, 0
        if file:
            file.close()
