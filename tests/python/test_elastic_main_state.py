# SPDX-License-Identifier: MIT
"""What only the main member changes in `state=`. The expected values are those of a plain loop."""

import contextlib
import os
import random
import shutil
import signal
import time
import unittest

import torch

from children import Child
from elastic_case import GroupCase
from gradwire import InputError
from gradwire.torch import Elastic
from gradwire.torch._common._stored import encode_state
from gradwire.torch.elastic import _bulletin
from gradwire.torch.elastic._entries import Mark, with_values

HOME = {"GRADWIRE_IS_HOST": "1"}
LOSSES, STEPS = [0.5, 0.25, 0.75, 0.375], 30  # The second epoch is the best.


class Stopper:
    waited = 0

    def state_dict(self):
        return {"waited": self.waited}

    def load_state_dict(self, state):
        self.waited = state["waited"]


def train(pause=lambda run: None, copied=1, **options):
    """Every step adds 1 to the weight."""
    model = torch.nn.Linear(1, 1, bias=False)
    torch.nn.init.zeros_(model.weight)
    best, stopper, saved = {"loss": 9.0, "weights": None, "unset": True, "epochs": 0, "phase": 0}, Stopper(), []
    reports, reported = [], []
    state = {"best": best, "stopper": stopper, "reports": reports}
    options = {"checkpoint": False, "mode": "sync", "state": state, **options}
    with Elastic(model, torch.optim.SGD(model.parameters(), lr=1), **options) as run:
        for epoch in run.epochs(len(LOSSES)):
            for inputs in run.batches(torch.ones(8, 1), batch=8, micro_batch=2, steps=STEPS):
                pause(run)
                (-model(inputs).mean()).backward()
                if run.step():
                    best["phase"] = (best["phase"] + 1) % 7
                if run.every(10) and run.is_main:
                    reports.append(run.steps)
                    reported.append(run.steps)
            best["epochs"] += 1
            if LOSSES[epoch] < best["loss"] and run.is_main:
                best.update(loss=torch.tensor(LOSSES[epoch]), weights={"w": model.weight.detach()[0].repeat(copied)})
                best.pop("unset", None)
                saved.append(epoch)
            elif run.is_main:
                stopper.waited += 1
    return {"best": best, "waited": stopper.waited, "saved": saved, "reports": reports, "reported": reported}


def signal_after_best(number):
    return lambda run: run.steps > 2 * STEPS + 5 and os.kill(os.getpid(), number)


class MainState(GroupCase):
    def assert_plain(self, result, copied=1):
        weights = {"w": torch.full([copied], 2.0 * STEPS)}
        wanted = {"loss": torch.tensor(0.25), "weights": weights, "epochs": 4, "phase": 4 * STEPS % 7}
        torch.testing.assert_close(result["best"], wanted)
        self.assertEqual(result["waited"], 2)

    def test_it_survives_standby_at_any_size(self):
        address = self.coordinator(2, use_all=False)
        home = Child(self, train, lambda run: time.sleep(0.15), copied=10000, join=address, environment=HOME)
        other = Child(self, train, lambda run: time.sleep(0.003), join=address)
        result = home.result()
        self.assertIn("took the group's state", home.log())
        self.assert_plain(result, 10000)
        self.assertEqual(result["saved"], [0, 1])
        self.assertEqual(result["reports"], result["reported"])
        other.result()
        self.assertNotIn("differs between", home.log() + other.log())
        self.assertIn("the main member is the one with GRADWIRE_IS_HOST=1", other.log())

    def test_it_moves_with_the_role(self):
        address = self.coordinator(2)
        Child(self, train, signal_after_best(signal.SIGKILL), join=address, environment=HOME)
        result = Child(self, train, join=address).result()
        self.assert_plain(result)
        self.assertEqual(result["saved"], [])

    def test_a_loss_does_not_move_without_its_weights(self):
        address = self.coordinator(2)
        Child(self, train, signal_after_best(signal.SIGTERM), copied=10000, join=address, environment=HOME)
        other = Child(self, train, join=address)
        self.assertEqual(other.result()["saved"], [2, 3])
        self.assertIn("state['best'] was too large", other.log())

    def test_it_is_in_the_checkpoint_of_a_different_member(self):
        address = self.coordinator(2)
        Child(self, train, join=address, environment=HOME)
        stopped = Child(self, train, signal_after_best(signal.SIGTERM), join=address, checkpoint="other")
        self.assertEqual(stopped.exit_code(), 4)
        shutil.copytree("other", "copy")
        self.assert_plain(Child(self, train, checkpoint="copy").result())
        address = self.coordinator(2)
        Child(self, train, join=address, checkpoint="other")
        self.assert_plain(Child(self, train, join=address, environment=HOME).result())

    def test_fuzzed_bulletins_are_read_or_refused(self):
        generator, span = random.Random(0), _bulletin.Span(1, 2)
        changes = {("a", 1): _bulletin.Change(span, torch.ones(2)), ("a",): _bulletin.Change(span, Mark.BRANCH)}
        values = [None, 1, 0.5, "absent", "x", [], [[]], ["a", "b", "c"], {"a": 1}, torch.ones(2)]
        for _ in range(300):
            rows = _bulletin.to_rows(changes)
            generator.choice(rows)[generator.randrange(5)] = generator.choice(values)
            data = bytearray(_bulletin.encode(changes))
            data[generator.randrange(len(data))] = generator.randrange(256)
            whole = generator.choice(values)
            for each in (encode_state(rows), encode_state(whole), data, data[: generator.randrange(len(data))]):
                with contextlib.suppress(InputError):
                    decoded = _bulletin.decode(bytes(each))
                    with_values({"a": {}}, {keys: change.value for keys, change in decoded.items()})


if __name__ == "__main__":
    unittest.main()
