# SPDX-License-Identifier: MIT
"""The scripts and commands of the guide on Elastic run as written, except those for launchers."""
import math
import sys
import types
import unittest
from pathlib import Path

import torch
from children import forked, start_script
from elastic_case import GroupCase, local_address
from gradwire.torch import Elastic
from torch.optim import swa_utils

sys.path.append(str(Path(__file__).resolve().parents[1] / "e2e"))
import manual  # noqa: E402


def run_script(section, **names):
    exec(manual.blocks(section, "python")[0], names := {"torch": torch, **names})
    return names


def constant_rate(optimizer):
    return torch.optim.lr_scheduler.LambdaLR(optimizer, lambda _: 1)


class NextToken(torch.nn.Embedding):
    def forward(self, labels):
        loss = torch.nn.functional.cross_entropy(super().forward(labels[:, 0]) + self.bias, labels[:, 1])
        return types.SimpleNamespace(loss=loss)


class GuideTest(GroupCase):
    @classmethod
    def setUpClass(cls):
        torch.optim.SGD([torch.zeros(1)]).step()  # loads, once for all children, what optimizers import on first use

    def test_elastic_alone(self):
        Path("train.py").write_text(manual.elastic_script() + """
assert run.steps == 3
assert torch.equal(torch.load("model.pt")["weight"], model.weight)
""")
        start_script(self, manual.command("elastic", "python")).result()

    @forked
    def test_named_checkpoint(self):
        exec(manual.PROBLEM, problem := {})
        self.assertEqual(run_script("elastic#stop-and-resume", **problem)["run"].steps, 3)
        self.assertTrue(torch.equal(torch.load("runs/mine/final.pt")["model"]["weight"], problem["model"].weight))

    def test_elastic_by_hand(self):
        Path("train.py").write_text(manual.elastic_script())
        local = local_address()
        coordinator = manual.command("elastic", "gradwire group", local)
        self.run_by_hand(coordinator, manual.command("elastic", "GRADWIRE_JOIN", local))
        self.assertEqual(list(torch.load("model.pt")), ["weight", "bias"])

    @forked
    def test_training_loops(self):
        model = NextToken(4, 4)
        model.bias = torch.nn.Parameter(torch.zeros(4))
        muon, adamw = torch.optim.Muon([model.weight]), torch.optim.AdamW([model.bias])
        names = run_script("elastic#a-complete-loop", Elastic=Elastic, math=math,
                           AveragedModel=swa_utils.AveragedModel,
                           get_ema_multi_avg_fn=swa_utils.get_ema_multi_avg_fn, model=model, muon=muon, adamw=adamw,
                           warm_muon=constant_rate(muon), warm_adamw=constant_rate(adamw), validate=lambda _: 1.0,
                           data=[{"labels": torch.tensor([i % 4, i % 3])} for i in range(70)])
        self.assertEqual(names["run"].steps, 4)  # one epoch that improves, and three that do not
        self.assertEqual(torch.load("model.pt")["n_averaged"], 4)


if __name__ == "__main__":
    unittest.main()
