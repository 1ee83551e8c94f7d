# SPDX-License-Identifier: MIT
"""Three machines join a pool once, and run a training, a product, a search and a PyTorch script, while one restarts.

Usage: installed_pool.py [WHEEL]

It needs PyTorch and network namespaces. With a wheel, it tests only that, in a temporary environment.
"""

import contextlib
import os
import signal
import subprocess
import sys
import tempfile
import unittest


def run_with_wheel(wheel):
    variables = {name: value for name, value in os.environ.items() if name not in ("PYTHONPATH", "GRADWIRE_BIN")}
    with tempfile.TemporaryDirectory() as home:
        python = f"{home}/env/bin/python"
        for command in (
            [sys.executable, "-m", "venv", "--system-site-packages", "--without-pip", "env"],
            [python, "-m", "pip", "install", "--quiet", "--no-index", "--no-deps", "--ignore-installed", wheel],
            [python, "-c", "import gradwire, sys; assert gradwire.__file__.startswith(sys.prefix), gradwire.__file__"],
            [python, __file__],
        ):
            subprocess.run(command, cwd=home, env=variables, check=True)


if __name__ == "__main__" and sys.argv[1:]:  # The imports below need the package.
    run_with_wheel(os.path.abspath(sys.argv[1]))
    sys.exit()

import numpy as np  # noqa: E402
from builtin_case import MATMUL, NEAREST, BuiltinCase  # noqa: E402
from join_case import LIMIT_S  # noqa: E402
from test_join_network import NAT, Machine  # noqa: E402
from test_join_ssh import NO_UDP  # noqa: E402

ALL = ("--pool", "lab", "--nodes", 4)
LENGTH = ("--set", "train.epochs=60")
STEPS, RATE = 10, 0.1
SCRIPT = f"""
import numpy as np, torch
from gradwire.torch import Elastic

rows = torch.from_numpy(np.load("a.npy")[:16] / 9)
model = torch.nn.Linear(rows.shape[1], 1, bias=False)
torch.nn.init.ones_(model.weight)
with Elastic(model, torch.optim.SGD(model.parameters(), lr={RATE}), mode="sync") as run:
    for x in run.batches(rows, batch=16, micro_batch=1, steps={STEPS}):
        loss = model(x).square().mean()
        loss.backward()
        if run.step(loss):
            print(f"a step with {{run.members}} members", flush=True)
np.save("weight.npy", model.weight.detach().numpy()[0])
"""


class PoolTest(BuiltinCase):
    def setUp(self):
        super().setUp()
        router = Machine(self)
        nat, firewall = Machine(self, router, "10.77.2"), Machine(self, router, "10.77.3")
        nat.shell(NAT)
        firewall.shell(f"{NAT}; {NO_UDP}")
        self.machines = {
            "host": Machine(self, router, "10.77.0"),
            "plain": Machine(self, router, "10.77.1"),
            "hidden": Machine(self, nat, "192.168.2"),
            "no-udp": Machine(self, firewall, "192.168.3"),
        }

    def start(self, machine, *words):
        """The machines share a disk here, so the nodes are told not to read the host's matrices from it."""
        environment = {"OMP_NUM_THREADS": "1", "GRADWIRE_LOCAL_OPERANDS": "off"}
        return super().start(machine, *words, prefix=self.machines[machine].enter, environment=environment)

    def join(self, machine, ticket):
        return self.start(machine, "join", "--stay", "--yes", "--threads", 1, ticket)

    def queued(self, *words):
        command = self.start("host", *words)
        command.wait_for("waiting for its turn in the pool lab, behind `gradwire train")
        return command

    def check_script(self):
        rows = np.load(self.home / "a.npy")[:16].astype("f8") / 9
        weight = np.ones(rows.shape[1])
        for _ in range(STEPS):
            weight -= RATE * 2 * rows.T @ (rows @ weight) / len(rows)
        np.testing.assert_allclose(np.load(self.home / "weight.npy"), weight, atol=1e-4)

    def test_four_jobs_run_in_turn_while_a_machine_restarts(self):
        self.write({"script.py": SCRIPT})
        # The delay makes the training last for several seconds, and it cannot end without the restarted machine.
        paced = ("--impair", "delay=20ms", "--set", "cluster.min_nodes=4", "--set", f"cluster.wait_s={LIMIT_S}")
        training = self.start("host", "train", "run.json", "--out", "pooled", *ALL, *LENGTH, *paced)
        ticket = training.ticket()
        product = self.queued(*MATMUL, *ALL, "--wait", LIMIT_S)
        search = self.queued(*NEAREST, *ALL, "--wait", LIMIT_S)
        script = self.queued("run", *ALL, "--use-all-nodes", "--include", "a.npy", "script.py")
        joiners = {name: self.join(name, ticket) for name in ("plain", "hidden", "no-udp")}

        training.wait_for("epoch 2/")
        processes = self.processes("plain")
        for number in (signal.SIGSTOP, signal.SIGKILL):  # None may react to the end of the others.
            for process in processes:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(process, number)
        training.wait_for("too-few-nodes")
        joiners["plain"] = self.join("plain", ticket)

        training.expect(0, "over TCP")
        self.check_weights("pooled", *LENGTH)
        product.expect(0, "4/4 nodes joined")
        self.check_product()
        search.expect(0, "4/4 nodes joined")
        self.check_neighbours()
        script.expect(0, "a step with 4 members")
        self.check_script()
        for joiner in joiners.values():
            joiner.wait_for("(?s)a step with.*waiting for the pool's next run")


if __name__ == "__main__":
    if subprocess.run(["unshare", "-n", "true"], check=False).returncode:
        sys.exit(77)
    unittest.main()
