# SPDX-License-Identifier: MIT
"""Runs the `nearest` of this Python's environment in a temporary directory, and compares it with NumPy.

It imports nothing from the checkout, so install.py can copy it into its root.
"""

import subprocess
import sys
import tempfile
from pathlib import Path

import numpy as np

LIMIT_S = 900  # only ends a hang
TOP = 5


def main():
    # Products of small integers are exact, so ties must come in order of index.
    rows = np.random.default_rng(2).integers(-9, 9, (500, 40))
    scores = rows[:200] @ rows[200:].T
    best = np.argsort(-scores, axis=1, kind="stable")[:, :TOP]
    command = Path(sys.executable).with_name("gradwire")
    arguments = f"nearest a.npy b.npy -o best.npz --metric dot --top {TOP} --standalone 2".split()
    with tempfile.TemporaryDirectory() as name:
        home = Path(name)
        np.save(home / "a.npy", rows[:200].astype("f4"))
        np.save(home / "b.npy", rows[200:].astype("f4"))
        subprocess.run([command, *arguments], cwd=home, timeout=LIMIT_S, check=True)
        with np.load(home / "best.npz") as found:
            np.testing.assert_array_equal(found["indices"], best)
            np.testing.assert_array_equal(found["scores"], np.take_along_axis(scores, best, axis=1))


if __name__ == "__main__":
    main()
