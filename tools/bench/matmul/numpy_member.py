# SPDX-License-Identifier: MIT
"""Runs examples/numpy_elastic/train.py, whose training is in a control group: numpy_member.py CGROUP [ITS OPTIONS]."""

import os
import runpy
import sys
from pathlib import Path
from typing import Any

import environment

# isort: split
import gradwire

CGROUP = Path(sys.argv.pop(1))


class ThrottledElastic(gradwire.Elastic):
    """The script has loaded its data by now. A coordinator that it starts shares the quota."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        (CGROUP / "cgroup.procs").write_text(str(os.getpid()))
        super().__init__(*arguments, checkpoint=False, progress=False, **options)


if __name__ == "__main__":
    vars(gradwire)["Elastic"] = ThrottledElastic
    runpy.run_path(str(environment.ROOT / "examples/numpy_elastic/train.py"), run_name="__main__")
