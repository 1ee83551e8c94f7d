# SPDX-License-Identifier: MIT
"""Rounds damage a model on real members, and the run must still end as well as a plain loop does.

A step has one micro-batch and the coordinator must use both members, so rounds do not depend on any timing.
"""

import math
import re
import subprocess
import unittest
from pathlib import Path

import torch
from children import Child
from elastic_case import GroupCase
from gradwire._native import program
from gradwire.errors import NumericError
from gradwire.torch import Elastic
from gradwire.torch.elastic._rounds._objectives import Objectives
from torch import nn
from torch.nn import functional
from torch.testing import assert_close
from torch.utils import checkpoint as recomputing

BATCH, EPOCH_STEPS, EPOCHS, DAMAGE_STEP = 32, 150, 2, 60
NOTICE = "the run returned to the weights of step"
torch.set_num_threads(1)
torch.optim.SGD([torch.zeros(1)]).step()  # This loads, once for all members, what optimizers import on first use.


class Job:
    def __init__(self):
        torch.manual_seed(0)
        self.inputs = torch.randn(BATCH * EPOCH_STEPS, 16)
        self.labels = (self.inputs[:, :4] + 0.3 * torch.randn(len(self.inputs), 4)).argmax(1)
        self.model = nn.Sequential(nn.Linear(16, 32), nn.ReLU(), nn.Linear(32, 4))
        self.optimizer = torch.optim.Adam(self.model.parameters(), 0.01)
        self.scheduler = torch.optim.lr_scheduler.ExponentialLR(self.optimizer, 0.995)

    def loss(self, rows):
        return functional.cross_entropy(self.model(self.inputs[rows]), self.labels[rows])

    def result(self):
        rate = self.optimizer.param_groups[0]["lr"]
        return {"loss": self.loss(slice(None)).item(), "rate": rate, "weights": self.model.state_dict()}


def train_plainly():
    job = Job()
    for _ in range(EPOCHS):
        for rows in torch.randperm(len(job.inputs)).split(BATCH):
            job.optimizer.zero_grad()
            job.loss(rows).backward()
            job.optimizer.step()
            job.scheduler.step()
    return job.result()


def collapse(job, loss):
    """No unit is active any more, so no gradient can undo this."""
    job.model[0].weight.data.zero_()
    job.model[0].bias.data.fill_(-0.3)
    return loss


def overflow(_job, loss):
    return loss * math.nan


def spoil_moments(job, _loss):
    """The script reports no loss, so only the weights can show this."""
    job.model[0].weight.grad.fill_(math.inf)


def growing_noise(job, rows, step):
    inputs = job.inputs[rows]
    return functional.cross_entropy(job.model(inputs + step / 150 * torch.randn_like(inputs)), job.labels[rows])


def annealed_term(job, rows, step):
    """Like the KL term of a VAE, it keeps the outputs small."""
    return job.loss(rows) + step / 300 * job.model(job.inputs[rows]).square().mean()


def sudden_term(job, rows, step):
    """New labels would not do here, because earlier and less confident weights can really be better on those."""
    return job.loss(rows) + 2 * (step >= DAMAGE_STEP)


def negative_and_rising(job, rows, step):
    return growing_noise(job, rows, step) - 0.6


def train_on(harder_loss, address, nan_step=math.inf):
    job, local_steps = Job(), []
    with Elastic(job.model, job.optimizer, scheduler=job.scheduler, mode="auto", join=address, checkpoint=False) as run:
        for rows in run.batches(torch.arange(len(job.inputs)), batch=BATCH, epochs=EPOCHS):
            loss = harder_loss(job, rows, run.steps)
            loss.backward()
            local_steps += [run.steps] * (run.mode == "local")
            run.step(overflow(job, loss) if run.mode == "local" and run.steps >= nan_step else loss)
    return {**job.result(), "last_local_step": local_steps[-1]}


def train_gan(address):
    """The discriminator's loss first falls, and rises again as the generator learns."""
    torch.manual_seed(1)
    generator, critic = (nn.Sequential(nn.Linear(2, 32), nn.LeakyReLU(0.2), nn.Linear(32, size)) for size in (2, 1))
    model, data = nn.ModuleList([generator, critic]), 3 + torch.randn(BATCH * 250, 2) / 2
    optimizer = torch.optim.Adam(model.parameters(), 0.004, betas=(0.5, 0.99))
    with Elastic(model, optimizer, mode="auto", join=address, checkpoint=False, progress=False) as run:
        for real in run.batches(data, batch=BATCH):
            fake = generator(torch.randn_like(real))
            functional.softplus(-critic(fake)).mean().backward(inputs=list(generator.parameters()))
            loss = (functional.softplus(-critic(real)) + functional.softplus(critic(fake.detach()))).mean()
            loss.backward()
            run.step(loss)


def train(damage, last_step=math.inf, checkpoint=False, **options):
    job, modes = Job(), []
    options.setdefault("mode", "auto")
    run = Elastic(job.model, job.optimizer, scheduler=job.scheduler, checkpoint=checkpoint, progress=False, **options)
    try:
        with run:
            for _ in run.epochs(EPOCHS):
                for rows in run.batches(torch.arange(len(job.inputs)), batch=BATCH):
                    loss = job.loss(rows)
                    loss.backward()
                    modes += [run.mode] * (modes[-1:] != [run.mode])
                    is_damaged = run.mode == "local" and run.steps >= DAMAGE_STEP
                    if run.step(damage(job, loss) if is_damaged else loss) and "state" in options:
                        options["state"]["average"].lerp_(job.model[0].weight.detach(), 0.2)
                    if run.steps >= last_step:
                        raise InterruptedError
    except (InterruptedError, NumericError) as error:
        return {"error": type(error).__name__}
    return {**job.result(), "modes": modes, "state": options.get("state")}


class Recovery(GroupCase):
    def run_group(self, damage, **options):
        address = self.coordinator(2)
        members = [Child(self, train, damage, join=address, **options) for _ in range(2)]
        return [{**member.result(), "log": member.log()} for member in members]

    def check_like_plain_loop(self, results):
        expected = train_plainly()
        assert_close(results[0]["weights"], results[1]["weights"], rtol=0, atol=0)
        self.assertLess(results[0]["loss"], 1.05 * expected["loss"])
        self.assertAlmostEqual(results[0]["rate"], expected["rate"], 12)

    def test_the_run_returns_to_a_good_state_and_says_so_once(self):
        for damage in collapse, overflow, spoil_moments:
            with self.subTest(damage.__name__):
                results = self.run_group(damage)
                self.check_like_plain_loop(results)
                for result in results:
                    self.assertEqual(result["log"].count(NOTICE), 1, result["log"])
                    self.assertNotIn("learning rate", result["log"])
        for directory in Path().glob("*/run"):
            text = subprocess.check_output([program("coordinator"), "explain", directory], text=True)
            self.assertRegex(" ".join(text.split()), r"in rounds, .* near step \d+")

    def test_it_also_says_so_if_no_step_follows(self):
        def member(address):
            job = Job()
            with Elastic(job.model, job.optimizer, mode="auto", join=address, checkpoint=False, progress=False) as run:
                for rows in run.batches(torch.arange(len(job.inputs)), batch=BATCH):
                    loss, is_last = job.loss(rows), run.steps >= DAMAGE_STEP
                    loss.backward()
                    run.step(spoil_moments(job, loss) if is_last and run.mode == "local" else loss)
                    if is_last:
                        break
            return job.result()["loss"]

        address = self.coordinator(2)
        for child in [Child(self, member, address) for _ in range(2)]:
            self.assertTrue(math.isfinite(child.result()))
            self.assertEqual(child.log().count(NOTICE), 1, child.log())

    def test_a_resumed_run_takes_no_rounds_again(self):
        self.run_group(overflow, checkpoint="checkpoints", last_step=250)
        results = self.run_group(overflow, checkpoint="checkpoints")
        self.check_like_plain_loop(results)
        self.assertEqual({mode for result in results for mode in result["modes"]}, {"sync"})
        self.assertNotIn(NOTICE, results[0]["log"])

    def test_a_moving_average_loses_the_damage_too(self):
        for result in self.run_group(spoil_moments, state={"average": torch.zeros(32, 16)}):
            self.assertIn(NOTICE, result["log"])
            assert_close(result["state"]["average"], result["weights"]["0.weight"], rtol=0, atol=0.05)

    def test_healthy_rounds_go_on(self):
        for result in self.run_group(lambda _, loss: loss):
            self.assertIn("local", result["modes"])
            self.assertNotIn(NOTICE, result["log"])

    def test_a_loop_with_other_settings_may_have_a_higher_loss(self):
        def member(address):
            job = Job()
            with Elastic(job.model, job.optimizer, mode="auto", join=address, checkpoint=False, progress=False) as run:
                for added_term, batch in (0, BATCH), (5, BATCH + 8):
                    for rows in run.batches(torch.arange(len(job.inputs)), batch=batch):
                        loss = job.loss(rows) + added_term
                        loss.backward()
                        run.step(loss)

        address = self.coordinator(2)
        for child in [Child(self, member, address) for _ in range(2)]:
            child.result()
            self.assertIn("in rounds", child.log())
            self.assertNotIn(NOTICE, child.log())

    def test_a_task_that_gets_harder_keeps_its_steps_and_its_rounds(self):
        for harder_loss in growing_noise, annealed_term, sudden_term, negative_and_rising:
            with self.subTest(harder_loss.__name__):
                address = self.coordinator(2)
                members = [Child(self, train_on, harder_loss, address) for _ in range(2)]
                results = [member.result() for member in members]
                assert_close(results[0]["weights"], results[1]["weights"], rtol=0, atol=0)
                self.assertNotIn(NOTICE, members[0].log())
                self.assertGreater(max(result["last_local_step"] for result in results), 250)

    def test_a_gan_keeps_its_steps(self):
        address = self.coordinator(2)
        for member in [Child(self, train_gan, address) for _ in range(2)]:
            member.result()
            self.assertIn("in rounds", member.log())
            self.assertNotIn(NOTICE, member.log())

    def test_only_passes_over_different_parameters_count_as_several_objectives(self):
        first, second, inputs = nn.Linear(2, 2), nn.Linear(2, 2), torch.ones(2, requires_grad=True)
        objectives = Objectives([*first.parameters(), *second.parameters()])
        bodies = [
            (lambda: [second(first(inputs)).sum().backward() for _ in range(2)], False),
            (lambda: second(recomputing.checkpoint(first, inputs, use_reentrant=True)).sum().backward(), False),
            (lambda: [layer(inputs).sum().backward() for layer in (first, second)], True),
        ]
        for body, expected in bodies:
            objectives.watch()
            body()
            self.assertEqual(objectives.are_several(), expected)

    def test_damage_during_a_slow_rise_costs_only_the_latest_steps(self):
        address = self.coordinator(2)
        for member in [Child(self, train_on, growing_noise, address, nan_step=250) for _ in range(2)]:
            self.assertTrue(math.isfinite(member.result()["loss"]))
            good_step = int(re.search(rf"{NOTICE} (\d+)", member.log())[1])
            self.assertGreater(good_step, 150)

    def test_a_script_that_leaves_its_loop_during_a_check_has_its_present_weights(self):
        def member(address):
            job, checked = Job(), []
            with Elastic(job.model, job.optimizer, mode="auto", join=address, checkpoint=False, progress=False) as run:
                for rows in run.batches(torch.arange(len(job.inputs)), batch=BATCH):
                    if run._session.member.task.is_rehearsal and run.steps >= DAMAGE_STEP:
                        checked.append(job.model[0].weight.detach().clone())
                    if len(checked) == 2:
                        break
                    loss = sudden_term(job, rows, run.steps)
                    loss.backward()
                    run.step(loss)
                return [torch.dist(weights, job.model[0].weight).item() for weights in checked]

        address = self.coordinator(2)
        for child in [Child(self, member, address) for _ in range(2)]:
            from_present, from_older = child.result()
            self.assertLess(from_present, from_older)

    def test_mode_local_is_honoured(self):
        self.assertEqual([each["error"] for each in self.run_group(overflow, mode="local")], ["NumericError"] * 2)


if __name__ == "__main__":
    unittest.main()
