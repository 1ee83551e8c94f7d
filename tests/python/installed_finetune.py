# SPDX-License-Identifier: MIT
"""Runs the `gradwire finetune` of this Python's environment in a temporary directory, and compares it with plain PEFT.

It imports nothing from the checkout, so install.py can copy it into its root.
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

os.environ.update(HF_HUB_OFFLINE="1", GRADWIRE_BIND="127.0.0.1:0", OMP_NUM_THREADS="1", CUDA_VISIBLE_DEVICES="")

import gradwire
from gradwire._check._job import ARGUMENTS, OUT, write_job
from gradwire._check._reference import Reference

LIMIT_S = 900  # only ends a hang


def main():
    assert Path(gradwire.__file__).is_relative_to(sys.prefix), gradwire.__file__
    with tempfile.TemporaryDirectory() as name:
        home = Path(name)
        write_job(home)
        command = [Path(sys.executable).with_name("gradwire"), *ARGUMENTS, "--frozen-f32"]  # the reference's type
        subprocess.run(command, cwd=home, timeout=LIMIT_S, check=True)
        difference = Reference(home).adapter_difference(home / OUT / "adapter")
    assert difference < 1e-3, difference


if __name__ == "__main__":
    main()
