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
    """Before each all-reduce, it sleeps until the process has used only its share since the previous one."""

    def __init__(self) -> None:
        super().__init__()
        self._paid_cpu_s = time.process_time()
        self._round_start = time.monotonic()

    def all_reduce(self, *args: Any, **options: Any) -> Any:
        cpu_s = time.process_time()
        time.sleep(max(0, self._round_start + (cpu_s - self._paid_cpu_s) / SHARE - time.monotonic()))
        request = super().all_reduce(*args, **options)
        self._paid_cpu_s, self._round_start = cpu_s, time.monotonic()
        return request


if __name__ == "__main__":
    vars(gradwire)["Group"] = ThrottledGroup
    runpy.run_path(str(environment.ROOT / "examples/numpy_group/train.py"), run_name="__main__")
