# SPDX-License-Identifier: MIT
"""Real members interrupt their rounds to compare the loss, and keep their samples, schedule and state.

The link's delay makes rounds by far the fastest plan.
"""

import subprocess
import time
import unittest
from pathlib import Path

import torch
from children import Child
from elastic_case import GroupCase, is_check
from gradwire._native import program
from gradwire.torch import Elastic
from torch import nn

BATCH, EPOCH_STEPS, EPOCHS, PERIOD, DECAY = 128, 80, 3, 20, 0.999
STEPS = EPOCHS * EPOCH_STEPS
NOTICE = "rounds of local steps end for this run"
torch.set_num_threads(1)
torch.optim.SGD([torch.zeros(1)]).step()  # This loads, once for all members, what optimizers import on first use.


def train(address, factor_in_rounds):
    torch.manual_seed(0)
    inputs, targets = torch.randn(2, BATCH * EPOCH_STEPS, 64)
    model = nn.Linear(64, 64)
    optimizer = torch.optim.Adam(model.parameters(), 1e-4)
    scheduler = torch.optim.lr_scheduler.ExponentialLR(optimizer, DECAY)
    state, seen, modes = {"evaluations": []}, [], []
    options = {"join": address, "impair": "rate=3mbit,delay=25ms", "checkpoint": False, "progress": False}
    with Elastic(model, optimizer, scheduler=scheduler, state=state, mode="auto", **options) as run:
        for _ in run.epochs(EPOCHS):
            for rows in run.batches(torch.arange(len(inputs)), batch=BATCH, micro_batch=BATCH // 2):
                time.sleep(0.02)  # stands for a larger model
                loss = (model(inputs[rows]) - targets[rows]).square().mean()
                loss.backward()
                modes += [run.mode] * (modes[-1:] != [run.mode])
                # A body without a gradient lets run.every see a last round, or a short step of the other member.
                is_dropped = run._session.missed.periods or run._session.has_dry_run
                if run.steps > 0 and not is_dropped:  # The trial may repeat step 0.
                    seen += [] if is_check(run) else rows.tolist()
                run.step(loss * (factor_in_rounds if run.mode == "local" else 1))
                if run.every(PERIOD):
                    state["evaluations"].append(run.steps // PERIOD)
    return {"seen": seen, "modes": modes, "scheduled": scheduler.last_epoch, **state}


class Comparison(GroupCase):
    def check(self, factor_in_rounds, modes, notices, explanation):
        address = self.coordinator(2)
        members = [Child(self, train, address, factor_in_rounds) for _ in range(2)]
        results = [member.result() for member in members]
        for member, result in zip(members, results, strict=True):
            self.assertEqual(result["modes"], modes)
            self.assertEqual(member.log().count(NOTICE), notices, member.log())
            self.assertEqual(result["evaluations"], list(range(1, STEPS // PERIOD + 1)))
            # In rounds, the schedule stays at the member's own last step.
            self.assertAlmostEqual(result["scheduled"], STEPS, delta=16 if modes[-1] == "local" else 0)
        uses = torch.tensor([row for result in results for row in result["seen"]]).bincount()
        self.assertEqual((uses.max(), uses.sum()), (EPOCHS, (STEPS - 1) * BATCH))
        (directory,) = Path().glob("*/run")
        text = subprocess.check_output([program("coordinator"), "explain", directory], text=True)
        self.assertRegex(" ".join(text.split()), rf"{explanation}: near step \d+, shared gradients had a loss of 1\.")

    def test_good_rounds_resume(self):
        self.check(1, ["sync", "local", "sync", "local"], 0, "last measured")

    def test_rounds_with_a_higher_loss_end(self):
        self.check(1.15, ["sync", "local", "sync"], 1, "not allowed for 2 members")


if __name__ == "__main__":
    unittest.main()
