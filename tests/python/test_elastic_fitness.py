# SPDX-License-Identifier: MIT
"""The measurements that admit rounds, and the limits of a local step. One process plays one member of four."""

import contextlib
import io
import types
import unittest
from unittest import mock

import torch
from gradwire.torch._update import Update
from gradwire.torch.elastic._rounds._fitness import Fitness
from gradwire._elastic._member import Verdict
from gradwire.torch.elastic._replica import Replica
from torch import nn, optim
from torch.testing import assert_close

torch.set_num_threads(1)


class Member:
    def __init__(self, model=None, kind=optim.Adam, clip=None, state=None, is_named=False, **settings):
        torch.manual_seed(0)
        self.model = model or nn.Linear(32, 32, bias=False)
        self.update = Update(kind(self.model.parameters(), **settings), None, None, clip)
        self.replica = Replica(self.model, self.update, state, 0, True)
        self.fitness = Fitness(self.replica, self._judge)
        self.update.limit_gradient = self.fitness.limit_gradient
        if not is_named:
            self.fitness.start(None)

    def _judge(self, verdict, cause):
        self.verdict, self.cause = verdict, cause

    def step(self, objective=None, *, is_local=False, loss=None, count=16, part=0.25):
        """Returns the gradient that the optimizer has got."""
        self.model.zero_grad()
        self.fitness.begin_step(types.SimpleNamespace(is_rehearsal=False, is_synchronous=not is_local), 4)
        (self.error(torch.randn(16, 32)) if objective is None else objective).backward()
        self.fitness.add_micro_batch(part, loss, count)
        self.update.apply(self.replica.weights.parameters, 0)
        return self.model.weight.grad

    def error(self, inputs):
        return self.model(inputs).square().mean()

    def finding(self, step, steps=8):
        for number in range(steps):
            step(self, number)
        return f"{self.verdict.name}: {self.cause}"


class Measurements(unittest.TestCase):
    def test_a_dense_job_passes_after_eight_steps_and_is_not_disturbed(self):
        member, plain = Member(), nn.Linear(32, 32, bias=False)
        plain.load_state_dict(member.model.state_dict())
        optimizer = optim.Adam(plain.parameters())
        with torch.random.fork_rng():
            for _ in range(8):
                optimizer.zero_grad()
                plain(torch.randn(16, 32)).square().mean().backward()
                optimizer.step()
        for _ in range(8):
            self.assertEqual(member.verdict, Verdict.PENDING)
            member.step()
        self.assertEqual(member.verdict, Verdict.PASSED)
        assert_close(member.model.weight, plain.weight, rtol=0, atol=0)

    def test_sparse_gradients_are_found_in_any_layer(self):
        def looks_up(rows):
            return lambda member, _: member.step(member.model.weight[torch.randint(rows, [16])].sum())

        def embeds(member, _):
            member.step(member.error(torch.randint(400, [16])))

        def encodes(member, _):
            member.step(member.error(torch.eye(400)[torch.randint(400, [16])]))

        self.assertRegex(Member(nn.Linear(8, 400)).finding(looks_up(400)), "UNSUITED.* rows of weight")
        self.assertRegex(Member(nn.Linear(8, 400)).finding(looks_up(8)), "PASSED")
        self.assertRegex(Member(nn.Linear(400, 8)).finding(encodes), "UNSUITED.* columns of weight")
        self.assertRegex(Member(nn.Embedding(400, 8, sparse=True), optim.SparseAdam).finding(embeds), "UNSUITED.* rows")

    def test_class_weights_are_found_in_the_counts(self):
        finding = Member().finding(lambda member, step: member.step(count=16 + 100 * (step % 3 == 0)))
        self.assertRegex(finding, "UNSUITED: the size")

    def test_a_rare_heavy_sample_is_found_late_in_rounds(self):
        def step(member, number):
            weight = 50 if number > 200 and number % 30 == 0 else 1
            member.step(weight * member.error(torch.randn(16, 32)), is_local=True)

        self.assertRegex(Member().finding(step, 200), "PASSED")
        self.assertRegex(Member().finding(step, 340), "UNSUITED.* rare samples")

    def test_inputs_of_unequal_sizes_are_found(self):
        sizes = torch.logspace(-1, 2, 32)
        finding = Member().finding(lambda member, _: member.step(member.error(sizes * torch.randn(256, 32))))
        self.assertRegex(finding, "UNSUITED: the inputs")

    def test_sgd_needs_a_loss_and_a_moderate_rate(self):
        def finding(rate, loss):
            member = Member(kind=optim.SGD, lr=rate, momentum=0.9)
            return member.finding(lambda *_: member.step(member.model.weight.sum() / 32, loss=loss))

        self.assertRegex(finding(0.01, 2), "PASSED")
        self.assertRegex(finding(0.3, 2), "UNSUITED.* reach is 1.50")
        self.assertRegex(finding(0.01, None), "UNSUITED.* no positive loss")

    def test_a_newcomer_has_the_limits_of_running_rounds(self):
        def finding(rate):
            donor, member = (Member(kind=optim.SGD, lr=rate, momentum=0.9) for _ in range(2))
            self.assertRegex(donor.finding(lambda *_: donor.step(donor.model.weight.sum() / 32, loss=20)), "PASSED")
            with mock.patch.object(member.replica.state, "restore"):
                member.replica.restore(donor.replica.capture_for_peer(), None)
            return member.finding(lambda *_: member.step(member.model.weight.sum() / 32, is_local=True, loss=2), 32)

        self.assertRegex(finding(0.3), "PASSED")
        self.assertRegex(finding(0.5), "UNSUITED.* reach is 2.50")

    def test_state_is_judged_by_how_it_changes_and_not_by_its_name(self):
        def finding(name, period):
            def step(member, number):
                member.step(is_local=True)
                if number % period == 0:
                    member.fitness.excuse_state(period)
                    member.replica.script.objects[name].append(number)

            return Member(state={name: []}).finding(step, 40)

        for name in ("losses", "best_losses"):
            self.assertIn(f"UNSUITED: the script changes state['{name}']", finding(name, 1))
            self.assertRegex(finding(name, 20), "PASSED")

    def test_a_scheduler_that_the_script_steps_is_found(self):
        member = Member()
        scheduler = optim.lr_scheduler.OneCycleLR(member.update.optimizer, 0.01, 100)
        member.replica.script.adopt_schedulers([scheduler], member.update)
        self.assertRegex(member.finding(lambda *_: (member.step(), scheduler.step())), "UNSUITED.* OneCycleLR")

    def test_a_counter_in_a_buffer_is_found(self):
        def finding(increment):
            model = nn.BatchNorm1d(32)
            model.register_buffer("updates", torch.tensor(0))
            return Member(model).finding(lambda member, _: (member.step(), model.updates.add_(increment)))

        self.assertRegex(finding(1), "UNSUITED.* buffer updates")
        self.assertRegex(finding(0), "PASSED")

    def test_plateau_schedulers_that_disagree_are_found(self):
        def member_after(metrics):
            member = Member()
            member.scheduler = optim.lr_scheduler.ReduceLROnPlateau(member.update.optimizer, patience=0)
            member.replica.script.objects["plateau"] = member.scheduler
            for metric in metrics:
                member.scheduler.step(metric)
            member.step(is_local=True)
            self.assertTrue(member.replica.warnings.has_news)
            return member

        def finding(own, theirs):
            member = member_after(own)
            member.replica.warnings.receive(member_after(theirs).replica.warnings.encode() + b"\nrates\nrates 2 x")
            self.assertRegex(member.finding(lambda *_: member.step(is_local=True)), "PASSED")
            return member.replica.warnings.refusal

        self.assertRegex(finding([2, 1], [2, 3]), " 0.001 on one member and 0.0001 on another")
        self.assertIsNone(finding([2, 4], [2, 3]))
        self.assertIsNone(finding([2], [2, 3]))
        for theirs, is_refused in (([2, 3], True), ([2, 1], False)):  # as in mode local
            member = member_after([2, 1])
            member.fitness.needs_equal_rates = True
            member.replica.warnings.receive(member_after(theirs).replica.warnings.encode())
            member.step(is_local=True)
            self.assertEqual("never align" in (member.replica.warnings.refusal or ""), is_refused)


class LocalSteps(unittest.TestCase):
    def test_a_heavy_sample_is_clipped_as_in_the_whole_batch(self):
        member, parts = Member(nn.Linear(4, 1, bias=False), clip=1), torch.diag(torch.tensor([0.1, 0.1, 0.1, 50]))
        local = [member.step(member.model(part).sum(), is_local=True) for part in parts]
        member.model.weight.grad = parts.mean(0, keepdim=True)
        nn.utils.clip_grad_norm_(member.model.parameters(), 1)
        assert_close(sum(local)[0, 3] / 4, member.model.weight.grad[0, 3])

    def test_a_whole_batch_is_clipped_as_it_is_alone(self):
        member = Member(clip=0.01)
        for _ in range(3):
            self.assertAlmostEqual(member.step(is_local=True, part=1).norm().item(), 0.01, places=6)

    def test_a_finite_gradient_whose_norm_overflows_is_clipped(self):
        member = Member(nn.Linear(4, 1, bias=False), optim.SGD, clip=1)
        huge, usual = (member.step(size * member.model.weight.sum(), is_local=True) for size in (1e30, 0.25))
        self.assertLessEqual(huge.max().item(), 1)
        assert_close(usual, torch.full([1, 4], 0.25))

    def test_a_rate_that_suits_the_batch_stays_stable_until_rounds_have_ended(self):
        def largest_error(is_named):
            member = Member(nn.Linear(32, 1, bias=False), optim.SGD, is_named=is_named, lr=0.03, momentum=0.9)
            nn.init.ones_(member.model.weight)
            errors = []
            for _ in range(24):
                loss = member.error(torch.randn(4, 32))
                member.step(loss, is_local=True, loss=loss.item(), part=1 / 16)
                errors.append(member.model.weight.norm().item())
            self.assertTrue(is_named or member.verdict == Verdict.UNSUITED)
            return max(errors) / 32**0.5

        self.assertGreater(largest_error(is_named=True), 2)
        self.assertLess(largest_error(is_named=False), 1)

    def test_a_loss_on_a_smaller_scale_does_not_lower_the_rate_for_good(self):
        for is_named, shortened in (True, 0), (False, 24):
            member = Member(nn.Linear(1, 1, bias=False), optim.SGD, is_named=is_named, lr=0.1)
            with contextlib.redirect_stderr(io.StringIO()) as log:
                gradients = [member.step(member.model.weight.sum(), is_local=True, loss=1e-4).item() for _ in range(40)]
            self.assertEqual(gradients, [0.25] * shortened + [1] * (40 - shortened))
            self.assertEqual(log.getvalue().count("a smaller loss than backward()"), 1)


if __name__ == "__main__":
    unittest.main()
