# SPDX-License-Identifier: MIT
"""A script with epochs and state of its own gives a plain loop's result through stops, resumes, kills and joins."""
import contextlib
import copy
import functools
import gc
import io
import itertools
import os
import signal
import subprocess
import sys
import time
import unittest
from pathlib import Path
from unittest import mock

import numpy as np
import standin
import torch
from children import LIMIT_S, Child, forked
from elastic_case import GroupCase, pause_for_newcomer, wait_for, wait_for_members
from gradwire import InputError, MismatchError
from gradwire.torch import Elastic, Stopped
from torch import nn
from torch.nn import functional
from torch.optim.lr_scheduler import ExponentialLR, StepLR
from torch.optim.swa_utils import AveragedModel, get_ema_multi_avg_fn
from torch.testing import assert_close
from torch.utils.data import DataLoader, TensorDataset

torch.set_num_threads(1)
torch.manual_seed(1)
torch.optim.SGD([torch.zeros(1)]).step()  # loads, once for all members, what optimizers import on first use
torch.compile(nn.Identity(), backend="eager")  # and the compiler
DATA = TensorDataset(torch.randn(18, 4), torch.randint(3, (18,)))  # the last batch is one micro-batch
EPOCHS, EPOCH_STEPS = 8, 3
every_step = mock.patch("gradwire._elastic._checkpoints._COST_RATIO", 0)  # with checkpoint_every=0


class Script:
    """Has two optimizers, a scheduler for steps and one for epochs, a moving average, and effects between epochs."""

    def __init__(self):
        torch.manual_seed(2)
        self.model = nn.Sequential(nn.Linear(4, 6), nn.Tanh(), nn.Linear(6, 3))
        self.optimizers = [torch.optim.SGD(self.model[0].parameters(), 0.2, momentum=0.9),
                           torch.optim.AdamW(self.model[2].parameters(), 0.05)]
        self.per_step, self.per_epoch = ExponentialLR(self.optimizers[0], 0.95), StepLR(self.optimizers[1], 3, 0.5)
        self.ema = AveragedModel(self.model, multi_avg_fn=get_ema_multi_avg_fn(0.8))
        self.record = {"epochs": 0, "losses": [], "best": self.model.state_dict()}

    def before_epoch(self):
        self.optimizers[1].param_groups[0]["weight_decay"] *= 1.5

    def after_epoch(self, interrupt=lambda: None):
        self.record["epochs"] += 1
        self.per_epoch.step()
        self.model[0].weight.data.mul_(0.9)
        interrupt()
        self.record["losses"].append(functional.cross_entropy(self.model(DATA.tensors[0]), DATA.tensors[1]).item())
        if self.record["epochs"] == 2:
            self.record["best"] = copy.deepcopy(self.model.state_dict())

    def after_training(self):
        self.model[2].bias.data += self.record["best"]["2.bias"]

    def result(self):
        return {"weights": self.model.state_dict(), "ema": self.ema.state_dict(), "record": self.record}


def plain(steps=EPOCHS * EPOCH_STEPS):
    script = Script()
    for first in range(0, steps, EPOCH_STEPS):
        script.before_epoch()
        for x, y in list(DataLoader(DATA, 8))[:steps - first]:
            script.model.zero_grad()
            functional.cross_entropy(script.model(x), y).backward()
            for each in (*script.optimizers, script.per_step):
                each.step()
            script.ema.update_parameters(script.model)
        script.after_epoch()
    script.after_training()
    return script.result()


def elastic(at=lambda *_: None, uses_epochs=True, compiled=False, **options):
    """Calls `at(run, place)` at several places."""
    script, epochs, reported = Script(), [], []
    model = torch.compile(script.model, backend="eager") if compiled else script.model
    with Elastic(model, script.optimizers, scheduler=script.per_step,
                 state={"ema": script.ema, "record": script.record},
                 **{"mode": "sync", "checkpoint": False, **options}) as run:
        for epoch in run.epochs(EPOCHS) if uses_epochs else range(EPOCHS):
            epochs.append(epoch)
            at(run, "epoch")
            script.before_epoch()
            for x, y in run.batches(DATA, batch=8, micro_batch=2, shuffle=False):
                functional.cross_entropy(script.model(x), y).backward()
                at(run, "before")
                if run.step():
                    at(run, "after")
                    script.ema.update_parameters(script.model)
                if run.every(5):
                    reported.append(run.steps)
            script.after_epoch(lambda: at(run, "between"))
        script.after_training()
        at(run, "end")
    return script.result(), {"epochs": epochs, "reported": reported, "steps": run.steps}


def when(step, where, action):
    return lambda run, place: action(run) if (run.steps, place) == (step, where) else None


def send(number):
    return lambda _: os.kill(os.getpid(), number)


class Alone(GroupCase):
    @forked
    def test_matches_a_plain_loop(self):
        for mode in ("auto", "sync"):
            result, seen = elastic(mode=mode)
            assert_close(result, plain(), rtol=1e-4, atol=1e-5)
            self.assertEqual(seen, {"epochs": list(range(EPOCHS)), "reported": [5, 10, 15, 20], "steps": 24})

    @forked
    def test_a_finished_run_lets_go_of_the_model(self):
        elastic(checkpoint="saved")
        gc.collect()
        self.assertEqual([each for each in gc.get_objects() if type(each) is AveragedModel], [])

    @forked
    def test_resumes_from_anywhere(self):
        expected = elastic()[0]
        for step, place in ((10, "before"), (10, "after"), (12, "before"), (12, "after"), (12, "between")):
            for uses_epochs in (True, False):
                with self.subTest(step=step, place=place, uses_epochs=uses_epochs):
                    options = {"uses_epochs": uses_epochs, "checkpoint": "saved"}
                    self.assertRaises(Stopped, elastic, when(step, place, send(signal.SIGTERM)), **options)
                    with contextlib.redirect_stderr(io.StringIO()) as log:
                        result, seen = elastic(**options)
                    assert_close(result, expected, rtol=0, atol=0)
                    first = 4 if (step, place) == (12, "before") else 3
                    self.assertEqual(seen["epochs"], list(range(first if uses_epochs else 0, EPOCHS)))
                    self.assertEqual(seen["reported"], [15, 20])
                    self.assertEqual(log.getvalue().count("run.epochs"), 0 if uses_epochs else 1)

    @forked
    def test_resumes_after_a_failure_at_the_end(self):
        for step, place in ((24, "nowhere"), (7, "after"), (6, "between")):
            def at(run, here, fails=False, stop=when(step, place, Elastic.stop)):  # noqa: B008
                stop(run, here)
                if fails and here == "end":
                    raise OSError

            self.assertRaises(OSError, elastic, functools.partial(at, fails=True), checkpoint="saved")
            result, seen = elastic(at, checkpoint="saved")
            assert_close(result, plain(step), rtol=1e-4, atol=1e-5)
            self.assertEqual(len(seen["epochs"]), 1)

    @forked
    def test_a_signal_does_not_wait_for_a_long_evaluation(self):
        def evaluate(_):
            os.kill(os.getpid(), signal.SIGTERM)
            time.sleep(LIMIT_S)

        self.assertRaises(Stopped, elastic, when(2, "after", evaluate))

    @forked
    def test_weights_that_an_evaluation_swaps_in_are_not_saved(self):
        def evaluate(change):
            model = nn.Linear(1, 1)
            optimizer = torch.optim.SGD(model.parameters())
            with self.assertRaises(KeyError), Elastic(model, optimizer, checkpoint="saved") as run:
                for _ in run.batches(torch.ones(4), batch=1):
                    if run.step() and run.steps == 2:
                        model.weight.data += change
                        raise KeyError
            return [path.name for path in Path("saved").glob("*.safetensors")]

        self.assertEqual([evaluate(1), evaluate(0)], [["step-1.safetensors"], ["step-2.safetensors"]])

    @forked
    def test_changes_to_the_optimizer_between_loops_count_once(self):
        def train(change, fails=False, breaks=False):
            model = nn.ParameterList([torch.zeros(1)])
            optimizer = torch.optim.SGD(model.parameters(), 0.1, momentum=0.9)
            scheduler = torch.optim.lr_scheduler.LambdaLR(optimizer, lambda _: 1)
            with Elastic(model, optimizer, scheduler=scheduler, checkpoint="saved") as run:
                for epoch in run.epochs(3):
                    for _ in run.batches(torch.ones(2), batch=1):
                        model[0].sum().backward()
                        if run.step() and breaks and run.steps % 2 == 0:
                            break
                    change(optimizer, scheduler)
                    if fails and epoch == 1:
                        raise KeyError
            return model[0].item()

        def flip(optimizer, _):
            optimizer.param_groups[0]["nesterov"] ^= True

        def halve(_, scheduler):
            scheduler.base_lrs[0] /= 2

        def damp(optimizer, _):
            next(iter(optimizer.state.values()))["momentum_buffer"].mul_(0.5)

        for change, breaks in itertools.product((flip, halve, damp), (False, True)):
            self.assertRaises(KeyError, train, change, True, breaks)
            self.assertEqual(Path("saved/step-4.safetensors").exists(), change is not damp)
            self.assertEqual(train(change, breaks=breaks), train(change))

    @forked
    def test_entries_that_appear_later_and_unusual_frozen_tensors_resume(self):
        def train(fails_at=None, value=lambda model: {"a": [model.weight.detach() + 1]}):
            torch.manual_seed(0)
            model, later = nn.Linear(1, 1).to(standin.DEVICE), {}
            frozen = {"mask": torch.tensor([True, True, False, False]), "sparse": torch.eye(2).to_sparse(),
                      "odd": torch.ones(9, dtype=torch.float16)[1:], "large": torch.arange(5000.0)}
            for name, tensor in frozen.items():
                setattr(model, name, nn.Parameter(tensor, requires_grad=False))
            with Elastic(model, torch.optim.SGD([model.weight]), state={"later": later}, checkpoint="saved") as run:
                for _ in run.batches(torch.ones(4), batch=1):
                    if run.step() and run.steps == 1:
                        later["new"] = value(model)
                        for tensor in (model.mask, model.large[:2]):
                            tensor.data.copy_(tensor.flip(0))
                    if run.steps == fails_at:
                        raise KeyError
            return later["new"]["a"][0].device.type, model.mask.tolist(), model.large[0].item()

        self.assertRaises(KeyError, train, 2)
        self.assertEqual(train(), (torch.device(standin.DEVICE).type, [False, False, True, True], 1))
        self.assertRaisesRegex(InputError, r"\['new'\] is a Linear that was added", train, value=lambda model: model)

    @forked
    def test_a_copy_that_equals_the_model_does_not_resume_as_a_view(self):
        def train(fails):
            model = nn.ParameterList([torch.zeros(1)])
            kept = {"best": model.state_dict(), "view": model.state_dict()}
            with Elastic(model, torch.optim.SGD(model.parameters(), 1), state=kept, checkpoint="saved") as run:
                for _ in run.batches(torch.ones(3), batch=1):
                    model[0].sum().backward()
                    if run.step() and fails:
                        kept["best"]["0"] = model[0].detach().clone()
                        raise KeyError
            return kept["best"]["0"].item(), kept["view"]["0"].item()

        self.assertRaises(KeyError, train, True)
        self.assertEqual(train(False), (-1, -3))

    @forked
    def test_a_second_phase_keeps_its_scheduler_and_frozen_layers(self):
        def train(fails_at=None):
            model = nn.Linear(1, 1)
            with Elastic(model, optimizer := torch.optim.SGD(model.parameters(), 1), checkpoint="saved") as run:
                for gamma in (0.5, 0.25):
                    scheduler = StepLR(optimizer, 2, gamma)
                    for epoch in run.epochs(4):
                        if (gamma, epoch) == (0.25, 0):
                            model.bias.requires_grad_(False)
                        for _ in run.batches(torch.ones(2), batch=1):
                            if run.step() and run.steps == fails_at:
                                raise KeyError
                        scheduler.step()
            return optimizer.param_groups[0]["lr"], model.bias.requires_grad

        self.assertRaises(KeyError, train, 11)
        self.assertEqual(train(), (0.5**2 * 0.25**2, False))

    @forked
    def test_what_is_not_in_the_state_is_named(self):
        def log_of(make, change, is_given=False):
            model = nn.Linear(1, 1)
            other = make(model)
            with contextlib.redirect_stderr(io.StringIO()) as log:
                with Elastic(model, torch.optim.SGD(model.parameters()), state={"other": other} if is_given else None,
                             checkpoint=False) as run:
                    for _ in run.batches(torch.ones(2), batch=1):
                        run.step()
                    kept = change(model, other)  # noqa: F841
            return log.getvalue()

        def shrink(_, other):
            next(other.parameters()).data.mul_(0.5)

        self.assertNotIn("warning", log_of(AveragedModel, shrink, True) + log_of(copy.deepcopy, lambda *_: None))
        self.assertIn("a copy of the model changes", log_of(copy.deepcopy, shrink))
        with self.assertRaisesRegex(InputError, "a new ASGD"):
            log_of(copy.deepcopy, lambda model, _: torch.optim.ASGD(model.parameters()))
        self.assertIn("AveragedModel is neither shared", log_of(AveragedModel, shrink))

    def test_an_average_that_is_not_in_the_state_is_refused_in_a_group(self):
        def member(join):
            model = nn.Linear(1, 1)
            average = AveragedModel(model)
            with Elastic(model, torch.optim.SGD(model.parameters()), join=join, checkpoint=False) as run:
                for _ in run.batches(torch.ones(4), batch=1):
                    if run.step():
                        average.update_parameters(model)

        self.assertRaisesRegex(InputError, "AveragedModel is neither", Child(self, member, self.coordinator(1)).result)

    @forked
    def test_a_checkpoint_with_a_further_entry_is_refused(self):
        def train(model):
            with Elastic(model, torch.optim.SGD(model.parameters()), checkpoint="saved") as run:
                for _ in run.batches(torch.ones(4), batch=1):
                    if run.step() and run.steps == 2:
                        raise KeyError

        model = nn.Linear(1, 1)
        model.register_state_dict_post_hook(lambda _, state, *__: state.update(further=torch.ones(1)))
        self.assertRaises(KeyError, train, model)
        self.assertRaisesRegex(MismatchError, "further", train, nn.Linear(1, 1))

    @every_step
    def test_resumes_a_periodic_checkpoint(self):
        options = {"checkpoint": "saved", "checkpoint_every": 0}
        for step, place in ((11, "after"), (12, "between")):
            killed = Child(self, elastic, when(step, place, send(signal.SIGKILL)), **options)
            self.assertEqual(killed.exit_code(), -signal.SIGKILL)
            name = "step-10" if place == "after" else "step-12"
            self.assertEqual(sorted(os.listdir("saved")), ["micro-batch.json", f"{name}.pt", f"{name}.safetensors"])
            assert_close(Child(self, elastic, **options).result()[0], Child(self, elastic).result()[0], rtol=0, atol=0)
            os.remove("saved/final.pt")

    @forked
    def test_compiling_one_side_loads_the_weights(self):
        for compiled in (False, True):
            self.assertRaises(Stopped, elastic, when(20, "before", send(signal.SIGTERM)), compiled=compiled,
                              checkpoint="saved")
            assert_close(elastic(compiled=not compiled, checkpoint="saved")[0], elastic()[0], rtol=0, atol=0)

    @forked
    def test_a_checkpoint_that_does_not_fit_is_refused_and_kept(self):
        def start(name="first", state=None):
            torch.manual_seed(0)
            model = nn.ModuleDict({name: nn.Linear(1, 1)})
            with Elastic(model, torch.optim.SGD(model.parameters()), state=state, checkpoint="saved") as run:
                for _ in run.batches(torch.ones(4), batch=1):
                    run.step()
                    raise KeyError

        self.assertRaises(KeyError, start, state={"ema": nn.Linear(1, 1)})
        for message, options in {"parameter first.weight.*parameter second.weight": {"name": "second"},
                                 "'state: ema'.*'state: None'": {},
                                 "with bias.*without bias": {"state": {"ema": nn.Linear(1, 1, bias=False)}}}.items():
            self.assertRaisesRegex(MismatchError, message, start, **options)
        for message, state in {r"\['best'\] is a float": {"best": 1.0}, "state is a list": [{}],
                               r"\['log'\]\['a'\] is a ndarray": {"log": {"a": np.ones(2)}}}.items():
            self.assertRaisesRegex(InputError, message, start, state=state)
        self.assertEqual(sorted(os.listdir("saved")), ["step-1.pt", "step-1.safetensors"])

    @forked
    def test_a_misled_break_does_not_end_the_run(self):
        def train(epochs, fails):
            """Ends at step 10 if it has enough epochs."""
            model = nn.Linear(1, 1)
            with Elastic(model, torch.optim.SGD(model.parameters()), checkpoint="saved") as run:
                for _ in range(epochs):
                    for _ in run.batches(torch.ones(2), batch=1):
                        if run.step() and fails and run.steps == 7:
                            raise KeyError
                    ends.append(run.steps)
                    if run.steps >= 10:
                        break
            return run.steps

        ends = []
        self.assertRaises(KeyError, train, 5, True)
        self.assertRaisesRegex(InputError, "step 7, and not finished.*run.epochs", train, 2, False)
        self.assertEqual((train(9, False), ends[-5:]), (10, [2, 4, 6, 8, 10]))

    @forked
    def test_phases_nest_and_draw_the_same_numbers(self):
        def train(fails_at=None):
            torch.manual_seed(0)
            model, drawn = nn.Linear(1, 1), {}
            with Elastic(model, optimizer := torch.optim.SGD(model.parameters(), 16), checkpoint="saved") as run:
                for phase in run.epochs(2):
                    for part in "ab":
                        optimizer.param_groups[0]["lr"] /= 2
                        for epoch in run.epochs(2):
                            drawn[phase, part, epoch] = torch.rand(1).item()
                            for _ in run.batches(torch.ones(2), batch=1):
                                if run.step() and run.steps == fails_at:
                                    raise KeyError
            self.assertEqual(optimizer.param_groups[0]["lr"], 1)
            return list(drawn.items()), run.steps

        whole, steps = train()
        self.assertRaises(KeyError, train, 15)
        self.assertEqual(train(), (whole[7:], steps))
        self.assertEqual(len({value for _, value in whole}), 8)

    @forked
    def test_a_break_at_the_last_step_completes_the_loop(self):
        model, seen = nn.Linear(1, 1), []
        with Elastic(model, torch.optim.SGD(model.parameters()), checkpoint=False) as run:
            for _ in range(3):
                for batch in run.batches(torch.arange(4), batch=1, shuffle=False):
                    seen.append(batch.item())
                    if run.step() and run.steps % 2 == 0:
                        break
        self.assertEqual(seen, [0, 1, 2, 3, 0, 1])

    def test_the_checkpoint_stays_if_the_script_fails_after_the_block(self):
        Path("train.py").write_text("""
import os, torch
from gradwire.torch import Elastic
model = torch.nn.Linear(1, 1)
with Elastic(model, torch.optim.SGD(model.parameters()), checkpoint="saved") as run:
    for x in run.batches(torch.ones(4, 1), batch=1):
        model(x).sum().backward()
        run.step()
torch.save(model.state_dict(), "missing/model.pt")
""")
        paths = os.pathsep.join(map(os.path.abspath, sys.path))
        ended = subprocess.run([sys.executable, "train.py"], capture_output=True, text=True, check=False,
                               env={**os.environ, "PYTHONPATH": paths})
        self.assertRegex(ended.stderr, "kept .*step-4.pt")
        model = nn.Linear(1, 1)
        with Elastic(model, torch.optim.SGD(model.parameters()), checkpoint="saved") as run:
            self.assertEqual(list(run.batches(torch.ones(4, 1), batch=1)), [])
        assert_close(model.state_dict(), torch.load("saved/final.pt")["model"])
        self.assertEqual(os.listdir("saved"), ["final.pt"])
        run.keep_checkpoint()
        self.assertEqual(sorted(os.listdir("saved")), ["final.pt", "step-4.pt"])


class Together(GroupCase):
    def test_a_kill_and_a_join(self):
        def wait_for_newcomer(run, _):
            if run.steps >= 7 and not Path("joined").exists():
                pause_for_newcomer("waiting")

        def fall_behind_and_join(_, place):
            if place == "epoch" and not Path("late").exists():
                Path("late").touch()
                time.sleep(1)  # so that it replays steps, and the end of an epoch
            if place == "before":
                Path("joined").touch()

        expected = Child(self, elastic).result()[0]
        for uses_epochs in (True, False):
            options = {"join": self.coordinator(2, use_all=False), "uses_epochs": uses_epochs}
            survivor = Child(self, elastic, wait_for_newcomer, **options)
            # It dies before the coordinator has measured enough to put it on standby.
            killed = Child(self, elastic, when(1, "before", send(signal.SIGKILL)), **options)
            self.assertEqual(killed.exit_code(), -signal.SIGKILL)
            wait_for("waiting")
            newcomer = Child(self, elastic, fall_behind_and_join, compiled=True, **options)
            for member in (survivor, newcomer):
                assert_close(member.result()[0], expected, rtol=0, atol=0)
                self.assertNotIn("differ", member.log())
            self.assertIn("took the group's state", newcomer.log())
            self.assertEqual(newcomer.result()[1]["epochs"][0] > 0, uses_epochs)
            for name in ("joined", "waiting", "late"):
                Path(name).unlink(missing_ok=True)

    def test_one_member_stops_all(self):
        for step, place in ((7, "before"), (7, "after"), (6, "between")):
            with self.subTest(place=place):
                address = self.coordinator(2)
                members = [Child(self, elastic, at, join=address)
                           for at in (when(step, place, Elastic.stop), lambda *_: None)]
                expected = Child(self, plain, step).result()
                for result, seen in (member.result() for member in members):
                    assert_close(result, expected, rtol=1e-4, atol=1e-5)
                    self.assertEqual(seen["steps"], step)

    def test_a_member_that_joins_at_the_barrier_sees_the_stop(self):
        def stop_after_the_join(run):
            Path("validating").touch()
            wait_for_members(3)
            time.sleep(1)  # usually enough for it to reach the barrier; the result is the same if not
            run.stop()

        def late(**options):
            wait_for("validating")
            return elastic(**options)

        address, expected = self.coordinator(2), Child(self, plain, 6).result()
        members = [Child(self, elastic, join=address), Child(self, late, join=address),
                   Child(self, elastic, when(6, "between", stop_after_the_join), join=address)]
        for member in members:
            assert_close(member.result()[0], expected, rtol=1e-4, atol=1e-5)

    def test_local_stops_and_applies_a_change_between_epochs_once(self):
        def member(stops, join):
            model = nn.ParameterList([torch.zeros(1), torch.ones(1)])
            with Elastic(model, torch.optim.SGD(model.parameters(), 0.01), mode="local", codec="f32", join=join,
                         checkpoint="saved") as run:
                for epoch in run.epochs(1000):
                    for _ in run.batches(torch.ones(64), batch=4):
                        model[0].sum().backward()
                        time.sleep(0.002 * stops)
                        if run.step() and stops and epoch == 3:
                            run.stop()
                    if epoch < 3:
                        model[1].data *= 2
                model[0].data.fill_(5)
            return [parameter.item() for parameter in model], run.steps

        address = self.coordinator(2)
        first, second = (child.result() for child in [Child(self, member, stops, address) for stops in (True, False)])
        self.assertEqual(first, second)
        self.assertEqual(first[0], [5, 8])
        self.assertTrue(48 <= first[1] <= 64)
        self.assertEqual(torch.load("saved/final.pt")["model"]["0"].item(), 5)

    def test_state_that_differs_is_refused(self):
        def member(join):
            model, counters = nn.Linear(1, 1), {"seen": 0}
            with Elastic(model, torch.optim.SGD(model.parameters()), state={"counters": counters}, join=join,
                         mode="sync", checkpoint=False) as run:
                for _ in run.batches(torch.ones(8), batch=4, micro_batch=1):
                    counters["seen"] += 1
                    run.step()

        child = Child(self, member, self.coordinator(1))
        self.assertRaisesRegex(InputError, r"state\['counters'\] differs", child.result)

    @every_step
    def test_only_the_main_member_removes_checkpoints(self):
        address = self.coordinator(2)
        for member in [Child(self, elastic, join=address, checkpoint=name, checkpoint_every=0) for name in "ab"]:
            member.result()
        self.assertEqual(sorted(os.listdir("a") + os.listdir("b")), ["final.pt", "finished-step-24.safetensors"])

    def test_own_data_of_a_group_resumes_alone(self):
        def member(fails_at=None, **options):
            model, seen = nn.Linear(1, 1), []
            with Elastic(model, torch.optim.SGD(model.parameters()), own_data=True, checkpoint="saved", name="site",
                         **options) as run:
                for batch in run.batches(torch.arange(400), batch=4, shuffle=False):
                    if fails_at and run.steps >= fails_at:
                        raise KeyError(run.steps)
                    seen += batch.tolist()
                    run.step()
            return seen, run.steps

        with self.assertRaises(KeyError) as failure:
            Child(self, member, 10, join=self.coordinator(1)).result()
        self.assertEqual(Child(self, member).result(), (list(range(4 * failure.exception.args[0], 400)), 100))


if __name__ == "__main__":
    unittest.main()
