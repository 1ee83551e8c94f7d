# SPDX-License-Identifier: MIT
"""Gradients that are sent during the backward pass, exactly or compressed, against plain PyTorch."""
import random
import time
import unittest
from unittest import mock

import standin
import torch
from children import Child, forked
from elastic_case import SLOW_FOR_FLOATS, GroupCase
from gradwire import InputError
from gradwire.torch import Elastic, _staging
from gradwire.torch.elastic import _layout
from gradwire.torch.elastic._counts import Contents, CountPredictor
from gradwire._elastic._member import Member
from test_elastic_device import assert_equal, parameters, sgd, tree_sum, weights
from torch import nn
from torch.testing import assert_close

SHAPES = [(40, 1000), (3, 50), (), (0, 4), *[(16, 1000)] * 4, (7,)]
STEPS = 6


def backward(model, sample):
    """Is elementwise, so that every device rounds alike. The last parameter gets no gradient."""
    used = list(model)[:-1]
    torch.autograd.backward([each * each for each in used],
                            [torch.full_like(each, 0.1 + sample / 70) for each in used])


def plain(body, batch, steps):
    model = parameters(SHAPES)
    used = list(model)[:-1]
    for step in range(steps):
        leaves, counts = [], 0
        for sample in range(step * batch, (step + 1) * batch):
            model.zero_grad()
            count = body(model, sample, lambda count=None: None)
            counts += count or 0
            leaves.append([each.grad * (1 if count is None else count) for each in used])
        for each, *terms in zip(used, *leaves, strict=True):
            each.grad = tree_sum(terms) / (counts or 1)
        sgd(model).step()
    return weights(model)


def wait_for_overlap(run, batch=2):
    """Takes steps without gradients until the coordinator has measured the link, and found that overlapping pays."""
    may_hand_in = False
    while not may_hand_in:
        for _ in run.batches(torch.arange(batch), batch=batch, micro_batch=1):
            may_hand_in = run._session.member.task.may_hand_in
            time.sleep(0.05)
            run.step()


def member(body, batch, steps, device, **options):
    """Sample number n has n + 1 tokens. Returns the weights, the overlapped steps and the retractions."""
    model = parameters(SHAPES, device)
    masks = torch.ones(steps * batch, steps * batch, dtype=torch.long).tril()
    with Elastic(model, sgd(model), mode="sync", checkpoint=False, impair=SLOW_FOR_FLOATS, **options) as run:
        wait_for_overlap(run, batch)
        for rows in run.batches(masks, batch=batch, micro_batch=1, shuffle=False):  # Only a trial has several.
            counts = [body(model, int(row.sum()) - 1, run.announce_backward) for row in rows]
            run.step(count=counts[0])
        status = run._status()
    return weights(model), status.overlapped_steps, status.retractions


class OverlapCase(GroupCase):
    def setUp(self):
        super().setUp()
        self.enterContext(mock.patch.multiple(_layout, _HOST_PIECE_FLOATS=1 << 14, PIECE_FLOATS=1 << 14))

    def pair(self, function, *arguments, **options):
        address = self.coordinator(2)
        members = [Child(self, function, *arguments, join=address, **options) for _ in range(2)]
        return [each.result() for each in members]


class Exact(OverlapCase):
    def check(self, body, batch=2, steps=STEPS):
        """Returns the overlapped steps, retractions and warnings of a member on the device and of one on the CPU."""
        address, expected = self.coordinator(2), Child(self, plain, body, batch, steps)
        members = [Child(self, member, body, batch, steps, device, join=address) for device in (standin.DEVICE, "cpu")]
        for each in members:
            assert_equal(each.result()[0], expected.result())
        return sorted((*each.result()[1:], each.log().count("announce_backward")) for each in members)

    def test_an_unchanged_loop_overlaps_from_its_second_step(self):
        def twice_with_count(model, sample, _):
            backward(model, sample)
            backward(model, 1)
            return sample + 1

        self.assertEqual(self.check(twice_with_count), [(STEPS - 1, 0, 0)] * 2)

    @mock.patch.object(_staging.Download, "is_done", lambda _: False)
    def test_sums_of_several_parts_overlap_on_a_device_that_lags(self):
        self.assertEqual(self.check(lambda model, sample, _: backward(model, sample), batch=6)[0][1:], (0, 0))

    def test_a_repeated_pass_is_retracted_and_overlaps_again(self):
        def body(model, sample, announce):
            if sample in (4, 5, 8):
                announce(7)
                backward(model, 99)
                model.zero_grad()
            for _ in range(sample % 3):
                backward(model, 1)
            announce(count := sample**2 % 11 + 1)
            backward(model, sample)
            return count

        # The first step still waits for the parameter without a gradient.
        self.assertEqual(self.check(body), [(STEPS - 1, 1, 0), (STEPS - 1, 2, 0)])

    def test_wrong_guesses_do_not_change_the_result(self):
        def body(model, sample, _):
            step = sample // 4
            backward(model, sample)
            if step == 3:
                model[6].grad.data[5, 5] += 1
            if step == 8:
                backward(model, 1)
            return {2: sample % 2 == 0, 4: 3}.get(step, sample + 1)

        for _, retractions, _ in self.check(body, batch=4, steps=10):
            self.assertGreaterEqual(retractions, 2)

    def test_a_loop_that_always_edits_its_gradient_stops_guessing_and_is_told_once(self):
        def body(model, sample, _):
            backward(model, sample)
            model[6].grad.data.neg_()
            return 1

        self.assertEqual(self.check(body, steps=10), [(0, 3, 1)] * 2)

    def test_an_overflow_of_one_member_skips_the_step_on_all(self):
        def train(**options):
            model, scaler = parameters(SHAPES), torch.amp.GradScaler("cpu", init_scale=8)
            with Elastic(model, sgd(model), scaler=scaler, mode="sync", checkpoint=False, **options) as run:
                wait_for_overlap(run)
                for sample in run.batches(torch.arange(8), batch=2, micro_batch=1, shuffle=False):
                    factors = [torch.inf if sample == 5 else 1] + [1] * (len(model) - 1)
                    scaler.scale(sum((each * factor).sum() for each, factor in zip(model, factors, strict=True))
                                 ).backward()
                    run.step(count=1)
                return weights(model), scaler.get_scale(), run._status().retractions

        results = self.pair(train, impair=SLOW_FOR_FLOATS)
        for actual, _, _ in results:
            assert_close(actual, [each - 3 * 0.1 for each in weights(parameters(SHAPES))])
        self.assertEqual(sorted(result[1:] for result in results), [(4, 0), (4, 1)])

    def test_groups_of_the_optimizer_and_a_table_that_is_registered_last_hold_nothing_back(self):
        def train(join):
            torch.manual_seed(0)
            layers, table = nn.Sequential(*(nn.Linear(160, 160) for _ in range(4))), nn.Embedding(8, 160)
            model, firsts = nn.ModuleList([layers, table]), []
            groups = [{"params": [each for each in model.parameters() if each.dim() == dim]} for dim in (2, 1)]
            with (mock.patch.object(Member, "hand_in", autospec=True, side_effect=Member.hand_in) as hand_in,
                  Elastic(model, torch.optim.SGD(groups), mode="sync", checkpoint=False, join=join,
                          impair=SLOW_FOR_FLOATS) as run):
                wait_for_overlap(run)
                for tokens in run.batches(torch.arange(2), batch=2, micro_batch=1):
                    hidden = layers[0](table(tokens))
                    hidden.register_hook(lambda _: firsts.append(hand_in.call_args.args[1]))
                    run.announce_backward()
                    layers[1:](hidden).sum().backward()
                    run.step()
            return firsts[0]

        self.assertLess(max(self.pair(train)), 2 * 160 * 160)


class Compressed(OverlapCase):
    @staticmethod
    def train(**options):
        """Batch norm sees only the inputs, so its statistics do not depend on the weights. Odd rows are never used."""
        torch.manual_seed(0)
        model = nn.ModuleDict({"table": nn.Embedding(64, 100, sparse="clip" not in options),
                               "norm": nn.BatchNorm1d(100),
                               "layers": nn.Sequential(nn.Linear(100, 1000), nn.Tanh(), nn.Linear(1000, 1))})
        nn.init.zeros_(model.table.weight)  # so that float32 resolves its small moves
        start = {name: each.clone() for name, each in model.state_dict().items()}
        data = torch.utils.data.TensorDataset(2 * torch.arange(32), torch.randn(32, 100))
        with Elastic(model, torch.optim.SGD(model.parameters(), 1e-3), checkpoint=False, **options) as run:
            if "join" in options:
                wait_for_overlap(run)
            for tokens, inputs in run.batches(data, batch=8, micro_batch=4, shuffle=False):
                model.layers(model.table(tokens) + model.norm(inputs)).square().mean().backward()
                mode = run.mode, run.gradient_bits
                run.step(count=3 * len(tokens))
        return {name: each - start[name] for name, each in model.state_dict().items()}, mode

    def test_members_end_alike_and_near_the_exact_run(self):
        for bits, tolerance, options in ((8, 0.03, {"clip": 0.1}), (4, 0.35, {})):
            exact, _ = Child(self, self.train, mode="sync", **options).result()
            (moves, mode), (others, _) = self.pair(self.train, codec=f"rot{bits}", impair=SLOW_FOR_FLOATS, **options)
            self.assertEqual(mode, ("sync", bits))
            assert_equal(moves, others)
            for name in ("norm.running_mean", "norm.running_var", "norm.num_batches_tracked"):
                assert_equal(moves[name], exact[name])
            self.assertFalse(moves["table.weight"][1::2].any())
            for name in ("table.weight", "layers.0.weight", "layers.2.weight"):
                error = float((moves[name] - exact[name]).norm() / exact[name].norm())
                self.assertTrue(0 < error < tolerance, (bits, name, error))


class Alone(GroupCase):
    def test_usual_counts_are_predicted(self):
        rules = [lambda _: None, lambda _: 5, len, lambda lengths: 127 * len(lengths), sum,
                 lambda lengths: sum(lengths) - len(lengths), lambda lengths: sum(each // 2 for each in lengths),
                 lambda lengths: sum(each // 2 - 1 for each in lengths)]
        for rule in rules:
            draw, predictor = random.Random(0), CountPredictor()
            for step in range(6):
                lengths = [draw.randint(4, 60) for _ in range(draw.randint(1, 9))]
                labels = torch.tensor([[1] * (each // 2) + [-100] * (30 - each // 2) for each in lengths])
                predicted = predictor.predict(Contents({"labels": labels}, len(lengths), sum(lengths)))
                if step >= 3:
                    self.assertEqual(predicted, rule(lengths))
                predictor.learn(rule(lengths))

    @forked
    def test_an_announcement_needs_a_micro_batch_and_a_valid_count(self):
        model = parameters([(3,)])
        with Elastic(model, sgd(model), checkpoint=False) as run:
            self.assertRaisesRegex(InputError, "belongs in the loop", run.announce_backward)
            for _ in run.batches(torch.arange(1), batch=1):
                self.assertRaisesRegex(InputError, "count is -1", run.announce_backward, -1)
                run.announce_backward(torch.tensor(2))
                run.step()
            self.assertEqual(run.gradient_bits, 32)


if __name__ == "__main__":
    unittest.main()
