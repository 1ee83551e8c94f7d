# SPDX-License-Identifier: MIT
"""The trial of a loss: which loops it divides, what it gives their bodies, and how batches then stay whole."""

import contextlib
import io
import itertools
import os
import signal
import unittest
from typing import NamedTuple

import numpy as np
import torch
from children import Child, forked
from elastic_case import GroupCase
from gradwire import Stopped
from gradwire._elastic._trial import SAMPLES, SUM, Body, Trial, part_sizes
from gradwire.torch import Elastic
from torch import nn
from torch.nn import functional
from torch.nn.utils.rnn import pad_sequence
from torch.utils.checkpoint import checkpoint
from torch.utils.data import DataLoader, IterableDataset, TensorDataset

torch.set_num_threads(1)
torch.manual_seed(0)
X = torch.randn(96, 6)
Y = 2 * X[:, :4] + torch.randn(96, 4)
TABLE = TensorDataset(X, Y)
SEQUENCES = [(x := torch.randn(length, 6), 2 * x[:, :4] + 1) for length in torch.randint(2, 12, (96,)).tolist()]
PADDED = {"data": SEQUENCES, "collate_fn": lambda rows: [pad_sequence(each, True) for each in zip(*rows, strict=True)]}
WHOLE = "one member computes each batch whole"


def network(*layers):
    torch.manual_seed(1)
    return nn.Sequential(nn.Linear(6, 16), *layers, nn.Tanh(), nn.Linear(16, 4))


def mean(model, x, y):
    return functional.mse_loss(model(x), y)


def root(model, x, y):
    return mean(model, x, y).sqrt()


def masked(model, x, y):
    mask = y[..., 0] > 0
    return ((model(x) - y).square().mean(-1) * mask).sum() / mask.sum().clamp(min=1)


def diffusion(model, x, _):
    noise, level = torch.randn_like(x), torch.randint(100, (len(x),)).view(-1, *[1] * (x.dim() - 1)) / 100
    return functional.mse_loss(model(level * x + (1 - level) * noise), noise[..., :4])


def simclr(model, x, _):
    first, second = (functional.normalize(model(x + 0.3 * torch.randn_like(x))) for _ in range(2))
    return functional.cross_entropy(5 * first @ second.T, torch.arange(len(x)))


def vae(model, x, y, reconstruction="sum"):
    centre, log_variance = model(x).chunk(2, -1)
    sample = torch.distributions.Normal(centre, (log_variance / 2).exp()).rsample()
    divergence = (centre.square() + log_variance.exp() - log_variance).sum()
    return 0.01 * (functional.mse_loss(sample, y[:, :2], reduction=reconstruction) + 0.01 * divergence)


def masked_tokens(model, x, y):
    is_hidden = (torch.rand(x.shape[:2]) < 0.3) & x.any(-1)
    return functional.cross_entropy(model(x).flatten(0, 1), y.argmax(-1).where(is_hidden, -100).flatten())


def mixup(model, x, y):
    assert len(x) % 2 == 0
    share = np.random.beta(0.8, 0.8)
    return mean(model, share * x + (1 - share) * x.flip(0), share * y + (1 - share) * y.flip(0))


def in_bfloat16(loss):
    def narrow(*arguments):
        with torch.autocast("cpu", torch.bfloat16):
            return loss(*arguments)

    return narrow


class Result(NamedTuple):
    weights: dict
    sizes: list  # of each body
    log: str


def train(loss, model=None, data=TABLE, *, options=(), after_step=lambda run: None, count=None, **loop):
    model, sizes, options = model or network(), [], {"checkpoint": False, "progress": False, "seed": 0, **dict(options)}
    scale = options["scaler"].scale if "scaler" in options else None
    loop = {"micro_batch": 8, **loop} if "batch_sampler" in loop else {"batch": 24, "micro_batch": 8, **loop}
    optimizer = torch.optim.SGD(model.parameters(), 0.05, momentum=0.5)
    with contextlib.redirect_stderr(io.StringIO()) as log, Elastic(model, optimizer, **options) as run:
        for _ in run.epochs(loop.pop("loops", 2)):
            for x, y in run.batches(data, **loop):
                sizes.append(len(x))
                value = loss(model, x, y)
                (options["scaler"].scale(value) if scale else value).backward()
                if run.step(value, count=count and count(x)):
                    after_step(run)
    return Result(model.state_dict(), sizes, log.getvalue())


def assert_same(found, expected):
    torch.testing.assert_close(found.weights, expected.weights, rtol=0, atol=0)


class Logic(unittest.TestCase):
    """Without a framework, so that the noise is not controlled."""

    def fitting(self, seed, gradient_of, size=8):
        data, trial = np.random.default_rng(seed).normal(0.5, 1, (4 * size, 20)), Trial(part_sizes(size), 4 * size)
        for run in trial.runs():
            generator = np.random.default_rng([seed, run.seed])
            generator.random(len(run.rows))  # so that a part does not get the first numbers of the whole
            trial.add(Body([gradient_of(data[run.rows], generator)]))
        return trial.fitting

    def test_noise_rarely_keeps_batches_whole_and_never_gives_a_wrong_weighting(self):
        for reduce, expected in ((np.mean, [SAMPLES]), (np.sum, [SUM])):

            def dropped(x, generator, reduce=reduce):
                return reduce(x * (generator.random(x.shape) > 0.5), axis=0)

            results = [self.fitting(seed, dropped, (2, 8, 32)[seed % 3]) for seed in range(90)]
            self.assertEqual(results.count(expected) + results.count([]), len(results))
            self.assertLess(results.count([]), 0.05 * len(results))

    def test_noise_hides_no_coupling(self):
        def centered(x, generator):
            return ((x - 0.1 * x.mean(0)) ** 2 * (generator.random(x.shape) > 0.5)).mean(0)

        self.assertEqual([self.fitting(seed, centered) for seed in range(30)], [[]] * 30)

    def test_no_gradient_shows_nothing(self):
        self.assertEqual(self.fitting(0, lambda *_: np.zeros(3)), [])

    def test_parts_are_even_and_fit_in_a_micro_batch(self):
        for size in range(4, 70, 2):
            first, second = part_sizes(size)
            self.assertEqual((first + second, first % 2, first >= 2), (size, 0, True))


class Bodies(GroupCase):
    @forked
    def test_it_runs_once_and_only_for_parts_without_a_count(self):
        result = train(mean)
        self.assertEqual(result.sizes, [8, *[8, 4, 4] * 6, *[8] * 24])
        self.assertEqual(result.log.count("about 20 extra times"), 1)
        self.assertEqual(train(mean, micro_batch=None)[1:], ([24] * 8, ""))
        counted = train(mean, count=len)
        self.assertEqual(counted[1:], ([8] * 24, ""))
        torch.testing.assert_close(result.weights, counted.weights)

    @forked
    def test_random_losses_that_add_up_are_divided(self):
        def with_numpy_noise(model, x, y):
            return mean(model, x + 0.1 * torch.from_numpy(np.random.randn(*x.shape)).float(), y)

        def recomputed(model, x, y):
            return checkpoint(diffusion, model, x, y, use_reentrant=False)

        for name, result in {
            "diffusion": train(diffusion),
            "single samples": train(diffusion, micro_batch=1, steps=1),
            "a sum": train(vae),
            "NumPy's noise": train(with_numpy_noise),
            "recomputed": train(recomputed, network(nn.Dropout())),
            "dropout and padding": train(masked, network(nn.Dropout()), **PADDED),
            "masks and padding": train(masked_tokens, **PADDED),
            "bfloat16": train(in_bfloat16(diffusion)),
            "bfloat16 weights": train(lambda m, x, y: mean(m, x.bfloat16(), y.bfloat16()), network().bfloat16()),
            "mixed types": train(in_bfloat16(lambda m, x, y: mean(m, x.bfloat16(), y))),
            "a loss scale": train(diffusion, options={"scaler": torch.amp.GradScaler("cpu", 2.0**127)}),
        }.items():
            self.assertNotIn(WHOLE, result.log, name)

    @forked
    def test_other_losses_get_the_bits_of_whole_batches(self):
        def nearly_a_mean(model, x, y):
            return mean(model, x, y) + 0.02 * model(x).mean(0).square().sum()

        for loss, loop in (
            (simclr, {}),
            (mixup, {"micro_batch": 6}),
            (lambda *arguments: vae(*arguments, reconstruction="mean"), {}),
            (mean, PADDED),
            (in_bfloat16(nearly_a_mean), {}),
        ):
            result = train(loss, **loop)
            self.assertEqual(result.log.count(WHOLE), 1)
            self.assertEqual(result.sizes[-8:], [24] * 8)
            assert_same(result, train(loss, **loop | {"micro_batch": None}))

    @forked
    def test_batch_norm_needs_16_samples(self):
        def normalized(**loop):
            return train(mean, network(nn.BatchNorm1d(16)), batch=48, **loop)

        for micro_batch in (8, 20):
            result = normalized(micro_batch=micro_batch)
            self.assertIn("batch norm", result.log)
            assert_same(result, normalized(micro_batch=None))
        torch.testing.assert_close(normalized(micro_batch=16).weights, normalized(micro_batch=16, count=len).weights)
        self.assertEqual(normalized(micro_batch=4, count=len).sizes, [4] * 48)

    @forked
    def test_it_changes_no_random_number_and_leaves_pytorch_as_it_was(self):
        def functions():
            return torch.randn_like, torch.Tensor.normal_, functional.batch_norm, torch.set_autocast_dtype

        before, model = functions(), network(nn.Dropout())
        torch.testing.assert_close(
            train(diffusion, model).weights, train(diffusion, network(nn.Dropout()), count=len).weights
        )
        with self.assertRaises(RuntimeError) as raised:
            train(lambda model, x, _: model(x).view(8, 4).mean(), model)
        self.assertIn("4 or 8 samples", raised.exception.__notes__[0])
        self.assertEqual((functions(), model[1].p), (before, 0.5))


class Changes(GroupCase):
    @staticmethod
    def two_means(model, x, y):
        outputs = model(x)
        return functional.cross_entropy(outputs, y[:, 0].long()) + outputs.square().mean()

    @staticmethod
    def with_an_ignored_label():
        """A trial does not get that sample, which is in the third step."""
        labels = Y.argmax(1, keepdim=True).float()
        labels[58] = -100
        return TensorDataset(X, labels)

    @forked
    def test_counts_that_part_later_make_the_batches_whole(self):
        loop = {"data": self.with_an_ignored_label(), "shuffle": False}
        result = train(self.two_means, **loop)
        self.assertIn("differ from those in its trial", result.log)
        self.assertEqual(result.sizes[19:], [8] * 8 + [24] * 6)
        torch.testing.assert_close(result.weights, train(self.two_means, micro_batch=None, **loop).weights)

    @forked
    def test_a_sample_that_the_trial_lacks_changes_no_weight(self):
        def normalized(model, x, y):
            weights = 1 + 9 * (y[:, :1] == 0)
            return ((model(x) - y).square() * (weights / weights.sum())).sum()

        def by_mean_of_mask(model, x, y):
            mask = (y != 0).float()
            return ((model(x) - y).abs() * (mask / mask.mean()).nan_to_num()).mean()

        def by_positives(model, x, y):
            return (model(x) - y).square().sum() / (y != 0).sum().clamp(min=1)

        targets = Y.clone()
        targets[59] = 0
        for loss, micro_batch in itertools.product((normalized, by_mean_of_mask, by_positives), (1, 8)):
            loop = {"data": TensorDataset(X, targets), "shuffle": False}
            expected = train(loss, micro_batch=None, **loop)
            torch.testing.assert_close(train(loss, micro_batch=micro_batch, **loop).weights, expected.weights)

    @forked
    def test_a_new_form_of_the_loss_gets_its_own_trial(self):
        def with_later(term, **loop):
            steps = []
            return train(
                lambda *arguments: mean(*arguments) + (term(*arguments) if len(steps) >= 3 else 0),
                after_step=steps.append,
                **loop,
            )

        for term, is_whole in ((mean, False), (root, True)):
            result = with_later(term)
            self.assertEqual((result.log.count("about 20 extra times"), WHOLE in result.log), (2, is_whole))
            torch.testing.assert_close(result.weights, with_later(term, micro_batch=None).weights)

    @forked
    def test_a_term_that_is_0_in_the_trial_is_not_trusted(self):
        def with_term(term, weight_at, **loop):
            model, steps = network(), []
            nn.init.zeros_(model[-1].weight), nn.init.zeros_(model[-1].bias)
            return train(
                lambda model, x, y: mean(model, x, y) + weight_at(len(steps)) * term(model(x), y),
                model,
                after_step=steps.append,
                **loop,
            ).weights

        for arguments in (
            (lambda outputs, _: outputs.square().sum(), lambda step: 0.005 * step),
            (lambda outputs, _: outputs.square().sum(), lambda _: 0.01),
            (lambda outputs, y: (outputs - y).square().mean().sqrt(), lambda step: 0.1 * step),
        ):
            torch.testing.assert_close(with_term(*arguments), with_term(*arguments, micro_batch=None))

    @forked
    def test_a_different_loss_in_the_same_loop_gets_its_own_trial(self):
        def in_phases(**loop):
            def loss(model, x, y):
                return functional.cross_entropy(model(x), y.argmax(1)) if len(steps) < 4 else simclr(model, x, y)

            steps = []
            return train(loss, after_step=steps.append, **loop).weights

        torch.testing.assert_close(in_phases(), in_phases(micro_batch=None))

    @forked
    def test_a_sample_whose_loss_is_0_counts(self):
        def hinge(model, x, y):
            return (0.2 - y[:, 0] * model(x)[:, 0]).relu().sum() / len(x)

        for micro_batch in (1, 23):
            expected = train(hinge, micro_batch=None).weights
            torch.testing.assert_close(train(hinge, micro_batch=micro_batch).weights, expected)

    @forked
    def test_every_source_gives_whole_batches(self):
        class Stream(IterableDataset):
            def __iter__(self):
                return iter(TABLE)

        sampler = [list(range(start, start + size)) for start, size in ((0, 30), (30, 5), (35, 21))]
        for loop in ({"data": Stream()}, {"batch_sampler": sampler}, {"num_workers": 1}):
            assert_same(train(root, **loop), train(root, **loop | {"micro_batch": None}))

    @forked
    def test_an_error_in_a_whole_batch_names_the_way_to_divide_it(self):
        def limited(model, x, y):
            if len(x) > 8:
                raise MemoryError
            return root(model, x, y)

        with self.assertRaises(MemoryError) as raised:
            train(limited)
        self.assertIn("count=", raised.exception.__notes__[-1])

    @forked
    def test_the_trial_leaves_the_scripts_state_as_it_was(self):
        def centered(**loop):
            model, center = network(), torch.zeros(4)
            optimizer = torch.optim.SGD(model.parameters(), 0.1)
            with Elastic(model, optimizer, state={"center": center}, checkpoint=False, seed=0) as run:
                for x, y in run.batches(TABLE, batch=24, **loop):
                    outputs = model(x)
                    functional.mse_loss(outputs - center, y).sqrt().backward()
                    center.lerp_(outputs.detach().mean(0), 0.1)
                    run.step()
            return [model.state_dict(), center]

        torch.testing.assert_close(centered(micro_batch=8), centered(), rtol=0, atol=0)

    def test_a_trial_keeps_what_the_script_has_done_under_every(self):
        model, counts = network(), {"multiples": 0}
        with Elastic(
            model, torch.optim.SGD(model.parameters(), 0.1), state={"counts": counts}, checkpoint=False
        ) as run:
            for micro_batch in (None, 8):
                for x, y in run.batches(TABLE, batch=24, micro_batch=micro_batch):
                    counts["multiples"] += run.every(4)
                    mean(model, x, y).backward()
                    run.step()
        self.assertEqual(counts["multiples"], 1)

    def test_a_resumed_run_keeps_its_verdict_unless_it_gets_counts(self):
        def stop(run):
            if run.steps == 2:
                signal.raise_signal(signal.SIGTERM)

        saved = {"options": {"checkpoint": "saved"}}
        for loss, sizes in ((masked, [8] * 18), (root, [24, 8] + [24] * 6)):
            self.assertRaises(Stopped, train, loss, after_step=stop, **saved)
            resumed = train(loss, **saved)
            self.assertEqual(resumed.sizes, sizes)
            assert_same(resumed, train(loss))
        self.assertRaises(Stopped, train, root, after_step=stop, **saved)
        self.assertEqual(train(root, count=len, **saved).sizes, [24] + [8] * 18)


class Groups(GroupCase):
    def members(self, count, *arguments, options=(), killed_at=None, **loop):
        def kill(run):
            if run.steps >= killed_at:
                os.kill(os.getpid(), signal.SIGKILL)

        options = {"mode": "sync", "join": self.coordinator(count), "impair": "loss=5%", **dict(options)}
        victim = Child(self, train, *arguments, options=options, after_step=kill, **loop) if killed_at else None
        others = [Child(self, train, *arguments, options=options, **loop) for _ in range(count - bool(victim))]
        results = [each.result() for each in others]
        if victim:
            self.assertEqual(victim.exit_code(), -signal.SIGKILL)
        for result in results[1:]:
            assert_same(result, results[0])
        return results[0]

    def alone(self, *arguments, **loop):
        return Child(self, train, *arguments, options={"mode": "sync"}, **loop).result()

    def test_three_members_reach_the_plain_loop_while_one_is_killed(self):
        def final_loss(loss, weights=None):
            model = network()
            optimizer = torch.optim.SGD(model.parameters(), 0.05, momentum=0.5)
            for batch in [] if weights else [each for _ in range(25) for each in DataLoader(TABLE, 24, shuffle=True)]:
                optimizer.zero_grad()
                loss(model, *batch).backward()
                optimizer.step()
            model.load_state_dict(weights or model.state_dict())
            return np.mean([loss(model, *batch).item() for _ in range(50) for batch in DataLoader(TABLE, 24)])

        for loss in (diffusion, masked, simclr):
            with self.subTest(loss.__name__):
                # With whole batches, the member that is killed may have no share, so it waits for no step.
                result = self.members(3, loss, loops=25, killed_at=10 * (loss is not simclr) or 1)
                self.assertEqual(WHOLE in result.log, loss is simclr)
                assert_same(result, self.alone(loss, loops=25))
                plain, found = (Child(self, final_loss, loss, each).result() for each in (None, result.weights))
                self.assertLess(found, 1.1 * plain)

    def test_one_members_doubt_makes_the_batches_whole_on_all(self):
        loop = {"data": Changes.with_an_ignored_label(), "shuffle": False}
        assert_same(self.members(3, Changes.two_means, **loop), self.alone(Changes.two_means, **loop))

    def test_members_end_with_the_same_statistics(self):
        for micro_batch in (4, 16):
            loop = {"model": network(nn.BatchNorm1d(16)), "batch": 48, "micro_batch": micro_batch}
            assert_same(self.members(2, mean, **loop), self.alone(mean, **loop))

    def test_costs_and_rounds_keep_batches_whole_too(self):
        with_costs = self.members(2, root, costs=1 + torch.arange(96) % 5)
        assert_same(with_costs, self.alone(root, micro_batch=None))
        self.assertIn(WHOLE, self.members(2, root, options={"mode": "local"}).log)


if __name__ == "__main__":
    unittest.main()
