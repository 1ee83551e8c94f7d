# SPDX-License-Identifier: MIT
"""Split's loss is that of the whole batch, whatever it counts."""
import functools
import itertools
import json
import math
import unittest
from pathlib import Path
from unittest import mock

from test_split import MASKED, MODELS, ROWS, SGD, WINDOWS, Case, logged, plain_loop, pretrained, train

# isort: split
import torch
from children import Child, forked
from gradwire import InputError
from gradwire.torch import Split
from gradwire._elastic import _checkpointing
from gradwire.torch.split._batches import Cut
from safetensors.torch import load_file
from torch import nn
from torch.nn import functional
from torch.testing import assert_close
from torch.utils.data import TensorDataset

INPUTS, CLASSES = ROWS.tensors
NO_CLIP = 1e9  # clipping would hide a wrong scale


def small(*more):
    torch.manual_seed(4)
    return nn.Sequential(nn.Flatten(), nn.Linear(6, 5), *more, nn.Tanh(), nn.Linear(5, 4), nn.LogSoftmax(1))


def ignoring(index):
    """Most targets, so that whole micro-batches have none that counts."""
    return TensorDataset(INPUTS, CLASSES.where(torch.arange(15) % 5 < 2, index))


def guarded(outputs, targets):
    return functional.cross_entropy(outputs, targets) if (targets >= 0).any() else outputs.sum() * 0


def guarded_mask(outputs, targets):
    mask = targets > 1
    return functional.mse_loss(outputs[mask], targets[mask]) if mask.any() else outputs.sum() * 0


def zero_if_ignored(outputs, targets):
    """A mean over all samples."""
    return -(outputs.gather(1, targets.relu()[:, None])[:, 0] * (targets >= 0)).mean()


class TimeFirst(nn.Module):
    def forward(self, x):
        return x.T


class Weighting(Case):
    @forked
    def test_outputs_with_the_samples_last_are_evaluated_batch_by_batch(self):
        def loss(outputs, targets):
            return functional.nll_loss(outputs.T, targets)

        model = nn.Sequential(*small(), TimeFirst())
        expected = loss(model(INPUTS), CLASSES).item()
        with Split(model, loss=loss, checkpoint=False) as run:
            list(run.train(ROWS, batch=6, micro_batch=2, optimizer=functools.partial(torch.optim.SGD, lr=0)))
            self.assertAlmostEqual(run.evaluate(ROWS), expected, places=5)

    def test_every_known_loss_matches_the_whole_batch(self):
        weight, values = torch.tensor([0.0, 0.5, 3.0, 1.0]), TensorDataset(INPUTS, INPUTS.flatten(1)[:, :4])
        cases = {"default": (functional.cross_entropy, ignoring(-100)),
                 "index": (nn.NLLLoss(ignore_index=7), ignoring(7)),
                 "classes": (nn.CrossEntropyLoss(weight, label_smoothing=0.1), ROWS),
                 "sum": (nn.CrossEntropyLoss(reduction="sum"), ignoring(-100)),
                 "partial": (functools.partial(functional.nll_loss, weight=weight + 1, ignore_index=-1), ignoring(-1)),
                 "guarded": (guarded, ignoring(-100)),
                 "probabilities": (nn.CrossEntropyLoss(weight), TensorDataset(INPUTS, values.tensors[1].softmax(1))),
                 "selected": (lambda x, y: functional.mse_loss(x[y > 0.5], y[y > 0.5]), values),
                 "mask": (guarded_mask, values),
                 "l1": (lambda x, y: functional.l1_loss(x, y, weight=y.relu()), values),
                 "mse": (lambda x, y: functional.mse_loss(x, y, weight=y.relu()), values),
                 "custom": (lambda x, y: (x - y).abs().mean(), values),
                 "root": (lambda x, y: functional.mse_loss(x, y).sqrt(), values)}
        options = {name: {"data": data, "loss": loss, "clip": 0.2 if name == "index" else NO_CLIP}
                   for name, (loss, data) in cases.items()}
        ranks = self.in_one_group(2, lambda _: {name: train(small(), out=name, **options[name]) for name in cases})
        expected = Child(self, lambda: {name: plain_loop(small(), **options[name]) for name in cases}).result()
        results = [rank.result() for rank in ranks]
        for name in cases:
            with self.subTest(name):
                self.assert_like([result[name] for result in results], expected[name],
                                 load_file(f"rank0/{name}/model.safetensors"))
        self.assertNotIn("warning", ranks[0].log())

    @forked
    def test_a_mean_over_samples_counts_those_whose_loss_is_0(self):
        for loss in (zero_if_ignored, lambda x, y: functional.nll_loss(x, y, reduction="none").mean()):
            options = {"data": ignoring(-100), "loss": loss, "clip": NO_CLIP}
            self.assert_like([train(small(), **options)], plain_loop(small(), **options),
                             load_file("out/model.safetensors"))

    @forked
    def test_a_changed_loss_matches_the_whole_batch(self):
        def in_place(outputs, targets):
            loss = functional.cross_entropy(outputs, targets, ignore_index=0, reduction="mean")
            loss += outputs.square().mean()
            return loss

        values = TensorDataset(INPUTS, INPUTS.flatten(1)[:, :4])
        for loss in (lambda x, y: 2 * guarded_mask(x, y),
                     lambda x, y: functional.mse_loss(x, y) if y[0, 0] > 0 else (x - y).square().mean()):
            options = {"data": values, "loss": loss, "clip": NO_CLIP}
            self.assert_like([train(small(), **options)], plain_loop(small(), **options),
                             load_file("out/model.safetensors"))
        options = {"data": TensorDataset(INPUTS, (torch.arange(15) != 3).long()), "loss": in_place}
        self.assert_like([train(small(), **options)], plain_loop(small(), **options),
                         load_file("out/model.safetensors"))

    @forked
    def test_a_language_model_with_fully_masked_samples(self):
        data = TensorDataset(MASKED.tensors[0], MASKED.tensors[1].where(torch.arange(15)[:, None] % 3 == 0, -100))
        result = train(MODELS / "llama", data, clip=NO_CLIP)
        expected = plain_loop(pretrained(MODELS / "llama"), data, clip=NO_CLIP)
        self.assertTrue(math.isnan(expected["losses"][1]))  # no target of that step counts
        expected["losses"][1] = 0.0
        self.assert_like([result], expected, pretrained("out").state_dict())

    @forked
    def test_a_step_or_validation_set_without_targets_is_harmless(self):
        rows = TensorDataset(INPUTS, torch.full((15,), -100))
        for model, data, loss in ((MODELS / "llama", TensorDataset(WINDOWS[:, 1:], torch.full((15, 8), -100)), None),
                                  (small(), rows, None),
                                  (small(), rows, lambda x, y: 2 * functional.nll_loss(x, y))):
            with logged() as log, Split(model, loss=loss, checkpoint=False) as run:
                steps = run.train(data, batch=10, micro_batch=2, optimizer=SGD, clip=1.0)
                before = {name: tensor.clone() for name, tensor in run.state_dict().items()}
                self.assertEqual(list(steps), [0, 0])
                self.assertTrue(math.isnan(run.evaluate(data)))
                assert_close(run.state_dict(), before, rtol=0, atol=0)
            self.assertEqual(log.getvalue().count("no target counts"), 2)

    def test_unshifted_labels_are_refused(self):
        def is_refused(data):
            try:
                train(MODELS / "qwen2", data)
            except InputError as error:
                return "labels[:, 1:]" in str(error)
            return False

        tokens, constant = WINDOWS[:, 1:], torch.ones(15, 9, dtype=torch.long)
        data = [TensorDataset(tokens, tokens), TensorDataset(tokens, tokens.where(torch.arange(8) > 5, -100)), MASKED,
                torch.cat([constant[:14], WINDOWS[:1]])]
        for rank in self.in_one_group(2, lambda _: list(map(is_refused, data))):
            self.assertEqual(rank.result(), [True, True, False, False])


class EarlierFormats(Case):
    @forked
    def test_a_summed_loss_resumes_only_by_choice(self):
        def step():
            with (
                self.assertRaises(InterruptedError),
                Split(small(), loss=nn.NLLLoss(reduction="sum"), checkpoint="saved") as run,
            ):
                next(run.train(ROWS, batch=4, micro_batch=2, optimizer=SGD))
                run.checkpoint()
                raise InterruptedError
            return run.steps

        step()
        (manifest,) = Path("saved").glob("*/manifest.json")
        manifest.write_text(json.dumps(json.loads(manifest.read_text()) | {"format": 2}))
        self.assertRaisesRegex(InputError, "adds-sums", step)
        self.assertTrue(manifest.exists())
        Path("saved/adds-sums").touch()
        self.assertEqual(step(), 2)


class BatchNorm(Case):
    def test_parts_cover_the_samples_and_none_has_one(self):
        for count, size in itertools.product(range(2, 14), range(2, 6)):
            parts = Cut(size, avoids_one=True).parts(range(5, 5 + count))
            self.assertEqual([number for part in parts for number in part], list(range(5, 5 + count)))
            self.assertTrue(all(2 <= len(part) <= max(size, 3) for part in parts), parts)

    @forked
    def test_only_a_model_with_batch_norm_gets_other_micro_batches(self):
        def sizes(model, count, batch, micro_batch):
            seen = []
            with Split(model, checkpoint=False) as run:
                steps = run.train(TensorDataset(*ROWS[:count]), batch=batch, micro_batch=micro_batch, optimizer=SGD)
                model[1].register_forward_pre_hook(lambda _, inputs: seen.append(len(inputs[0])))
                list(steps)
            return seen

        self.assertEqual(sizes(small(), 9, 9, 4), [4, 4, 1])
        self.assertEqual(sizes(small(nn.BatchNorm1d(5).eval()), 9, 9, 4), [4, 4, 1])
        self.assertEqual(sizes(small(nn.BatchNorm1d(5)), 9, 9, 4), [9])
        self.assertEqual(sizes(small(nn.BatchNorm1d(5)), 9, 6, 2), [2, 2, 2, 3])
        self.assertEqual(sizes(small(nn.BatchNorm1d(5)), 9, 5, 2), [5, 4])
        self.assertEqual(sizes(small(nn.BatchNorm1d(5)), 9, 4, 4), [4, 3, 2])
        spatial = nn.Unflatten(1, (1, 5)), nn.BatchNorm1d(1), nn.Flatten()  # works on one sample, as in a plain loop
        self.assertEqual(sizes(small(*spatial), 9, 4, 4), [4, 4, 1])
        self.assertEqual(sizes(small(*spatial), 4, 4, None), [4])
        self.assertEqual(sizes(small(), 2, 2, None), [1, 1])
        self.assertRaisesRegex(InputError, "at least 2", sizes, small(nn.BatchNorm1d(5)), 9, 1, 1)

    @forked
    def test_whole_batches_continue_a_run_with_micro_batches(self):
        def steps(micro_batch, checkpoint):
            model = small(nn.Unflatten(1, (1, 5)), nn.BatchNorm1d(1), nn.Flatten())
            with (
                mock.patch.object(_checkpointing, "_blocks", itertools.count()),  # as in a new process
                self.assertRaises(InterruptedError),
                Split(model, checkpoint=checkpoint) as run,
            ):
                next(run.train(ROWS, batch=4, micro_batch=micro_batch, optimizer=SGD))
                run.checkpoint()
                raise InterruptedError
            return run.steps

        self.assertEqual([steps(1, True), steps(None, True), steps(None, True)], [1, 2, 3])
        self.assertEqual([steps(2, "saved"), steps(4, "saved")], [1, 2])


if __name__ == "__main__":
    unittest.main()
