# SPDX-License-Identifier: MIT
"""Runs the commands and recipes of docs/guide/pytorch.md on two ranks, in a network namespace that has only loopback.

  PYTHONPATH=python python tests/python/recipes.py -v

CI runs the commands, and the recipes of Trainer and Accelerate. A recipe whose framework is not installed is skipped,
and -v shows why. The exit code is then 77, which fails CI.
"""
import importlib.util
import json
import os
import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "e2e"))
import manual  # noqa: E402
from join_case import LOOPBACK, JoinCase  # noqa: E402

ROOT = Path(__file__).resolve().parents[2]
TIMEOUT_S, SKIPPED = 400, 77
TORCHRUN = ["-m", "torch.distributed.run", "--master-addr", "127.0.0.1", "--nproc-per-node", "2"]
ISOLATED = ["unshare", "--map-root-user", "--net", "--pid", "--fork", "--kill-child", "--mount-proc",
            "sh", "-c", 'ip link set lo up && "$@"; exit', "sh"]  # the shell stays, as process 1

# What the recipes leave to the reader. Each rank records its backend and weights whenever it computes a loss.
PROBLEM = """
import os, torch

class Model(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.weight = torch.nn.Parameter(torch.zeros(4))

    def forward(self, x, labels):
        with open(f"{os.environ['HOME']}/rank{torch.distributed.get_rank()}", "a") as log:
            print(torch.distributed.get_backend(), self.weight.tolist(), file=log)
        return {"loss": (x @ self.weight - labels).square().mean()}

rows = torch.randn(64, 4, generator=torch.Generator().manual_seed(0))
dataset = [{"x": row, "labels": row.sum()} for row in rows]
"""
PREAMBLE = "from problem import Model, dataset\n"

# Ray reports usage, and asks cloud metadata services about the machine even with reports turned off. It does not if
# it finds a cluster configuration in the home directory, and the answers about TPUs in the environment.
QUIET_RAY = {"RAY_USAGE_STATS_ENABLED": "0", "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0", "TPU_NAME": "none",
             "TPU_WORKER_ID": "0", "TPU_TOPOLOGY": "1x1", "TPU_ACCELERATOR_TYPE": "v2-8"}
START_RAY = 'import ray; ray.init(num_cpus=4, include_dashboard=False, object_store_memory=100 << 20)\n'


def recipe(heading, page="pytorch"):
    guide = (ROOT / f"docs/guide/{page}.md").read_text()
    return re.search(rf"^###? {heading}\n(?:(?!^#).)*?```python\n(.*?)```", guide, re.M | re.S)[1]


def needs(*packages):
    missing = [name for name in packages if not importlib.util.find_spec(name)]
    return unittest.skipIf(missing, f"{sys.executable} lacks {' and '.join(missing)}")


class CommandTest(unittest.TestCase):
    def test_the_example_learns_and_its_ranks_agree(self):
        environment = os.environ | {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
                                    "PYTHONPATH": str(ROOT / "python"), "OMP_NUM_THREADS": "1"}
        for words in manual.commands("pytorch"):
            run = subprocess.run([*ISOLATED, "env", *words, "--steps", "40"], cwd=ROOT, env=environment, text=True,
                                 timeout=TIMEOUT_S, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
            self.assertEqual(run.returncode, 0, run.stdout)
            self.assertLess(float(re.search(r"step 40  loss (\S+)", run.stdout)[1]), 4)  # untrained: ln 256 = 5.5
            first, second = re.findall(r"weights (\w+)", run.stdout)
            self.assertEqual(first, second)


class RecipeTest(unittest.TestCase):
    def check(self, script, launcher=()):
        home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (home / "gradwire-0.dist-info").mkdir()  # lets PyTorch find the checkout's backend as it does an installed one
        for name, text in {"gradwire-0.dist-info/METADATA": "Name: gradwire\nVersion: 0\n",
                           "gradwire-0.dist-info/entry_points.txt":
                               "[torch.backends]\ngradwire = gradwire._entry_points:register_backend\n",
                           "ray_bootstrap_config.yaml": "{}", "problem.py": PROBLEM,
                           "train.py": PREAMBLE + script}.items():
            (home / name).write_text(text)
        environment = os.environ | QUIET_RAY | {
            "HOME": str(home), "RAY_TMPDIR": str(home), "PYTHONPATH": f"{ROOT / 'python'}:{home}",
            "OMP_NUM_THREADS": "1", "HF_HUB_OFFLINE": "1", "HF_HUB_DISABLE_TELEMETRY": "1"}
        run = subprocess.run([*ISOLATED, sys.executable, *launcher, "train.py"], cwd=home, env=environment, text=True,
                             timeout=TIMEOUT_S, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        self.assertEqual(run.returncode, 0, run.stdout)
        steps, other = ((home / f"rank{rank}").read_text().splitlines() for rank in range(2))
        self.assertEqual(steps, other)  # although the ranks see different rows
        self.assertEqual({step.split()[0] for step in steps}, {"gradwire"})
        self.assertEqual((len(steps), len(set(steps))), (4, 4))  # 64 rows in batches of 8 on 2 ranks

    @needs("transformers", "accelerate")
    def test_trainer(self):
        self.check(recipe("Hugging Face Trainer"), TORCHRUN)

    @needs("accelerate")
    def test_accelerate(self):
        self.check(recipe("Accelerate"), TORCHRUN)

    @needs("lightning")
    def test_lightning(self):
        self.check(recipe("Lightning"))

    @needs("ray")
    def test_ray(self):
        self.check(START_RAY + recipe("Ray Train"))


class ElasticRecipeTest(JoinCase):
    """The recipe of docs/guide/elastic.md. Every step has all the data, so the order of the samples does not matter."""

    BEFORE = """
import copy, json, torch
torch.manual_seed(0)
inputs = torch.randn(64, 4)
targets = 5 * inputs.sum(1, keepdim=True)
dataset = torch.utils.data.TensorDataset(inputs, targets)
model, criterion = torch.nn.Linear(4, 1), torch.nn.MSELoss()

def optimizing(module):
    optimizer = torch.optim.SGD(module.parameters(), lr=0.5, momentum=0.5)
    return optimizer, torch.optim.lr_scheduler.ExponentialLR(optimizer, 0.5)

plain = copy.deepcopy(model)
optimizer, scheduler = optimizing(plain)
for _ in range(3):
    criterion(plain(inputs), targets).backward()
    torch.nn.utils.clip_grad_norm_(plain.parameters(), 1.0)
    optimizer.step(), scheduler.step(), optimizer.zero_grad()
optimizer, scheduler = optimizing(model)
"""
    AFTER = """
if run.is_main:
    saved = torch.load("model.pt")
    print("weights", json.dumps([saved["weight"][0].tolist(), plain.weight[0].tolist()]))
"""

    @needs("accelerate")
    def test_an_accelerate_loop_on_two_machines_gives_the_weights_of_a_plain_loop(self):
        self.write({"train.py": self.BEFORE + recipe("An Accelerate loop", "elastic") + self.AFTER})
        environment = {"PYTHONPATH": os.pathsep.join(map(os.path.abspath, sys.path)), "CUDA_VISIBLE_DEVICES": ""}
        host = self.start("host", "run", *LOOPBACK, "--nodes", 2, "train.py", environment=environment)
        joiner = self.start("a", "join", "--yes", host.ticket(), environment=environment)
        host.expect(0)
        joiner.expect(0)
        self.assertNotIn("repeats the same work", host.log())
        saved, expected = json.loads(re.search(r"weights (\[.*\])", host.log() + joiner.log())[1])
        for own, plain in zip(saved, expected, strict=True):
            self.assertAlmostEqual(own, plain, delta=1e-5)


if __name__ == "__main__":
    result = unittest.main(exit=False).result
    sys.exit(1 if not result.wasSuccessful() else SKIPPED if result.skipped else 0)
