# SPDX-License-Identifier: MIT
"""The home member's script, and `run.every` across skipped steps. tests/elastic/sim_home.c covers the protocol."""
import copy
import os
import signal
import time
import unittest
from pathlib import Path

import torch
from children import Child
from ports import free_port
from elastic_case import wait_for
from gradwire.torch import Elastic
from gradwire._elastic._missed import Missed
from test_elastic import DATA, Case, setup, signal_at, train
from torch.testing import assert_close

HOME = {"GRADWIRE_IS_HOST": "1"}
STEPS, PERIOD = 301, 10
EPOCH_STEPS, LAST_EPOCH = 40, 2
SAMPLES = torch.utils.data.TensorDataset(*DATA[:8])  # one batch


def count_multiples(pause=lambda _: None, **options):
    """Asks for the multiples at the top of the body, as nanoGPT does."""
    model, optimizer, _ = setup()
    shared, saved = {"multiples": 0}, []
    with Elastic(model, optimizer, state={"shared": shared}, **{"checkpoint": False, **options}) as run:
        for batch in run.batches(DATA, batch=8, micro_batch=4, steps=STEPS):
            if run.every(PERIOD):
                shared["multiples"] += 1
                saved += [(run.steps, run.role)] * run.is_main
            pause(run)
            model(*batch).backward()
            run.step()
    return {"weights": model.state_dict(), "steps": run.steps, "saved": saved, "is_main": run.is_main, **shared}


def be_slow(run):
    if Path("died").exists():
        os.kill(os.getpid(), signal.SIGKILL)
    if run.role == "standby":
        Path("on-standby").touch()
    else:
        time.sleep(0.5)


def home_checkpoint():
    return max((int(path.stem.removeprefix("step-")) for path in Path("home").glob("step-*.safetensors")), default=0)


def plain_epochs():
    """Returns the weights after each epoch, and the loss of each step."""
    model, optimizer, _ = setup(awkward=False)
    weights, losses = [], []
    for _ in range(LAST_EPOCH + 1):
        for _ in range(EPOCH_STEPS):
            optimizer.zero_grad()
            loss = model(*SAMPLES.tensors)
            loss.backward()
            optimizer.step()
            losses.append(loss.item())
        weights.append(copy.deepcopy(model.state_dict()))
    return weights, losses


def train_epoch(run, model, pause):
    for batch in run.batches(SAMPLES, batch=8, micro_batch=2, steps=EPOCH_STEPS):
        pause(run)
        loss = model(*batch)
        loss.backward()
        run.step(loss)


def validate_epochs(pause, *, uses_range, **options):
    """Only the main member looks at the weights, and stops the run."""
    model, optimizer, _ = setup(awkward=False)
    validated = []
    with Elastic(model, optimizer, mode="sync", checkpoint=False, **options) as run:
        for epoch in (range if uses_range else run.epochs)(LAST_EPOCH + 3):
            train_epoch(run, model, pause)
            if run.is_main and epoch <= LAST_EPOCH:
                validated.append(copy.deepcopy(model.state_dict()))
                if epoch == LAST_EPOCH:
                    run.stop()
    return {"weights": model.state_dict(), "steps": run.steps, "validated": validated}


def ask_after_steps(pause, **options):
    """Returns the steps and losses that the main member has seen. Its call of `every` depends on a step."""
    model, optimizer, _ = setup(awkward=False)
    seen = []
    with Elastic(model, optimizer, **{"mode": "sync", "checkpoint": False, **options}) as run:
        for batch in run.batches(SAMPLES, batch=8, micro_batch=2, steps=(LAST_EPOCH + 1) * EPOCH_STEPS):
            pause(run)
            loss = model(*batch)
            loss.backward()
            if run.step(loss) and run.every(PERIOD) and run.is_main:
                seen.append((run.steps, run.loss))
                if run.role == "standby":
                    Path("seen-on-standby").touch()
    return seen


class Home(Case):
    def slow_home_and_joiner(self, after_checkpoint):
        """The joiner takes its time until the home member has a checkpoint of steps that it has not seen."""
        def pause(run):
            if run.members == 1 and not first_alone:
                first_alone.append(run.steps)
            if first_alone and home_checkpoint() > first_alone[0] + PERIOD and Path("on-standby").exists():
                after_checkpoint()
            elif first_alone:
                time.sleep(0.05)

        first_alone, options = [], {"join": self.coordinator(2, use_all=False), "mode": "sync"}
        return (Child(self, count_multiples, be_slow, checkpoint="home", checkpoint_every=1, environment=HOME,
                      **options), Child(self, count_multiples, pause, **options))

    def test_on_standby_it_stays_main_and_ends_with_the_weights(self):
        home, joiner = (each.result() for each in self.slow_home_and_joiner(lambda: None))
        self.assert_same(home, Child(self, count_multiples, mode="sync").result())
        self.assertEqual((home["is_main"], joiner["is_main"], joiner["saved"]), (True, False, []))
        self.assertIn("standby", [role for _, role in home["saved"]])
        self.assertGreaterEqual(home["saved"][-1][0], STEPS - 1)
        self.assertEqual(home["multiples"], STEPS // PERIOD)
        self.assertEqual(os.listdir("home"), ["final.pt"])

    def test_a_multiple_that_the_loaded_state_has_just_counted_is_made_up_for(self):
        for counted, expected in ((29, set()), (30, {10})):
            missed = Missed()
            missed.note_call(10, 293, is_after_step=False)
            missed.adopt({10: counted}, 300)
            self.assertEqual(missed.find(300), expected)

    def test_a_new_run_begins_with_its_weights_against_a_majority(self):
        def member(first_weight, address):
            model = torch.nn.ParameterList([torch.tensor([first_weight])])
            with Elastic(model, torch.optim.SGD(model.parameters(), 1), join=address, mode="sync",
                         checkpoint=False) as run:
                for _ in run.batches(torch.ones(8), batch=4, micro_batch=1):
                    model[0].sum().backward()
                    run.step()
            return model[0].item()

        address = self.coordinator(3)
        members = [Child(self, member, 20.0, address) for _ in range(2)]
        members.append(Child(self, member, 10.0, address, environment=HOME))
        self.assertEqual([each.result() for each in members], [8.0] * 3)

    def test_its_checkpoint_from_standby_resumes(self):
        def die():
            Path("died").touch()
            os.kill(os.getpid(), signal.SIGKILL)

        home, _ = self.slow_home_and_joiner(die)
        self.assertEqual(home.exit_code(), -signal.SIGKILL)
        self.assertGreater(home_checkpoint(), PERIOD)
        resumed = Child(self, count_multiples, mode="sync", checkpoint="home").result()
        self.assert_same(resumed, Child(self, count_multiples, mode="sync").result())
        self.assertEqual(resumed["multiples"], STEPS // PERIOD)

    def test_the_last_round_does_not_hide_a_multiple(self):
        address = self.coordinator(2)
        members = [Child(self, count_multiples, join=address, mode="local", environment=each) for each in (HOME, {})]
        home, joiner = (each.result() for each in members)
        self.assertEqual([step // PERIOD for step, _ in home["saved"]].count(STEPS // PERIOD), 1)
        self.assert_same(home, joiner)

    def test_from_standby_it_validates_every_epoch_and_stops_the_run(self):
        expected, _ = Child(self, plain_epochs).result()
        for uses_range in (True, False):
            options = {"join": self.coordinator(2, use_all=False), "uses_range": uses_range}
            home = Child(self, validate_epochs, be_slow, environment=HOME, **options)
            joiner = Child(self, validate_epochs, lambda _: None, **options)
            assert_close(home.result()["validated"], expected, rtol=0, atol=1e-4)
            self.assertIn("on standby", home.log())
            self.assertEqual((joiner.result()["validated"], home.result()["steps"]), ([], len(expected) * EPOCH_STEPS))
            self.assert_same(home.result(), joiner.result())

    def test_a_joiner_on_standby_leaves_its_loop_with_the_weights_of_that_epoch(self):
        def member(pause, **options):
            model, optimizer, _ = setup(awkward=False)
            seen = {}
            with Elastic(model, optimizer, mode="sync", checkpoint=False, **options) as run:
                for epoch in run.epochs(LAST_EPOCH + 1):
                    train_epoch(run, model, pause)
                    seen[epoch] = copy.deepcopy(model.state_dict())
            return seen

        address = self.coordinator(2, use_all=False)
        home = Child(self, member, lambda _: None, join=address, environment=HOME)
        joiner = Child(self, member, be_slow, join=address)
        seen, expected = joiner.result(), Child(self, plain_epochs).result()[0]
        self.assertIn("on standby", joiner.log())
        self.assertEqual((min(seen), len(home.result())), (0, LAST_EPOCH + 1))
        for epoch, weights in seen.items():
            assert_close(weights, expected[epoch], rtol=0, atol=1e-4)

    def test_it_gets_the_result_after_leaving_its_loops_early(self):
        def script(epochs, pause):
            model, optimizer, _ = setup(awkward=False)
            with Elastic(model, optimizer, mode="sync", checkpoint=False, join=address) as run:
                for _ in range(epochs):
                    train_epoch(run, model, pause)
                Path("left").touch()
            return model.state_dict(), run.is_main

        def let_home_join(run):
            if run.steps > EPOCH_STEPS and not Path("left").exists():
                Path("ahead").touch()
                time.sleep(0.4)

        address = self.coordinator(1, use_all=False)
        Child(self, script, LAST_EPOCH + 1, let_home_join)
        wait_for("ahead")
        weights, is_main = Child(self, script, 1, be_slow, environment=HOME).result()
        assert_close(weights, Child(self, plain_epochs).result()[0][-1], rtol=0, atol=1e-4)
        self.assertTrue(is_main)

    def test_on_standby_it_sees_multiples_after_a_step_with_their_loss(self):
        def let_home_see(run):
            if run.members == 1 and not Path("seen-on-standby").exists():
                time.sleep(0.4 if run.steps > 2 * PERIOD else 0)

        address = self.coordinator(2, use_all=False)
        Child(self, ask_after_steps, let_home_see, join=address)
        seen = Child(self, ask_after_steps, be_slow, join=address, checkpoint_every=1, environment=HOME).result()
        _, losses = Child(self, plain_epochs).result()
        self.assertTrue(Path("seen-on-standby").exists())
        self.assertEqual(seen[-1][0], len(losses))
        for steps, loss in seen:
            self.assertAlmostEqual(loss, losses[steps - 1], places=4)

    def test_the_last_round_does_not_hide_a_multiple_after_a_step(self):
        options = {"join": self.coordinator(2), "mode": "local"}
        Child(self, ask_after_steps, lambda _: None, **options)
        seen = Child(self, ask_after_steps, lambda _: None, environment=HOME, **options).result()
        self.assertEqual([steps for steps, _ in seen].count((LAST_EPOCH + 1) * EPOCH_STEPS), 1)

    def test_a_joiner_saves_if_it_cannot_create_its_default_directory(self):
        Path("runs").write_text("not a directory")
        address = self.coordinator(2)
        home = Child(self, train, join=address, checkpoint_every=0, environment=HOME)
        joiner = Child(self, train, join=address, checkpoint="joiner")
        self.assertEqual((home.result()["is_main"], joiner.result()["is_main"]), (False, True))
        self.assertIn("cannot write", home.log())
        self.assertEqual(os.listdir("joiner"), ["final.pt"])

    def test_every_rank_names_the_one_that_replaces_rank_0(self):
        launcher = {"WORLD_SIZE": "3", "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(free_port()),
                    "GRADWIRE_USE_ALL_NODES": "1"}
        ranks = [Child(self, train, None if rank else signal_at(2, signal.SIGTERM), checkpoint=False,
                       environment={**launcher, "RANK": str(rank)}) for rank in range(3)]
        (main,) = (rank for rank in (1, 2) if ranks[rank].result()["is_main"])
        for rank in ranks[1:]:
            self.assertIn(f"the main member is rank{main} at 127.0.0.1", rank.log())
        self.assertIn(f"working in {Path.cwd()}", ranks[main].log())


if __name__ == "__main__":
    unittest.main()
