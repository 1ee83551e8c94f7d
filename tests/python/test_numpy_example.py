# SPDX-License-Identifier: MIT
"""The commands of docs/guide/numpy.md, on four emulated machines that lose 5 % of their packets."""

import os
import re
import subprocess
import sys
import unittest
from pathlib import Path

from join_case import LIMIT_S, JoinCase

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "tests/e2e"))
import manual  # noqa: E402

NET, EXAMPLE = ROOT / "tools/netem/net", ROOT / "examples/numpy_group/train.py"
TOLERANCE = 0.008  # Seeds differ by up to half of this.


def accuracy(printed, ranks):
    return float(re.search(rf"ranks={ranks} accuracy=(\S+)", printed)[1])


class ExampleTest(JoinCase):
    def setUp(self):
        super().setUp()
        self.variables = {"GRADWIRE_NET_DIR": str(self.root / "net"), "OMP_NUM_THREADS": "1"}

    def output(self, *words):
        environment = os.environ | self.variables | {"XDG_STATE_HOME": str(self.root / "state")}
        return subprocess.check_output(words, cwd=ROOT, env=environment, text=True, timeout=LIMIT_S)

    def test_four_machines_reach_the_accuracy_of_one(self):
        alone = accuracy(self.output(sys.executable, EXAMPLE), 1)
        together = accuracy(self.output(*manual.command("numpy", "tools/netem/net")), 4)
        self.assertGreater(alone, 0.89)
        self.assertGreater(together, 0.89)
        self.assertGreater(together, alone - TOLERANCE)

    def test_machines_that_join_with_a_ticket_and_share_no_home(self):
        self.output(NET, "up", "lossy", "--nodes", "4", "--link", "loss=5%")
        self.addCleanup(self.output, NET, "down", "lossy")

        def start(node, *words):
            prefix = [NET, "exec", "lossy", str(node), "--"]
            return self.start(f"machine{node}", *words, prefix=prefix, environment=self.variables)

        _, *words = manual.command("numpy", "gradwire run", {r"examples/\S+": f"{EXAMPLE} --epochs 2"})
        host = start(0, *words)
        joiners = [start(node, "join", "--yes", host.ticket()) for node in (1, 2, 3)]
        for command in (host, *joiners):
            command.expect(0)
        self.assertGreater(accuracy(host.log(), 4), 0.85)


if __name__ == "__main__":
    unittest.main()
