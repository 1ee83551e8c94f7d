# SPDX-License-Identifier: MIT
"""Runs examples/numpy_elastic/train.py at a share of one core: numpy_member.py PERCENT [ITS OPTIONS]."""

import runpy
import sys
import time
from typing import Any, Self

import environment

# isort: split
import gradwire
from gradwire._elastic._member import Kind

SHARE = int(sys.argv.pop(1)) / 100


class ThrottledElastic(gradwire.Elastic):
    """It sleeps until the process has used only its share. Waiting earns no credit.

    It does so within each micro-batch and each task of a merge, so that both look as slow as on a slower machine.
    """

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, checkpoint=False, progress=False, **options)
        self._paid_cpu_s = time.process_time()

    def _pay(self) -> None:
        cpu_s = time.process_time()
        time.sleep((cpu_s - self._paid_cpu_s) * (1 / SHARE - 1))
        self._paid_cpu_s = cpu_s

    def __enter__(self) -> Self:
        super().__enter__()
        member = self._joined().member
        next_task = member.next

        def pay_and_go_on() -> None:
            if member.task.kind in (Kind.GET_WEIGHTS, Kind.SET_WEIGHTS):
                self._pay()
            next_task()

        vars(member)["next"] = pay_and_go_on
        return self

    def step(self, *arguments: Any, **options: Any) -> bool:
        self._pay()
        return super().step(*arguments, **options)


if __name__ == "__main__":
    vars(gradwire)["Elastic"] = ThrottledElastic
    runpy.run_path(str(environment.ROOT / "examples/numpy_elastic/train.py"), run_name="__main__")
