# SPDX-License-Identifier: MIT
"""The host's checkpoints decide whether a joiner's count. Each step adds `rate` to the weight."""

import functools
import os
import random
import shutil
import unittest
from pathlib import Path
from unittest import mock

import torch

from children import Child
from elastic_case import GroupCase
from gradwire import _lineage
from gradwire._hosting._kind import Job
from gradwire._hosting._phase import HOST
from gradwire._hosting.host._stored_run import StoredRun
from gradwire._script_job._completion import complete_run
from gradwire._script_job._launch import script_launch
from gradwire._script_job._resuming import choose_lineage, with_lineage
from gradwire.torch import Elastic, Split

STEPS = 10
SGD = functools.partial(torch.optim.SGD, lr=1)


def zero_model():
    model = torch.nn.Sequential(torch.nn.Linear(1, 1, bias=False))
    torch.nn.init.zeros_(model[0].weight)
    return model


def elastic(rate, stop_at, **options):
    def scale(*_):
        model[0].weight.grad *= rate  # A different loss would be refused.

    model = zero_model()
    optimizer = SGD(model.parameters())
    optimizer.register_step_pre_hook(scale)
    with Elastic(model, optimizer, mode="sync", **options) as run:
        for inputs in run.batches(torch.ones(2, 1), batch=2, micro_batch=1, steps=STEPS):
            (-model(inputs).mean()).backward()
            if run.step() and run.steps == stop_at:
                raise SystemExit(1)
    return model[0].weight.item()


def split(rate, stop_at, **options):
    data = torch.utils.data.TensorDataset(torch.ones(STEPS, 1), torch.ones(STEPS, 1))
    with Split(zero_model(), loss=lambda outputs, _: -rate * outputs.mean(), **options) as run:
        for _ in run.train(data, batch=1, optimizer=SGD):
            if run.steps == stop_at:
                run.checkpoint()
                raise SystemExit(1)
        return sum(tensor.item() for tensor in run.state_dict().values())


class Lineage(GroupCase):
    def command(self, engine, machines, rate, stop_at=None):
        """Starts members with the variables of `gradwire run`, and returns the final weight."""
        stored = StoredRun(Path("out").absolute())
        stored.private.mkdir(parents=True, exist_ok=True)
        lineage = choose_lineage(stored, has_steps=False)
        job = with_lineage(Job({"module": "x", "arguments": []}, {}), stored, lineage, was_training=False)
        shared = script_launch(job.settings, {}, Path()).environment | {"GRADWIRE_FINISHED_FILE": "finished"}
        own = {"host": {**job.host_environment, "GRADWIRE_IS_HOST": "1"}, "joiner": {"GRADWIRE_IS_HOST": "0"}}
        address = self.coordinator(2) if len(machines) == 2 else None
        members = [
            Child(self, engine, rate, stop_at, join=address, checkpoint=name, environment=shared | own[name])
            for name in machines
        ]
        return max(member.exit_code() if stop_at else member.result() for member in members)

    def check(self, engine):
        self.command(engine, ["host"], 1, stop_at=2)
        shutil.copytree("host", "older")
        self.command(engine, ["host"], 1, stop_at=4)
        shutil.copytree("host", "joiner")
        self.command(engine, ["joiner"], 1, stop_at=6)
        for name in ("host", "joiner", "out"):
            shutil.copytree(name, f"kept/{name}")
        Path("empty").mkdir()
        for on_host, kept_steps in (("kept/host", 6), ("older", 2), ("empty", 0)):
            for name, source in (("host", on_host), ("joiner", "kept/joiner"), ("out", "kept/out")):
                shutil.rmtree(name)
                shutil.copytree(source, name)
            weight = self.command(engine, ["host", "joiner"], 100)
            self.assertEqual(weight, kept_steps + 100 * (STEPS - kept_steps), on_host)

    def test_elastic(self):
        self.check(elastic)

    def test_split(self):
        self.check(split)

    def test_a_joiner_saves_and_resumes_beside_an_ignored_checkpoint(self):
        self.command(elastic, ["joiner"], 1, stop_at=6)
        shutil.rmtree("out")
        self.command(elastic, ["joiner"], 10, stop_at=3)
        self.assertEqual(self.command(elastic, ["joiner"], 100), 730)

    def test_a_run_that_finished_without_the_host_is_not_resumed(self):
        self.command(elastic, ["host"], 1, stop_at=2)
        stored = StoredRun(Path("out"))
        complete_run(stored, Path(), HOST)  # Its script may have called keep_checkpoint.
        self.assertTrue(Path("host/step-2.safetensors").exists())
        complete_run(stored, Path(), "laptop")
        stored.forget()
        self.assertEqual(self.command(elastic, ["host"], 100), 100 * STEPS)

    def test_weights_that_are_not_the_result_are_named(self):
        stored = StoredRun(Path("out"))
        stored.private.mkdir(parents=True)
        choose_lineage(stored, has_steps=False)
        Path("out/from-laptop").mkdir()
        for name in ("best.pt", "model.pt", "out/from-laptop/best.pt", "out/from-laptop/model.pt"):
            Path(name).touch()
        os.utime("out/from-laptop/best.pt", (1, 1))
        with mock.patch("gradwire._script_job._completion.log") as log:
            complete_run(stored, Path(), "laptop")
        named = [call.args[0].rpartition(": ")[2] for call in log.call_args_list]
        self.assertEqual(named, ["out/from-laptop/best.pt", "model.pt"])

    def test_fuzzed_notes_and_checkpoints_are_judged(self):
        self.command(elastic, ["host"], 1, stop_at=2)
        generator, note = random.Random(0), Path("out/.gradwire/checkpoints.json")
        for path in (note, Path("host/step-2.safetensors")):
            original = path.read_bytes()
            for _ in range(200):
                data = bytearray(original)
                data[generator.randrange(min(len(data), 200))] = generator.randrange(256)
                path.write_bytes(data)
                _lineage.changed_directory(note, "")
                _lineage.noted_files(note)
            path.write_bytes(original)
        self.assertIsNone(_lineage.changed_directory(note, ""))


if __name__ == "__main__":
    unittest.main()
