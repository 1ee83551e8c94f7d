# SPDX-License-Identifier: MIT
"""The time of an emulated machine.

DESIGN: a forward and backward pass is charged a fixed time, so that results do not follow the drifting speed of shared
cores. All other CPU time of the training thread is charged as measured. Both are divided by the machine's speed, and
the thread sleeps off what it has been charged but has not spent. Waiting for a core counts as such sleep.
"""

import contextlib
import time
from collections.abc import Iterator
from pathlib import Path


def core_wait_s() -> float:
    return int(Path("/proc/thread-self/schedstat").read_text().split()[1]) / 1e9


class Clock:
    """Starts when it is created. A machine that is alone need not sleep, since no other depends on its timing."""

    def __init__(self, speed: float, sleeps: bool) -> None:
        self._speed, self._sleeps = speed, sleeps
        self.owed_s = 0.0  # charged and not spent; negative while the cores are too slow
        self.other_s = 0.0  # CPU time outside the passes
        self._cpu_s, self._wait_s, self._start = time.thread_time(), core_wait_s(), time.perf_counter()

    def seconds(self) -> float:
        return time.perf_counter() - self._start + (0 if self._sleeps else self.owed_s)

    @contextlib.contextmanager
    def charging(self, pass_s: float) -> Iterator[None]:
        """For a pass that takes `pass_s` at speed 1."""
        other_s, waited_s = time.thread_time() - self._cpu_s, core_wait_s() - self._wait_s
        due = time.perf_counter() + self.owed_s + (pass_s + other_s) / self._speed - other_s - waited_s
        self.other_s += other_s
        yield
        if self._sleeps:
            time.sleep(max(0, due - time.perf_counter()))
        self.owed_s = due - time.perf_counter()
        self._cpu_s, self._wait_s = time.thread_time(), core_wait_s()
