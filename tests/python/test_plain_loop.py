# SPDX-License-Identifier: MIT
"""Each generated job gives the weights of a plain PyTorch loop over whole batches, or is refused, but not for its loss.

To test a further class, add a function that trains a `Job` and returns the weights by name, and pass it to `check`.
"""

import contextlib
import copy
import functools
import io
import tempfile
import unittest
from unittest import mock

import gradwire
import numpy as np
import torch
from children import Child, forked
from elastic_case import GroupCase
from gradwire import InputError
from gradwire.torch import Elastic, Split
from gradwire.torch.split import _whole_loss
from plain_loop_cases import (
    CLASSES,
    COUPLED_LOSSES,
    DOUBTFUL_LOSSES,
    FEATURES,
    HIDDEN,
    IGNORED,
    LOSSES,
    NORMALIZING_LOSSES,
    OBSCURE_LOSSES,
    SUBTLE_LOSSES,
    UNCOUNTED_LOSSES,
    Job,
    generate,
    with_rare_positives,
)
from safetensors.numpy import save_file
from torch import nn
from torch.nn import functional
from torch.utils.data import DataLoader, IterableDataset, TensorDataset

torch.set_num_threads(1)
EPOCHS, ROUND = 2, len(LOSSES + DOUBTFUL_LOSSES)
WHOLE = "one member computes each batch whole"
sgd = functools.partial(torch.optim.SGD, lr=0.05, momentum=0.5)  # Unlike Adam, it shows a wrong scale.


def filled(losses):
    vector = torch.zeros(len(losses))
    for index, loss in enumerate(losses):
        vector[index] += loss
    vector[0] *= 0.5
    return vector


def centered_in_place(values):
    values = values.clone()
    values[:, 0] = values[:, 0] - values[:, 0].mean()
    return values


def loss_of(job, outputs, targets, parameters=()):
    """Split takes one tensor of targets, so that has the labels and then the values."""
    tokens, values = targets[:, :2].long(), targets[:, 2:]
    labels, mask, squares = tokens[:, 0], values > 0.5, (outputs - values).square()
    weight = None if job.class_weights is None else torch.from_numpy(job.class_weights)
    reduced = {"reduction": job.reduction}
    cross_entropy = functools.partial(functional.cross_entropy, weight=weight, label_smoothing=job.smoothing)
    tasks, of_tokens = (squares.mean(), outputs.abs().mean()), squares.repeat(7, 1)
    penalty = sum(0.1 * each.square().sum() for each in parameters)
    learned = parameters[-1].exp() if parameters else 2
    rows, errors, is_positive = squares.mean(1), (outputs - values).abs(), values[:, 0] > 0
    positives, limit = is_positive.float().mean(), 0.2 * errors.max().detach()
    entropies, sample_weights = (
        functional.cross_entropy(outputs, values.argmax(1), reduction="none"),
        values[:, 1].exp(),
    )
    losses = {
        "cross entropy": lambda: cross_entropy(outputs, labels, **reduced),
        "tokens": lambda: cross_entropy(torch.stack([outputs, -outputs], 2), tokens, **reduced),
        "probabilities": lambda: functional.cross_entropy(outputs, values.softmax(1), weight, **reduced),
        "likelihood and penalty": lambda: (
            2 * functional.nll_loss(outputs.log_softmax(1), labels, weight)
            + sum(0.01 * each.square().sum() + 0.01 * each.norm() for each in parameters)
        ),
        "binary": lambda: functional.binary_cross_entropy_with_logits(outputs, mask.float(), weight, **reduced),
        "squared error": lambda: functional.mse_loss(outputs, values, **reduced),
        "absolute error": lambda: functional.l1_loss(outputs, values, **reduced),
        "weighted squares": lambda: functional.mse_loss(outputs, values, weight=values.abs(), **reduced),
        "selected squares": lambda: functional.mse_loss(outputs[mask], values[mask], **reduced),
        "masked quotient": lambda: (squares * mask).sum() / mask.sum().clamp(min=1),
        "guarded": lambda: cross_entropy(outputs, labels) if (labels != IGNORED).any() else outputs.sum() * 0,
        "squares by hand": lambda: getattr(squares, job.reduction)(),
        "mean of columns": lambda: squares.mean(0).sum(),
        "divided by samples": lambda: (cross_entropy(outputs, labels, reduction="sum") + squares.sum()) / len(labels),
        "divergence": lambda: functional.kl_div(outputs.log_softmax(1), values.softmax(1), reduction="batchmean"),
        "two means": lambda: (squares.mean() + functional.cross_entropy(outputs, values.argmax(1))) / 2,
        "each sample": lambda: torch.stack([row.sum() for row in squares]).mean(),
        "weighted tasks": lambda: (torch.tensor([0.3, 2]) * torch.stack(tasks)).sum(),
        "filled vector": lambda: filled(tasks).sum(),
        "rows of tokens": lambda: of_tokens.sum(1).mean(),
        "columns of tokens": lambda: of_tokens.mean(0).sum(),
        "learned columns": lambda: (learned * squares.mean(0)).sum(),
        "time first": lambda: squares.T.sum(0).mean() + squares.T.mean(0).mean(),
        "mean of means": lambda: squares.mean(0).mean(),
        "divided twice": lambda: squares.sum() / 20 / len(labels),
        "mean of each sample": lambda: torch.stack([row.mean() for row in squares]).mean(),
        "sum and penalty": lambda: squares.sum() + penalty,
        "divided penalty": lambda: (squares.sum() + penalty) / len(labels),
        "root": lambda: squares.mean().sqrt(),
        "dice": lambda: 1 - (outputs.sigmoid() * mask).sum() / (outputs.sigmoid().sum() + mask.sum()),
        "labels and samples": lambda: cross_entropy(outputs, labels) + squares.mean(),
        "sum and mean": lambda: squares.mean() + outputs.abs().sum(),
        "scaled sum": lambda: (0.5 if job.smoothing else 0.3) * squares.sum(),
        "fixed divisor": lambda: squares.sum() / job.batch,
        "reciprocal": lambda: 1 / len(labels) * squares.sum(),
        "mean times samples": lambda: 0.1 * squares.mean() * len(labels),
        "sum of rows": lambda: squares.T.mean(0).sum() / 10,
        "sum divided by 1": lambda: squares.mean(1).sum() / 1,  # as by Accelerate
        "penalty by samples": lambda: squares.mean() + penalty / len(labels),
        "offset divisor": lambda: (squares * mask).sum() / (1 + mask.sum()),
        "normalized weights": lambda: (squares * values.softmax(0)).sum(),
        "in-batch negatives": lambda: functional.cross_entropy(
            outputs @ (outputs + values).T, torch.arange(len(labels))
        ),
        "distances": lambda: functional.cross_entropy(-torch.cdist(outputs, values), torch.arange(len(labels))),
        "centered": lambda: functional.mse_loss(outputs - outputs.mean(0), values),
        "counted in Python": lambda: 0.5 * (of_tokens * mask.repeat(7, 1)).sum() / max(7 * int(mask.sum()), 1),
        "mean without gaps": lambda: squares.where(mask | (values == values[:, :1]), torch.nan).nanmean(),
        "weighted by a product": lambda: squares.mean(1) @ values[:, 0].exp() / values[:, 0].exp().sum(),
        "worst of each sample": lambda: torch.stack([row.topk(2).values.mean() for row in squares]).mean(),
        "divided by a mask's mean": lambda: (squares * mask / mask.float().mean().clamp(min=1e-9)).mean(),
        "normalized mask": lambda: (squares * (mask / mask.sum().clamp(min=1))).sum(),
        "norm of order 1": lambda: torch.norm(outputs - values, 1),
        "weights by their sum": lambda: (entropies * (sample_weights / sample_weights.sum())).sum(),
        "weights by their mean": lambda: (entropies * (sample_weights / sample_weights.mean())).mean(),
        "weights divided in place": lambda: (entropies * sample_weights.div_(sample_weights.sum() + 1e-8)).sum(),
        "standardized targets": lambda: functional.mse_loss(outputs, (values - values.mean(0)) / values.std(0)),
        "targets by their maximum": lambda: (outputs - values / values.abs().max()).square().mean(),
        "targets by a Python number": lambda: functional.l1_loss(outputs, values / (values.std().item() + 1e-8)),
        "column centered in place": lambda: functional.mse_loss(outputs, centered_in_place(values)),
        "outputs by their spread": lambda: functional.mse_loss(outputs / outputs.detach().std(), values),
        "logits less the batch's prior": lambda: functional.cross_entropy(
            outputs - values.softmax(1).mean(dim=0).log(), values.argmax(1)
        ),
        "ranks as labels": lambda: functional.cross_entropy(outputs, values[:, 0].argsort().argsort() % CLASSES),
        "share of positives": lambda: (rows * (0.01 + torch.where(is_positive, 1 - positives, positives))).mean(),
        "mean of classes": lambda: torch.stack([rows[is_positive == c].mean() for c in is_positive.unique()]).mean(),
        "divided by positives": lambda: rows.sum() / is_positive.sum().clamp(min=1),
        "positives in Python": lambda: rows.sum() / max(int(is_positive.sum()), 1),
        "trimmed": lambda: rows[rows <= rows.detach().quantile(0.7)].mean(),
        "reverse Huber": lambda: torch.where(errors < limit, errors, (squares + limit**2) / (2 * limit)).mean(),
        "Huber at the median": lambda: functional.huber_loss(outputs, values, delta=errors.median().item()),
        "mean and small sum": lambda: squares.mean() + 2e-4 * outputs.abs().sum(),
        "small penalty by samples": lambda: squares.mean() + 2e-3 * penalty / len(labels),
        "sum and indexed penalty": lambda: squares.sum() + sum(each[[0, 1]].abs().sum() for each in parameters),
        "sum and constant inputs": lambda: (
            squares.sum() + (functional.linear(torch.ones(3, FEATURES), *parameters[:2]).sum() if parameters else 0)
        ),
        "hard examples": lambda: squares.mean(1).topk((len(labels) + 1) // 2).values.mean(),
        "classes of the batch": lambda: functional.cross_entropy(outputs, values.argmax(1), 1 / values.exp().sum(0)),
        "positives of the batch": lambda: functional.binary_cross_entropy_with_logits(
            outputs, values.sigmoid(), pos_weight=1 / values.sigmoid().mean(0)
        ),
    }
    return losses[job.loss]()


@torch.no_grad()
def change_gradient(job, model):
    matrices = model[0].weight, model[2].weight
    if job.change == "clip by norm":
        nn.utils.clip_grad_norm_(model.parameters(), 0.1)
    elif job.change == "clip by value":
        nn.utils.clip_grad_value_(model.parameters(), 0.02)
    elif job.change == "clip one layer":
        nn.utils.clip_grad_norm_(matrices[0], 0.05)
    for matrix in matrices:
        gradient = matrix.grad
        if job.change == "mask":
            gradient[1] = 0
        elif job.change == "decay":
            gradient += 0.1 * matrix
        elif job.change == "adaptive clipping":
            norms = gradient.norm(dim=1, keepdim=True).clamp_min(1e-6)
            gradient *= (0.02 * matrix.norm(dim=1, keepdim=True) / norms).clamp_max(1)
        elif job.change == "largest only":
            gradient *= gradient.abs() > gradient.abs().median()


def data_of(job):
    targets = np.concatenate([job.labels.astype(np.float32), job.values], 1)
    samples = TensorDataset(torch.from_numpy(job.inputs), torch.from_numpy(targets))

    class Stream(IterableDataset):
        def __iter__(self):
            return iter(samples)

    class Sized(Stream):
        def __len__(self):
            return len(samples) + job.length_error

    return {"indexed": samples, "stream": Stream(), "sized stream": Sized()}[job.source]


def network(weights=None):
    model = nn.Sequential(nn.Linear(FEATURES, HIDDEN), nn.Tanh(), nn.Linear(HIDDEN, CLASSES))
    if weights:
        model.load_state_dict({name: torch.from_numpy(value) for name, value in weights.items()})
    return model


def plain_loop(job, *, has_penalty=True):
    """Returns None if the saved weights do not fit."""
    try:
        model = network(job.saved_weights())
    except RuntimeError:
        return None
    optimizer = sgd(model.parameters())
    for inputs, targets in [batch for _ in range(EPOCHS) for batch in DataLoader(data_of(job), job.batch)]:
        optimizer.zero_grad()
        loss_of(job, model(inputs), targets, list(model.parameters()) * has_penalty).backward()
        change_gradient(job, model)
        if job.clip:
            nn.utils.clip_grad_norm_(model.parameters(), job.clip)
        optimizer.step()
    return model.state_dict()


def loop_of(job):
    return {"batch": job.batch, "micro_batch": job.micro_batch, "epochs": EPOCHS, "shuffle": False}


def elastic(job, **options):
    model = network(job.weights)
    options = {"mode": (None, "sync")[job.seed % 2], "checkpoint": False, "progress": False, **options}
    with Elastic(model, sgd(model.parameters()), clip=job.clip, **options) as run:
        for inputs, targets in run.batches(data_of(job), **loop_of(job)):
            loss = loss_of(job, model(inputs), targets, list(model.parameters()))
            loss.backward()
            change_gradient(job, model)
            run.step(loss if job.seed % 3 else None)
    return model.state_dict()


def with_numpy(job):
    """PyTorch only stands in for a hand-written gradient. A mean over labels or weights gets its count."""
    model = network(job.weights)
    parameters = dict(model.named_parameters())
    weights = {name: parameter.detach().numpy() for name, parameter in parameters.items()}
    velocities = {name: np.zeros_like(array) for name, array in weights.items()}

    def update(gradient, _step):
        norm = np.sqrt(sum(np.square(array).sum() for array in gradient.values()))
        factor = min(1, job.clip / (norm + 1e-6)) if job.clip else 1
        for name, array in weights.items():
            velocities[name] = np.float32(0.5) * velocities[name] + np.float32(factor) * gradient[name]
            array -= 0.05 * velocities[name]

    data = tuple(tensor.numpy() for tensor in data_of(job).tensors)
    with gradwire.Elastic(lambda: weights, update, state=velocities, checkpoint=False, progress=False) as run:
        for inputs, targets in run.batches(data, **loop_of(job)):
            model.zero_grad()
            outputs = model(torch.from_numpy(inputs))
            loss_of(job, outputs, torch.from_numpy(targets), list(model.parameters())).backward()
            change_gradient(job, model)
            gradient = {name: parameter.grad.numpy() for name, parameter in parameters.items()}
            run.step(None, gradient, count=job.count_of(targets[:, :2].astype(int), targets[:, 2:]))
    return weights


def compiled(job):
    """The backend rewrites the graphs as the default one does, but needs no C++ compiler."""
    torch.compiler.reset()
    model = network(job.weights)
    loss = torch.compile(lambda x, y: loss_of(job, model(x), y), backend="aot_eager_decomp_partition")
    with Elastic(model, sgd(model.parameters()), clip=job.clip, checkpoint=False, progress=False) as run:
        for inputs, targets in run.batches(data_of(job), **loop_of(job)):
            loss(inputs, targets).backward()
            run.step()
    return model.state_dict()


def split(job):
    model, path = network(job.weights), None
    if job.saved:
        model, path = network(), f"{tempfile.mkdtemp(dir='.')}/weights.safetensors"
        save_file(job.saved_weights(), path)
    with Split(model, weights=path, loss=functools.partial(loss_of, job), checkpoint=False, progress=False) as run:
        list(run.train(data_of(job), optimizer=sgd, clip=job.clip, **loop_of(job)))
        return {name: tensor.detach() for name, tensor in run.state_dict().items()}


def indexed(job):
    return job._replace(source="indexed", length_error=0)


class Case(GroupCase):
    def check(self, train, jobs, oracle=plain_loop, may_refuse=Job.may_be_refused, must_divide=Job.adds_up):
        """Doubt may keep the batches whole in one of fifty jobs that add up."""
        divisible, whole = 0, []
        for job in jobs:
            with self.subTest(str(job)), contextlib.redirect_stderr(io.StringIO()) as log:
                expected = oracle(job)
                try:
                    weights = train(job)
                except InputError:
                    if expected and not may_refuse(job):
                        raise
                    continue
                self.assertIsNotNone(expected, "weights that do not fit were accepted")
                for name, value in expected.items():
                    np.testing.assert_allclose(weights[name], value, rtol=2e-4, atol=2e-5)
                if must_divide(job):
                    divisible += 1
                    whole += [str(job)] * (WHOLE in log.getvalue())
        self.assertLessEqual(len(whole), divisible // 50, whole)

    def check_elastic(self, seeds):
        self.check(elastic, [generate(seed)._replace(saved=None) for seed in seeds])

    def check_numpy(self, seeds):
        jobs = [indexed(generate(seed))._replace(saved=None) for seed in seeds]
        self.check(
            with_numpy,
            jobs,
            may_refuse=lambda _: False,
            must_divide=lambda job: job.adds_up() and job.loss not in UNCOUNTED_LOSSES,
        )

    def check_split(self, seeds):
        """Split has no loop in which a script could change gradients, and its loss gets no parameters."""
        jobs = [indexed(generate(seed))._replace(change=None) for seed in seeds]
        self.check(split, jobs, functools.partial(plain_loop, has_penalty=False), may_refuse=lambda _: False)

    def check_group(self, jobs, may_refuse=Job.may_be_refused):
        def in_group(job):
            address = self.coordinator(2)
            first, second = (Child(self, elastic, job, mode="sync", join=address) for _ in range(2))
            torch.testing.assert_close(first.result(), second.result(), rtol=0, atol=0)
            return first.result()

        self.check(in_group, jobs, lambda job: Child(self, plain_loop, job).result(), may_refuse)


class Quick(Case):
    @forked
    def test_elastic(self):
        self.check_elastic(range(ROUND))

    @forked
    def test_numpy(self):
        self.check_numpy(range(10))

    @forked
    def test_split(self):
        self.check_split(range(2))


class RareLosses(Case):
    @forked
    def test_obscure_divisors_and_couplings(self):
        """With 2 or 4 samples, a trial's parts are equal, whereas the last micro-batch of a step is smaller."""
        jobs = [
            indexed(generate(size))._replace(loss=loss, saved=None, change=None, batch=batch, micro_batch=size)
            for loss in OBSCURE_LOSSES + COUPLED_LOSSES
            for batch, size in ((6, 1), (6, 4), (12, 5))
        ]
        self.check(elastic, jobs, must_divide=lambda job: job.loss in ("weighted by a product", "worst of each sample"))
        self.check(split, jobs[1::3])

    @forked
    def test_losses_that_add_up_in_most_small_batches(self):
        jobs = [with_rare_positives(size, loss, size) for loss in SUBTLE_LOSSES for size in (2, 4, 8)]
        self.check(elastic, jobs + [job._replace(source="stream") for job in jobs[1:12:3]])

    @forked
    def test_values_that_are_normalized_by_batch(self):
        job = indexed(generate(1))._replace(saved=None, change=None, batch=12)
        job = job._replace(inputs=job.inputs[:12], labels=job.labels[:12], values=job.values[:12])
        self.check(
            elastic, [job._replace(loss=loss, micro_batch=size) for loss in NORMALIZING_LOSSES for size in (2, 6)]
        )

    @forked
    def test_an_embedding_that_counts_its_indices(self):
        def model():
            torch.manual_seed(0)
            return nn.Sequential(nn.Embedding(3, CLASSES, scale_grad_by_freq=True))

        data, plain, divided = TensorDataset(torch.arange(8) % 3, torch.arange(8) % CLASSES), model(), model()
        functional.cross_entropy(plain(data[:][0]), data[:][1]).backward()
        sgd(plain.parameters()).step()
        with Elastic(divided, sgd(divided.parameters()), checkpoint=False) as run:
            for inputs, targets in run.batches(data, batch=8, micro_batch=4):
                functional.cross_entropy(divided(inputs), targets).backward()
                run.step()
        torch.testing.assert_close(divided.state_dict(), plain.state_dict())
        with Split(model(), checkpoint=False, progress=False) as run:
            list(run.train(data, batch=8, micro_batch=4, optimizer=sgd))
            torch.testing.assert_close(dict(run.state_dict()), plain.state_dict())


class TimeFirst(nn.Module):
    def forward(self, inputs):
        return inputs[None]


class WholeLosses(Case):
    """Split computes the script's loss on the outputs of a whole step."""

    DATA = data_of(with_rare_positives(0, "", 1))

    def compare(self, loss, *layers, micro_batch=None, evaluates=True):
        """With a plain loop, in which only the model sees micro-batches."""
        model = network(generate(0).weights).extend(layers)
        plain = copy.deepcopy(model)
        optimizer, expected = sgd(plain.parameters()), []
        for inputs, targets in DataLoader(self.DATA, 20):
            optimizer.zero_grad()
            expected.append(loss(torch.cat(list(map(plain, inputs.split(micro_batch or 20)))), targets))
            expected[-1].backward()
            optimizer.step()
        expected += [loss(plain.eval()(self.DATA[:][0]), self.DATA[:][1])] * evaluates
        with Split(model, loss=loss, checkpoint=False, progress=False) as run:
            losses = list(run.train(self.DATA, batch=20, micro_batch=micro_batch, optimizer=sgd, shuffle=False))
            losses += [run.evaluate(self.DATA)] if evaluates else []
            torch.testing.assert_close(torch.tensor(losses), torch.stack(expected))
            torch.testing.assert_close(dict(run.state_dict()), plain.state_dict())

    @forked
    def test_no_loss_is_refused(self):
        jobs = [with_rare_positives(size or 0, loss, size) for loss in SUBTLE_LOSSES for size in (None, 8)]
        self.check(split, jobs, functools.partial(plain_loop, has_penalty=False), may_refuse=lambda _: False)

    @forked
    def test_a_repeated_step_changes_buffers_once(self):
        with mock.patch("gradwire.torch.split._run.NORMALIZED_SAMPLES_MIN", 5):
            self.compare(lambda x, y: functional.mse_loss(x, y[:, 2:]).sqrt(), nn.BatchNorm1d(CLASSES), micro_batch=5)

    @forked
    def test_batch_norm_gets_whole_batches_in_place_of_small_parts(self):
        model = network(generate(0).weights).insert(1, nn.BatchNorm1d(HIDDEN))
        results = []
        for micro_batch in (None, 4):
            with Split(copy.deepcopy(model), loss=lambda x, _: x.square().mean(), checkpoint=False) as run:
                list(run.train(self.DATA, batch=20, micro_batch=micro_batch, optimizer=sgd))
                results.append(dict(run.state_dict()))
        torch.testing.assert_close(*results, rtol=0, atol=0)

    @forked
    def test_a_loss_may_need_two_samples(self):
        def squeezed(outputs, targets):
            return functional.binary_cross_entropy_with_logits(outputs.squeeze(), targets[:, 2].relu())

        self.compare(squeezed, nn.Linear(CLASSES, 1))

    @forked
    def test_a_loss_may_work_in_place(self):
        self.compare(lambda x, y: functional.mse_loss(x.mul_(2), y[:, 2:]).sqrt())

    @forked
    def test_large_outputs_are_compared_in_part(self):
        with mock.patch.object(_whole_loss, "_BYTES_MAX", 12 * 40):  # 12 samples
            self.compare(lambda x, y: (x - y[:, 2:]).square().sum() / len(x))
            root = functools.partial(loss_of, generate(0)._replace(loss="root"))
            self.compare(root, micro_batch=4)
            # The trial has only one sample then.
            self.assertRaisesRegex(InputError, "several micro-batches together", self.compare, root)

    @forked
    def test_outputs_are_joined_only_along_their_samples(self):
        def root(outputs, targets):
            return (outputs[-1] - targets[:, 2:]).square().mean().sqrt()

        self.compare(root, TimeFirst(), evaluates=False)


class Many(Case):
    @forked
    def test_elastic(self):
        self.check_elastic(range(ROUND, 15 * ROUND))

    @forked
    def test_numpy(self):
        self.check_numpy(range(10, 15 * ROUND))

    @forked
    def test_split(self):
        self.check_split(range(2, 4 * ROUND))

    @forked
    def test_compiled_losses(self):
        job = indexed(generate(0))._replace(saved=None, change=None, reduction="mean", smoothing=0.0, micro_batch=4)
        weighted = job._replace(class_weights=np.float32([0.1, 1, 5, 2]))
        jobs = [weighted, weighted._replace(loss="tokens", smoothing=0.1), job._replace(class_weights=None)]
        self.check(compiled, jobs + [job._replace(loss=loss) for loss in ("masked quotient", "two means")])
        hidden = ("mean times samples", "sum of rows", "root", "dice", "offset divisor", "in-batch negatives")
        self.check(compiled, [job._replace(reduction="sum"), *(job._replace(loss=loss) for loss in hidden)])

    @forked
    def test_a_trial_compiles_nothing(self):
        job = indexed(generate(0))._replace(loss="squared error", saved=None, change=None, batch=12, micro_batch=4)
        job, graphs = job._replace(inputs=job.inputs[:12], labels=job.labels[:12], values=job.values[:12]), []

        def train(job):
            model = network(job.weights)
            model.compile(backend=lambda graph, _: graphs.append(graph) or graph, fullgraph=True)
            with mock.patch.dict(globals(), network=lambda _: model):
                return elastic(job)

        self.check(train, [job])
        self.assertEqual(len(graphs), 1)
        self.check(train, [job._replace(loss="weights by their sum")])

    @forked
    def test_an_axis_may_have_the_size_of_a_micro_batch(self):
        job = indexed(generate(0))._replace(saved=None, change=None, batch=11)
        jobs = [job._replace(loss=loss, micro_batch=size) for loss in LOSSES + DOUBTFUL_LOSSES for size in (1, CLASSES)]
        self.check(elastic, jobs)
        self.check(split, jobs, functools.partial(plain_loop, has_penalty=False))

    def test_a_group(self):
        jobs = [indexed(generate(seed))._replace(saved=None) for seed in range(2 * ROUND)]
        self.check_group([job for job in jobs if not job.may_be_refused()])


class TrialsInGroups(Case):
    JOB = indexed(generate(0))._replace(saved=None, change=None, batch=12, micro_batch=4)

    def test_each_member_finds_the_weighting(self):
        losses = ("weights by their sum", "counted in Python", "scaled sum")
        self.check_group([self.JOB._replace(loss=loss) for loss in losses])

    def test_all_members_keep_batches_whole(self):
        self.check_group([self.JOB._replace(loss=loss) for loss in ("targets by their maximum", "in-batch negatives")])


if __name__ == "__main__":
    unittest.main()
