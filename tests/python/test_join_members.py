# SPDX-License-Identifier: MIT
"""How `gradwire run` and `join --stay` treat real Elastic members that stop, or that begin a second run."""

import os
import signal
import unittest

from join_case import LIMIT_S, LOOPBACK, JoinCase

SCRIPT = """
import os, sys, time, torch
from gradwire.torch import Elastic
for samples in map(int, sys.argv[1:]):
    model = torch.nn.Linear(1, 1)
    with Elastic(model, torch.optim.SGD(model.parameters(), 0.01), mode="sync") as run:
        for number, batch in enumerate(run.batches(torch.ones(samples, 1), batch=2)):
            model(batch).square().mean().backward()
            run.step()
            time.sleep(0.1)
            if number == 3:
                print(f"process {os.getpid()} trains", flush=True)
"""


class MemberTest(JoinCase):
    def host(self, *words):
        self.write({"t.py": SCRIPT})
        return self.start("host", "run", *LOOPBACK, "--use-all-nodes", *words)

    def test_a_member_returns_after_sigterm_but_not_after_drain(self):
        host = self.host("--pool", "lab", "t.py", 100_000)
        joiner = self.start("a", "join", "--stay", "--yes", host.ticket())
        os.kill(int(joiner.wait_for(r"process (\d+) trains")[1]), signal.SIGTERM)
        second = joiner.wait_for(r"(?s)stopped from outside; it starts again.*process (\d+) trains")[1]
        name = self.start("host", "status").wait_for(rf"[\w.-]+-{second}\b")[0]
        self.start("host", "drain", name).expect(0)
        joiner.wait_for("(?s)this machine has left the run.*waiting for the pool's next run")
        self.assertEqual(joiner.log().count("it starts again"), 1)
        for command in (joiner, host):
            command.process.terminate()
            command.expect(4)

    def test_a_second_block_is_refused(self):
        host = self.host("t.py", 8, 8)
        host.wait_for("(?s)trains.*InputError: this script has finished its run and begins a second one")
        self.assertEqual(host.process.wait(LIMIT_S), 1, host.log())

    def test_a_second_block_in_a_further_process_is_refused_on_each_machine_of_a_pool(self):
        sweep = "import subprocess, sys\nfor _ in 'ab': subprocess.run([sys.executable, 't.py', '8'])"
        self.write({"sweep.py": sweep})
        host = self.host("--pool", "lab", "--nodes", 2, "sweep.py")
        joiner = self.start("a", "join", "--yes", host.ticket())
        for command in (host, joiner):
            command.wait_for("InputError: this script has finished its run and begins a second one")
            self.assertEqual(command.process.wait(LIMIT_S), 0, command.log())


if __name__ == "__main__":
    unittest.main()
