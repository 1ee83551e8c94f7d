# SPDX-License-Identifier: MIT
"""The commands of docs/guide/numpy.md, on four emulated machines that lose 5 % of their packets."""

import json
import os
import re
import subprocess
import sys
import time
import unittest
from pathlib import Path

from join_case import LIMIT_S, JoinCase, wait_until

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "tests/e2e"))
import manual  # noqa: E402

NET, EXAMPLE = ROOT / "tools/netem/net", ROOT / "examples/numpy_elastic/train.py"


def result(printed):
    weights, accuracy = re.search(r"weights=(\w+) accuracy=(\S+)", printed).groups()
    return weights, float(accuracy)


class ExampleTest(JoinCase):
    def setUp(self):
        super().setUp()
        self.variables = {"GRADWIRE_NET_DIR": str(self.root / "net"), "OMP_NUM_THREADS": "1"}
        for name in ("tools", "examples", "python"):
            (self.root / name).symlink_to(ROOT / name)

    def output(self, *words):
        environment = os.environ | self.variables | {"XDG_STATE_HOME": str(self.root / "state")}
        return subprocess.check_output(words, cwd=self.root, env=environment, text=True, timeout=LIMIT_S)

    def test_four_machines_end_with_the_weights_of_one(self):
        alone = result(self.output(sys.executable, EXAMPLE, "--epochs", "1"))
        changes = {r"train\.py": "train.py --epochs 1", r"loss=\S+": r"\g<0>,seed=0"}
        command = manual.command("numpy", "tools/netem/net", changes)
        self.assertEqual(result(self.output(*command)), alone)

    def on_machine(self, node, home, *words):
        return self.start(home, *words, prefix=[NET, "exec", "lossy", str(node), "--"], environment=self.variables)

    def host(self, *options):
        changes = {r"examples/\S+": f"{EXAMPLE} --epochs 6"}
        _, _, *words = manual.command("numpy", "gradwire run", changes)
        return self.on_machine(0, "host", "run", *words[:-3], *options, *words[-3:])

    def wait_for_steps(self, host, members):
        """Until so many members have taken a few further steps."""

        def position():
            time.sleep(1)
            status = self.start("host", "status", "--json")
            status.expect(0)
            document = json.loads(status.log())["coordinator"] or {"nodes": [], "step": 0}
            assert host.process.poll() is None, host.log()
            return sum(node["state"] == "active" for node in document["nodes"]), document["step"]

        step = wait_until(lambda: (now := position())[0] == members and now)[1]
        wait_until(lambda: position()[1] > step + 2)

    def test_a_kill_a_join_a_stop_and_fewer_machines_change_no_bit(self):
        # The rate makes the first command last long enough for all that happens to it.
        self.output(NET, "up", "lossy", "--nodes", "4", "--link", "loss=5%,rate=50mbit,seed=0")
        self.addCleanup(self.output, NET, "down", "lossy")
        host = self.host("--use-all-nodes")
        joiners = {node: self.on_machine(node, f"machine{node}", "join", "--yes", host.ticket()) for node in (1, 2, 3)}
        self.wait_for_steps(host, 4)
        for process in self.processes("machine3"):
            os.kill(process, 9)
        self.wait_for_steps(host, 3)
        joiners[3] = self.on_machine(3, "newcomer", "join", "--yes", host.ticket())
        self.wait_for_steps(host, 4)
        self.start("host", "stop").process.wait(LIMIT_S)
        for command in (host, *joiners.values()):
            command.expect(4)

        host = self.host("--nodes", "3")
        joiners = [self.on_machine(node, f"machine{node}", "join", "--yes", host.ticket()) for node in (1, 2)]
        host.expect(0, "resuming from")
        for joiner in joiners:
            joiner.expect(0)
        self.assertEqual(result(host.log()), result(self.output(sys.executable, EXAMPLE, "--epochs", "6")))
        self.assertGreater(result(host.log())[1], 0.88)


if __name__ == "__main__":
    unittest.main()
