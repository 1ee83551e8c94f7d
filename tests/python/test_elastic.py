# SPDX-License-Identifier: MIT
"""Elastic against training in one process. Members are forked, because importing PyTorch is slow."""
import contextlib
import io
import json
import os
import pickle
import signal
import subprocess
import time
import unittest
from pathlib import Path

import standin
import torch
from children import Child, forked
from ports import free_port
from elastic_case import GroupCase, is_check, wait_for
from gradwire import InputError, MismatchError, NumericError
from gradwire._native import program
from gradwire.torch import Elastic
from safetensors.torch import load_file
from torch import nn
from torch.nn import functional
from torch.testing import assert_close
from torch.utils.data import DataLoader, TensorDataset

SAMPLES = 43  # the last batch of an epoch has 3
torch.set_num_threads(1)
torch.manual_seed(1)
DATA = TensorDataset(torch.randn(SAMPLES, 6), torch.randint(6, (SAMPLES,)), torch.arange(SAMPLES))
PASS = {"batch": 8, "micro_batch": 3, "epochs": 4}
STEPS = 24
torch.optim.SGD([torch.zeros(1)]).step()  # loads, once for all members, what optimizers import on first use


class Network(nn.Module):
    """Has tied, frozen, unused and rarely used parameters. `awkward` adds randomness and buffers."""

    def __init__(self, awkward):
        super().__init__()
        self.first, self.frozen, self.last, self.unused, self.rare = (nn.Linear(6, 6) for _ in range(5))
        self.frozen.requires_grad_(False)
        self.middle = nn.Sequential(nn.BatchNorm1d(1), nn.Dropout(0.2)) if awkward else nn.Identity()
        self.register_buffer("large", torch.tensor(2**40 + 1))
        self.register_buffer("mask", torch.tensor([0, -torch.inf]))
        self.register_buffer("average", torch.zeros(()))
        self.rate = 0.1 * awkward

    def forward(self, x, y, ids):
        self.average = self.average + self.rate * (x[0, 0] - self.average)
        out = self.last(self.frozen(self.middle(self.first(x)[:, None])[:, 0]).tanh())
        if 0 in ids.tolist():
            out = out + self.rare(x) * (ids == 0)[:, None]
        return functional.cross_entropy(out, y)


def setup(awkward=True, lr=0.01, device="cpu", dtype=torch.float32):
    torch.manual_seed(2)
    model = Network(awkward).to(device, dtype)
    model.last.weight = model.first.weight
    optimizer = torch.optim.AdamW(model.parameters(), lr, foreach=False)
    return model, optimizer, torch.optim.lr_scheduler.StepLR(optimizer, 5, 0.8)


def train(before=None, data=DATA, model=None, loop=None, **options):
    """`before(run, loss)` may replace each micro-batch's loss. With the count, batch norm's small parts stay."""
    model, optimizer, scheduler = setup(**model or {})
    weight, seen, scaler = model.first.weight, [], options.get("scaler")
    with Elastic(model, optimizer, **{"scheduler": scheduler, "clip": 0.5, "mode": "sync", "seed": 0,
                                      **options}) as run:
        for x, y, ids in run.batches(data, **{**PASS, **(loop or {})}):
            with torch.autocast("cpu", torch.float16, enabled=bool(scaler)):
                loss = model(x.to(weight), y.to(weight.device), ids.to(weight.device))
            scaled = scaler.scale(loss) if scaler else loss
            (before(run, scaled) if before else scaled).backward()
            seen += [] if is_check(run) else ids.tolist()
            run.step(loss, count=len(x))
    return {"weights": {name: value.cpu() for name, value in model.state_dict().items()}, "seen": seen,
            "steps": run.steps, "is_main": run.is_main, "lr": scheduler.get_last_lr()}


def plain_loop():
    model, optimizer, scheduler = setup(awkward=False)
    for _ in range(PASS["epochs"]):
        for batch in DataLoader(DATA, PASS["batch"]):
            optimizer.zero_grad()
            model(*batch).backward()
            nn.utils.clip_grad_norm_(model.parameters(), 0.5)
            optimizer.step()
            scheduler.step()
    return model.state_dict()


def signal_at(step, number):
    def before(run, loss):
        if run.steps >= step:
            os.kill(os.getpid(), number)
        return loss
    return before


class Case(GroupCase):
    def assert_same(self, *results):
        for result in results[1:]:
            assert_close(result["weights"], results[0]["weights"], rtol=0, atol=0)
            self.assertEqual(result["steps"], results[0]["steps"])


class Alone(Case):
    @forked
    def test_matches_a_plain_loop(self):
        for mode in ("auto", "sync"):
            result = train(mode=mode, model={"awkward": False}, loop={"shuffle": False})
            assert_close(result["weights"], plain_loop())
            self.assertEqual((result["steps"], result["is_main"]), (STEPS, True))
        self.assertFalse(Path("runs").exists())

    @forked
    def test_shuffles_collates_and_restores_the_generator(self):
        model, optimizer, _ = setup()
        state, orders = torch.get_rng_state(), []
        with Elastic(model, optimizer, seed=1) as run:
            for data, collate in ((torch.arange(9), None), (list(range(9)), None), (range(9), torch.tensor)):
                orders.append([])
                for batch in run.batches(data, batch=4, epochs=2, collate_fn=collate):
                    orders[-1] += batch.tolist()
                    self.assertTrue(run.step())
        epochs = [tuple(order[start:start + 9]) for order in orders for start in (0, 9)]
        self.assertEqual([sorted(epoch) for epoch in epochs], [list(range(9))] * 6)
        self.assertEqual(len(set(epochs)), 6)
        self.assertTrue(torch.equal(state, torch.get_rng_state()))

    @forked
    def test_buffers_count_steps_and_keep_constants(self):
        for dtype in (torch.float32, torch.bfloat16):
            weights = train(model={"dtype": dtype})["weights"]
            self.assertEqual(weights["middle.0.num_batches_tracked"], STEPS)
            self.assertNotEqual(weights["middle.0.running_var"], 1)
            self.assertEqual((weights["large"], weights["mask"].tolist()), (2**40 + 1, [0, -torch.inf]))

    @forked
    def test_a_device_gives_the_same_weights(self):
        results = [train(loop={"epochs": 1}, model={"device": device}, checkpoint="saved")
                   for device in ("cpu", standin.DEVICE)]
        saved = torch.load("saved/final.pt")  # on a machine without that device, too
        tensors = [*saved["model"].values(), *saved["optimizer"]["state"][0].values()]
        self.assertEqual({tensor.device.type for tensor in tensors}, {"cpu"})
        for result in results:  # the stand-in's batch norm does not write its statistics back
            del result["weights"]["middle.0.running_mean"], result["weights"]["middle.0.running_var"]
        self.assert_same(*results)
        self.assertNotEqual(results[1]["weights"]["average"], 0)

    @forked
    def test_mistakes_are_named(self):
        model, optimizer, _ = setup()
        mistakes = {"was not called": lambda run: None, "once for each": lambda run: (run.step(), run.step()),
                    "optimizer.step": lambda run: optimizer.step(),
                    "unfrozen": lambda run: (model.requires_grad_(), run.step())}
        for message, mistake in mistakes.items():
            with self.assertRaisesRegex(InputError, message), Elastic(model, optimizer, checkpoint=False) as run:
                for _ in run.batches(DATA, batch=8):
                    mistake(run)
        for message, options in {"batch is -1": {"loop": {"batch": -1}}, "mode is": {"mode": "fast"},
                                 r"\.dataset": {"data": DataLoader(DATA)}, "empty": {"data": []}}.items():
            with self.assertRaisesRegex(InputError, message):
                train(**options)
        with self.assertRaises(NumericError):
            train(lambda _, loss: loss * torch.nan, mode="auto", checkpoint="saved", checkpoint_every=0)
        self.assertFalse(Path("saved").exists())

    @forked
    def test_checkpoints_resume_only_their_own_unfinished_run(self):
        with self.assertRaises(KeyboardInterrupt):
            train(signal_at(7, signal.SIGINT), checkpoint="saved")
        self.assertEqual(setup()[0].load_state_dict(load_file("saved/step-7.safetensors"), strict=False)[0],
                         ["frozen.weight", "frozen.bias", "last.weight"])  # a tied tensor has its first name
        for message, options in {"'lr: 0.01'.*'lr: 0.02'": {"model": {"lr": 0.02}},
                                 "data_hash": {"data": TensorDataset(-DATA.tensors[0], *DATA.tensors[1:])}}.items():
            with self.assertRaisesRegex(MismatchError, f"step-7.safetensors.*{message}"):
                train(checkpoint="saved", **options)
        resumed, again = train(checkpoint="saved"), train(checkpoint="saved")
        self.assert_same(resumed, again)
        self.assertEqual((len(resumed["seen"]), len(again["seen"])), (3 * SAMPLES - 8, 4 * SAMPLES))
        self.assertEqual(os.listdir("saved"), ["final.pt"])

    @forked
    def test_a_failed_write_does_not_end_the_run(self):
        Path("file").touch()
        with contextlib.redirect_stderr(io.StringIO()) as log:
            self.assertEqual(train(checkpoint="file/saved", checkpoint_every=0)["steps"], STEPS)
        self.assertIn("cannot write", log.getvalue())
        os.makedirs("saved/final.pt")
        train(checkpoint="saved", checkpoint_every=0)
        self.assertEqual(len(list(Path("saved").glob("step-*.safetensors"))), 1)

    @forked
    def test_a_state_cannot_run_code(self):
        class Code:
            def __reduce__(self):
                return os.mkdir, ("ran",)

        os.mkdir("saved")
        for content in (pickle.dumps(Code(), 2), b"", b"PK\x03\x04 cut"):
            Path("saved/step-1.pt").write_bytes(content)
            with self.assertRaisesRegex(InputError, "step-1.pt"):
                train(checkpoint="saved")
        self.assertFalse(Path("ran").exists())

    def test_the_same_command_resumes_after_sigterm(self):
        stopped = Child(self, train, signal_at(3, signal.SIGTERM))
        self.assertEqual(stopped.exit_code(), 4)
        self.assertNotIn("Traceback", stopped.log())
        self.assertEqual(len(Child(self, train, seed=1).result()["seen"]), 4 * SAMPLES)
        self.assertEqual(len(Child(self, train).result()["seen"]), 4 * SAMPLES - 3 * 8)


class Together(Case):
    def test_sync_equals_one_process_through_a_kill_and_a_join(self):
        def wait_for_newcomer(run, loss):
            if run.steps >= 10 and not Path("joined").exists():
                time.sleep(0.5)
            return loss

        def note_joining(_, loss):
            Path("joined").touch()
            return loss

        options = {"join": self.coordinator(2), "checkpoint": False, "loop": {"epochs": 12}}
        survivor = Child(self, train, wait_for_newcomer, **options)
        self.assertEqual(Child(self, train, signal_at(4, signal.SIGKILL), **options).exit_code(), -signal.SIGKILL)
        newcomer = Child(self, train, note_joining, **options)
        results = [Child(self, train, loop={"epochs": 12}).result(), survivor.result(), newcomer.result()]
        self.assert_same(*results)
        self.assertTrue(results[2]["seen"])
        self.assertEqual(results[0]["lr"], results[2]["lr"])
        self.assertEqual(results[1]["is_main"] + results[2]["is_main"], 1)

    def test_local_uses_every_sample_once_and_ends_with_one_model(self):
        options = {"join": self.coordinator(2), "mode": "local", "codec": "int8", "checkpoint": "saved"}
        members = [Child(self, train, **options), Child(self, train, model={"device": standin.DEVICE}, **options)]
        first, second = (member.result() for member in members)
        self.assert_same(first, second)
        self.assertEqual(sorted(first["seen"] + second["seen"]), sorted(list(range(SAMPLES)) * 4))
        weights = first["weights"]
        self.assertTrue(0 < weights["middle.0.running_var"] < 1)
        self.assertGreater(weights["middle.0.num_batches_tracked"], STEPS // 2)
        self.assertEqual((weights["large"], weights["mask"].tolist()), (2**40 + 1, [0, -torch.inf]))
        for name, value in torch.load("saved/final.pt")["model"].items():
            assert_close(value, weights[name], rtol=0, atol=0)

    def test_stop_saves_a_checkpoint(self):
        def stop(run, loss):
            if run.steps == 2 and not Path("stopping").exists():
                Path("stopping").touch()
                subprocess.run([program("coordinator"), "stop", *Path().glob("*/run")], capture_output=True, check=True)
            return loss

        member = Child(self, train, stop, join=self.coordinator(1), checkpoint="saved")
        self.assertEqual(member.exit_code(), 4, member.log())
        self.assert_same(Child(self, train, checkpoint="saved").result(), Child(self, train).result())
        self.assertRegex(member.log(), r"saved .*step-\d+\.safetensors")

    def test_members_may_have_their_own_data(self):
        options = {"join": self.coordinator(2), "mode": "auto", "own_data": True}
        parts = [range(10), range(10, SAMPLES)]
        members = [Child(self, train, data=[DATA[index] for index in part], **options) for part in parts]
        results = [member.result() for member in members]
        self.assert_same(*results)
        self.assertEqual([sorted(result["seen"]) for result in results], [sorted(list(part) * 4) for part in parts])

    def test_bad_members_are_refused_and_change_nothing(self):
        def wait_for_others(run, loss):
            Path("started").touch()
            if not Path("refused").exists():
                time.sleep(0.2)
            return loss

        options = {"join": self.coordinator(1), "checkpoint": False, "loop": {"epochs": 20}}
        good = Child(self, train, wait_for_others, **options)
        wait_for("started")
        bad = [(MismatchError, "'lr: 0.02'.*'lr: 0.01'", Child(self, train, model={"lr": 0.02}, **options)),
               (MismatchError, "data set", Child(self, train, data=[DATA[0]] * SAMPLES, **options)),
               (NumericError, "NaN", Child(self, train, lambda _, loss: loss * torch.nan, **options))]
        for kind, message, member in bad:
            self.assertRaisesRegex(kind, message, member.result)
        Path("refused").touch()
        self.assert_same(good.result(), Child(self, train, loop={"epochs": 20}).result())

    def test_two_members_resume_the_checkpoint_of_one_with_loss_scaling(self):
        def scaled(*arguments, **options):
            scaler = torch.amp.GradScaler("cpu", init_scale=2.0**22)
            result = train(*arguments, scaler=scaler, **options)
            self.assertLess(scaler.get_scale(), 2.0**21)
            return result

        self.assertEqual(Child(self, scaled, signal_at(2, signal.SIGTERM), checkpoint="saved").exit_code(), 4)
        address = self.coordinator(2)
        members = [Child(self, scaled, join=address, checkpoint=checkpoint) for checkpoint in ("saved", False)]
        results = [member.result() for member in members]
        self.assert_same(Child(self, scaled).result(), *results)
        self.assertEqual(sum(len(result["seen"]) for result in results), 4 * SAMPLES - 2 * 8)

    def test_a_launcher_starts_a_coordinator_that_outlives_rank_0(self):
        def rank_0():
            with Elastic(*setup()[:2], mode="sync", seed=0):
                os.kill(os.getpid(), signal.SIGKILL)

        port = free_port()
        shared = {"WORLD_SIZE": "2", "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(port), "SLURM_JOB_ID": "7"}
        first = Child(self, rank_0, environment={**shared, "RANK": "0"})
        second = Child(self, train, scheduler=None, clip=None, environment={**shared, "RANK": "1"})
        self.assertEqual(first.exit_code(), -signal.SIGKILL)
        self.assert_same(second.result(), Child(self, train, scheduler=None, clip=None).result())

    def test_every_launcher_is_recognized(self):
        for rank, size in (("OMPI_COMM_WORLD_RANK", "OMPI_COMM_WORLD_SIZE"), ("PMI_RANK", "PMI_SIZE"),
                           ("SLURM_PROCID", "SLURM_STEP_NUM_TASKS")):
            shown = subprocess.check_output([program("coordinator"), "group", "--show-launcher"], env={
                **os.environ, rank: "1", size: "3", "MASTER_ADDR": "::1", "MASTER_PORT": "9"})
            self.assertEqual(json.loads(shown), {"rank": 1, "size": 3, "host": "[::1]", "port": 9, "job": ""})


if __name__ == "__main__":
    unittest.main()
