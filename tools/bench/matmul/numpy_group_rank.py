# SPDX-License-Identifier: MIT
"""Runs examples/numpy_group/train.py at a share of one core: numpy_group_rank.py PERCENT [ITS OPTIONS]."""

import runpy
import sys
import time
from typing import Any

import environment

# isort: split
import gradwire

SHARE = int(sys.argv.pop(1)) / 100


class ThrottledGroup(gradwire.Group):
    """Before each average, it sleeps until the process has used only its share since the previous one."""

    def __init__(self) -> None:
        super().__init__()
        self._paid_cpu_s = time.process_time()
        self._round_start = time.monotonic()

    def average(self, model: Any, weight: float = 1) -> Any:
        cpu_s = time.process_time()
        time.sleep(max(0, self._round_start + (cpu_s - self._paid_cpu_s) / SHARE - time.monotonic()))
        mean = super().average(model, weight)
        self._paid_cpu_s, self._round_start = cpu_s, time.monotonic()
        return mean


if __name__ == "__main__":
    vars(gradwire)["Group"] = ThrottledGroup
    runpy.run_path(str(environment.ROOT / "examples/numpy_group/train.py"), run_name="__main__")
