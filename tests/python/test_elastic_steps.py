# SPDX-License-Identifier: MIT
"""What goes into a step of Elastic, against a plain PyTorch loop over the whole batch."""
import contextlib
import io
import multiprocessing
import os
import random
import signal
import time
import unittest
from pathlib import Path

import numpy as np
import torch
from children import Child, forked
from elastic_case import GroupCase, is_check
from gradwire import Error, InputError, MismatchError, NumericError
from gradwire.torch import Elastic
from gradwire._elastic._member import Member, Options, Pass
from torch import nn
from torch.nn import functional
from torch.optim.lr_scheduler import StepLR
from torch.testing import assert_close
from torch.utils.checkpoint import checkpoint
from torch.utils.data import DataLoader, TensorDataset

torch.set_num_threads(1)
torch.manual_seed(1)
torch.optim.SGD([torch.zeros(1)]).step()  # loads, once for all members, what optimizers import on first use
TOKENS, LABELS = torch.randint(12, (18, 6)), torch.randint(12, (18, 6))
for row, kept in enumerate([1, 6, 0, 0, 5, 2, 3, 0] + [0] * 8 + [4, 1]):  # the second step counts nothing
    LABELS[row, kept:] = -100
MASKED, WHOLE = TensorDataset(TOKENS, LABELS), TensorDataset(TOKENS, TOKENS.roll(1, 1))
PASS = {"batch": 8, "micro_batch": 2, "epochs": 3, "shuffle": False}  # the last batch is one micro-batch


def network(**embedding):
    torch.manual_seed(2)
    return nn.Sequential(nn.Embedding(12, 5, **embedding), nn.Linear(5, 5), nn.Tanh(), nn.Linear(5, 12))


def sgd(model):
    return [torch.optim.SGD(model.parameters(), 0.3, momentum=0.5)]


def loss_of(model, tokens, labels):
    return functional.cross_entropy(model(tokens).transpose(1, 2).float(), labels)


def nothing(*_):
    pass


def plain(data=WHOLE, optimizers=sgd, before=nothing, after=nothing, clip=None, **embedding):
    model, losses = network(**embedding), []
    own = optimizers(model)
    for step, batch in enumerate(list(DataLoader(data, PASS["batch"])) * PASS["epochs"]):
        before(own, step)
        model.zero_grad()
        (loss := loss_of(model, *batch)).backward()
        if clip:
            nn.utils.clip_grad_norm_(model.parameters(), clip)
        for optimizer in own:
            optimizer.step()
        after(model, own)
        losses.append(loss.item())
    return {"weights": model.state_dict(), "loss": losses[-1]}


def elastic(data=WHOLE, optimizers=sgd, before=nothing, after=nothing, counts=False, embedding=(), loop=(),
            backward=nothing, **options):
    model = network(**dict(embedding))
    own = optimizers(model)
    with Elastic(model, own, **{"mode": "sync", "checkpoint": False, **options}) as run:
        for tokens, labels in run.batches(data, **{**PASS, **dict(loop)}):
            before(own, run.steps)
            (loss := loss_of(model, tokens, labels)).backward()
            backward(model, own)
            if run.step(loss, count=(labels != -100).sum() if counts else None):
                after(model, own)
    return {"weights": model.state_dict(), "loss": run.loss}


def log_of(*arguments, **options):
    with contextlib.redirect_stderr(io.StringIO()) as log:
        elastic(*arguments, **options)
    return log.getvalue()


class Case(GroupCase):
    def pair(self, function=elastic, **options):
        address = self.coordinator(2)
        return [Child(self, function, join=address, **options) for _ in range(2)]

    def assert_exact(self, expected, **options):
        """Two members have the bits of one, without fetching weights, and that has the plain loop's result."""
        members, alone = self.pair(**options), Child(self, elastic, **options).result()
        for member in members:
            assert_close(member.result()["weights"], alone["weights"], rtol=0, atol=0)
            self.assertNotRegex(member.log(), "differ|warning: ")
        if expected:
            assert_close(alone, expected.result(), rtol=1e-4, atol=1e-5)


class Counts(Case):
    @forked
    def test_alone(self):
        expected = plain(MASKED, clip=0.4)
        for mode in ("auto", "sync"):
            for micro_batch in (1, 3, 8):
                assert_close(elastic(MASKED, counts=True, clip=0.4, mode=mode, loop={"micro_batch": micro_batch}),
                             expected, rtol=1e-4, atol=1e-5)

    def test_in_sync(self):
        self.assert_exact(Child(self, plain, MASKED, clip=0.4), data=MASKED, counts=True, clip=0.4)

    def test_local_weights_the_deltas(self):
        """Each member takes one step from the same weights, so their weighted mean is the step on all samples."""
        def member(rows, join):
            model = network()
            with Elastic(model, sgd(model), own_data=True, codec="f32", merge="mean", join=join,
                         checkpoint=False) as run:
                for tokens, labels in run.batches(TensorDataset(*MASKED[rows]), batch=4):
                    loss_of(model, tokens, labels).backward()
                    run.step(count=int((labels != -100).sum()))
            return model.state_dict()

        def expected():
            model = network()
            loss_of(model, *MASKED[[0, 2, 1, 4]]).backward()
            sgd(model)[0].step()
            return model.state_dict()

        address = self.coordinator(2)
        members = [Child(self, member, rows, address) for rows in ([0, 2], [1, 4])]
        assert_close(members[0].result(), Child(self, expected).result())

    @forked
    def test_an_empty_mean_is_harmless_without_a_count(self):
        labels = WHOLE.tensors[1].clone()
        labels[[3, 9, 10]] = -100
        data = TensorDataset(TOKENS, labels)
        for mode in ("auto", "sync"):
            assert_close(elastic(data, mode=mode, loop={"micro_batch": 1}), plain(data), rtol=1e-4, atol=1e-5)
        self.assertNotIn("warning", log_of(MASKED, counts=True) + log_of())

    @forked
    def test_ignored_labels_keep_batches_whole_only_if_the_loss_cannot_be_read(self):
        class Hidden(torch.autograd.Function):
            @staticmethod
            def forward(context, logits, labels):
                with torch.enable_grad():
                    loss = functional.cross_entropy(logits := logits.detach().requires_grad_(), labels)
                (context.gradient,) = torch.autograd.grad(loss, logits)
                return loss.detach()

            @staticmethod
            def backward(context, factor):
                return factor * context.gradient, None

        for micro_batch in (1, 2):
            assert_close(elastic(MASKED, loop={"micro_batch": micro_batch}), plain(MASKED), rtol=1e-4, atol=1e-5)
        for data in (WHOLE, MASKED):
            model, original, sizes = network(), torch.autograd.backward, []
            with Elastic(model, sgd(model), checkpoint=False) as run:
                for tokens, labels in run.batches(data, **PASS):
                    Hidden.apply(model(tokens).mT, labels).backward()
                    sizes.append(len(tokens))
                    run.step()
            self.assertEqual(PASS["batch"] in sizes, data is MASKED)
            self.assertIs(torch.autograd.backward, original)
        with Elastic(model, sgd(model), checkpoint=False) as run:
            for _ in run.batches(MASKED, **PASS):
                run.step()  # without a backward pass
        self.assertEqual(run.steps, 9)

    @forked
    def test_the_divisor_is_found_through_a_loss_scale_and_recomputation(self):
        def train(reduction, is_reentrant, micro_batch):
            model, scaler = network(), torch.amp.GradScaler("cpu", 256)
            with Elastic(model, sgd(model), scaler=scaler, clip=5, checkpoint=False) as run:
                for tokens, labels in run.batches(TensorDataset(*MASKED[:8]), **{**PASS, "micro_batch": micro_batch}):
                    logits = checkpoint(model[1:], model[0](tokens), use_reentrant=is_reentrant)
                    loss = functional.cross_entropy(logits.mT, labels, 1 + torch.arange(12.0), reduction=reduction)
                    scaler.scale(loss).backward()
                    run.step(loss)
            return model.state_dict(), run.loss

        for case in ("mean", True), ("sum", False):
            assert_close(train(*case, 3), train(*case, 8), rtol=1e-4, atol=1e-5)

    @forked
    def test_a_count_of_0_hides_only_its_own_nan(self):
        for mode, count, error in (("auto", 0, None), ("sync", 0, None), ("sync", 1, NumericError)):
            model = nn.Linear(1, 1)
            before = model.weight.clone()
            with self.assertRaises(error) if error else contextlib.nullcontext():
                with Elastic(model, sgd(model), mode=mode, checkpoint=False) as run:
                    for x in run.batches(torch.ones(4, 1), batch=2, micro_batch=1):
                        (loss := model(x).sum() * torch.nan).backward()
                        run.step(loss, count=count)
            assert_close(model.weight, before)

    @forked
    def test_bad_counts_are_named(self):
        for message, counts in {"count is -1": [-1], "count is nan": [torch.nan], "shape": [torch.ones(2)],
                                "count is 'a'": ["a"], "only some": [1, None] * 2}.items():
            for mode in ("auto", "sync"):
                model = network()
                with self.assertRaisesRegex(InputError, message), Elastic(model, sgd(model), mode=mode,
                                                                          checkpoint=False) as run:
                    for batch, count in zip(run.batches(WHOLE, **PASS), counts, strict=False):
                        loss_of(model, *batch).backward()
                        run.step(count=count)

    def test_the_library_refuses_a_bad_count_and_calls_after_the_end(self):
        member = Member(Options(count=1), print)
        self.addCleanup(member.close)
        member.begin(Pass(samples=2, batch=2))
        member.next()
        self.assertEqual(member.task.count, 2)
        member.task.count = -1
        self.assertRaisesRegex(Error, "task.count is -1", member.next)
        member.finish(can_save=False)
        self.assertRaisesRegex(Error, "not COMPUTE", member.forecast, 0, 2)
        for call in (member.barrier, member.stop):
            self.assertRaisesRegex(Error, "has finished", call)


class Bits(Case):
    def test_several_optimizers(self):
        def optimizers(model):
            return [torch.optim.SparseAdam(model[0].parameters(), 0.01), torch.optim.SGD(model[1].parameters(), 0.1),
                    torch.optim.AdamW(model[3].parameters(), 0.01)]

        self.assert_exact(Child(self, plain, optimizers=optimizers, sparse=True), optimizers=optimizers,
                          embedding={"sparse": True})

    def test_assigned_hyperparameters(self):
        def assign(optimizers, step):
            optimizers[0].param_groups[0].update(lr=0.3 / (1 + step), weight_decay=0.01 * step)

        self.assert_exact(Child(self, plain, before=assign), before=assign)

    def test_changes_after_each_step(self):
        def decay(_, optimizers):
            optimizers[0].param_groups[0]["lr"] *= 0.8

        def shrink(model, _):
            model[1].weight.data.mul_(0.9)

        for after in (decay, shrink):
            self.assert_exact(Child(self, plain, after=after), after=after)
        whole = {"micro_batch": 8}  # so one member is on standby, and never runs the loop's body
        self.assert_exact(Child(self, plain, after=shrink), after=shrink, loop=whole)

    def test_auto_stays_in_sync_with_a_schedule_free_optimizer(self):
        def member(mode, join):
            model = network()
            (optimizer,) = sgd(model)
            optimizer.train = optimizer.eval = nothing
            with Elastic(model, optimizer, mode=mode, join=join, checkpoint=False) as run:
                for _ in run.batches(WHOLE, **PASS):
                    run.step()
            return run.steps

        address = self.coordinator(2)  # members of different modes would be refused
        members = [Child(self, member, mode, address) for mode in ("auto", "sync")]
        self.assertEqual([child.result() for child in members], [9, 9])

    def test_rounds_are_refused_with_a_schedule_free_optimizer(self):
        def free(model):
            (optimizer,) = sgd(model)
            optimizer.train = optimizer.eval = nothing
            return [optimizer]

        def member(**options):
            return Child(self, elastic, optimizers=free, join=address, **{"mode": None, **options})

        address = self.coordinator(1)
        for options in ({"mode": "local"}, {"codec": "int8"}, {"own_data": True}):
            self.assertRaisesRegex(InputError, "keeps weights of its own", member(**options).result)
        assert_close(member(codec="f32").result(), Child(self, plain).result(), rtol=1e-4, atol=1e-5)

    def test_a_rate_from_a_count_of_micro_batches_is_refused(self):
        def count_micro_batches(optimizers, _):
            optimizers[0].param_groups[0]["lr"] *= 0.99

        member = Child(self, elastic, before=count_micro_batches, join=self.coordinator(1))
        self.assertRaisesRegex(InputError, "set lr to .* Compute it from run.steps", member.result)

    def test_a_random_optimizer(self):
        def noisy(model):
            (optimizer,) = sgd(model)
            optimizer.register_step_post_hook(lambda *_: model[1].bias.data.add_(torch.randn(5), alpha=0.01))
            return [optimizer]

        self.assert_exact(None, optimizers=noisy)

    def test_an_embedding_with_max_norm(self):
        self.assert_exact(Child(self, plain, max_norm=1), embedding={"max_norm": 1})

    def test_other_causes_are_named(self):
        def own_generator(model):
            (optimizer,), generator = sgd(model), torch.Generator()
            generator.seed()
            optimizer.register_step_post_hook(lambda *_: model[1].bias.data.normal_(generator=generator))
            return [optimizer]

        def constrain(model, _):
            model[1].weight.data.mul_(0.99)

        cases = {"drifted apart": {"optimizers": own_generator},
                 "changes the weights in each micro-batch": {"backward": constrain}}
        for message, options in cases.items():
            members = self.pair(loop={"epochs": 12}, **options)
            self.assertEqual([member.exit_code() for member in members], [0, 0])
            self.assertRegex("".join(member.log() for member in members), f"InputError: .*{message}")


class Larger(Case):
    def test_three_and_five_members_have_the_bits_of_one(self):
        options = {"data": MASKED, "counts": True, "loop": {"micro_batch": 1}}
        expected = Child(self, elastic, **options).result()["weights"]
        for size in (3, 5):
            address = self.coordinator(size)
            for member in [Child(self, elastic, join=address, **options) for _ in range(size)]:
                assert_close(member.result()["weights"], expected, rtol=0, atol=0)

    def test_local_reaches_the_loss_of_a_plain_loop(self):
        torch.manual_seed(3)
        y = torch.randint(4, (960,))
        x = torch.randn(4, 8)[y] + torch.randn(960, 8)

        def train(join=None):
            torch.manual_seed(4)
            model = nn.Sequential(nn.Linear(8, 16), nn.ReLU(), nn.Linear(16, 4))
            optimizer, first = torch.optim.SGD(model.parameters(), 0.05), functional.cross_entropy(model(x), y).item()
            if join:
                with Elastic(model, optimizer, mode="local", join=join, checkpoint=False) as run:
                    for inputs, labels in run.batches(TensorDataset(x, y), batch=48, epochs=20):
                        functional.cross_entropy(model(inputs), labels).backward()
                        run.step()
            for inputs, labels in [] if join else list(DataLoader(TensorDataset(x, y), 48)) * 20:
                optimizer.zero_grad()
                functional.cross_entropy(model(inputs), labels).backward()
                optimizer.step()
            return first, functional.cross_entropy(model(x), y).item()

        address, (first, expected) = self.coordinator(3), Child(self, train).result()
        for member in [Child(self, train, address) for _ in range(3)]:
            self.assertLess(member.result()[1], expected + 0.05 * (first - expected))
        self.assertLess(expected, first / 2)


class Leftovers(Case):
    @forked
    def test_clipping_is_refused_unless_it_sees_the_whole_step(self):
        clips = [lambda model, _: nn.utils.clip_grad_norm_(model.parameters(), 0.1),
                 lambda model, _: nn.utils.clip_grad_norm_(model.parameters(), 1e9),
                 lambda model, _: nn.utils.clip_grad_norm_(model[1].parameters(), 0.01),
                 lambda model, _: nn.utils.clip_grad_value_(model.parameters(), 0.01),
                 lambda model, _: [parameter.grad.data.clamp_(-0.01, 0.01) for parameter in model.parameters()]]
        for clip in clips:
            self.assertRaisesRegex(InputError, "clip=", elastic, backward=clip)
        assert_close(elastic(backward=clips[0], loop={"micro_batch": 8}), plain(clip=0.1))

    @forked
    def test_large_gradients_may_be_masked_but_not_clipped(self):
        def train(change):
            torch.manual_seed(0)
            model = nn.Sequential(nn.Embedding(20000, 16), nn.Linear(16, 20000))
            with Elastic(model, torch.optim.SGD(model.parameters(), 0.1), checkpoint=False) as run:
                for tokens in run.batches(torch.arange(1, 9), batch=4, micro_batch=2):
                    nn.functional.cross_entropy(model(tokens), tokens).backward()
                    change(model)
                    run.step()
            return run.steps

        self.assertEqual(train(lambda model: model[1].weight.grad[11].zero_()), 2)
        self.assertEqual(train(lambda model: model[0].weight.grad[:4].zero_()), 2)
        self.assertRaisesRegex(InputError, "clip=", train, lambda net: nn.utils.clip_grad_norm_(net.parameters(), 0.1))

    @forked
    def test_a_gradient_mask_works(self):
        def mask(model, _):
            model[1].weight.grad[0] = model[3].weight.grad[:6] = 0

        self.assertNotIn("warning", log_of(backward=mask))
        assert_close(elastic(backward=mask)["weights"]["1.weight"][0], network()[1].weight[0])

    @forked
    def test_a_scheduler_that_cannot_be_stored_is_refused(self):
        model = network()
        (optimizer,) = sgd(model)
        scheduler = StepLR(optimizer, 2)
        scheduler.settings = object()
        with self.assertRaisesRegex(InputError, "would start again.*settings"), Elastic(model, optimizer) as run:
            run.batches(WHOLE, **PASS)

    @forked
    def test_stepping_a_scheduler_or_optimizer_is_refused(self):
        def run_with(message, after_step, is_given):
            model = network()
            first, second = (torch.optim.SGD(model[part].parameters(), 0.1) for part in (slice(2), 3))
            scheduler = StepLR(first, 2)
            with self.assertRaisesRegex(InputError, message):
                with Elastic(model, first, scheduler=scheduler if is_given else None, checkpoint="saved") as run:
                    for batch in run.batches(WHOLE, **PASS):
                        loss_of(model, *batch).backward()
                        after_step(run.step(), scheduler, second)

        run_with("scheduler.step", lambda stepped, scheduler, _: stepped and scheduler.step(), True)
        self.assertFalse(Path("saved").exists())
        run_with("StepLR.step.. is called for every micro-batch", lambda _, scheduler, __: scheduler.step(), False)
        run_with("second optimizer, SGD, .* 3.weight", lambda stepped, _, second: stepped and second.step(), False)

    @forked
    def test_what_cannot_be_stepped_is_refused(self):
        class NeedsEpoch(StepLR):
            def step(self, epoch):
                pass

        model = network()
        (optimizer,) = sgd(model)
        for message, options in {"is a generator": {"optimizer": model.parameters()}, r"is \[\]": {"optimizer": []},
                                 "twice": {"optimizer": [optimizer] * 2}, "is a str": {"scheduler": "cosine"},
                                 "needs an argument": {"scheduler": NeedsEpoch.__new__(NeedsEpoch)}}.items():
            with self.assertRaisesRegex(InputError, message):
                Elastic(model, **{"optimizer": optimizer, **options})

    def test_unshared_parameters_are_refused_in_a_group(self):
        def head_only(model):
            return [torch.optim.SGD(model[3].parameters(), 0.1)]

        def move(model, _):
            model[1].weight.data.mul_(0.9)

        outside = nn.Parameter(torch.ones(1))
        other = torch.optim.SGD([outside], 0.1)
        for message, after in {"parameter 1.weight has changed": move,
                               "second optimizer, SGD, trains": lambda *_: other.step()}.items():
            member = Child(self, elastic, optimizers=head_only, after=after, join=self.coordinator(1))
            self.assertRaisesRegex(InputError, message, member.result)
        log = Child(self, log_of, optimizers=head_only, after=move, checkpoint="saved").result()
        self.assertRegex(log, "(?s)0.weight has a gradient.*1.weight has changed")
        self.assertEqual(set(torch.load("saved/final.pt")["model"]), {"1.weight", "3.weight", "3.bias"})


class Samples(Case):
    @staticmethod
    def sizes(model, samples, mode="sync", own_data=False, **loop):
        with Elastic(model, sgd(model), mode=mode, own_data=own_data, checkpoint=False) as run:
            batches = [batch.tolist() for batch in run.batches(torch.arange(samples), **loop) if run.step() or True]
        return [len(batch) for batch in batches], sum(batches, []), run.steps

    @forked
    def test_batch_norm_gets_no_single_sample(self):
        for model, micro_batch, expected in ((nn.BatchNorm1d(1), 4, [4, 4, 3, 2]), (nn.Linear(1, 1), 4, [4, 4, 4, 1]),
                                             (nn.BatchNorm1d(1), 2, [2] * 5 + [3])):
            for mode in ("auto", "sync"):
                self.assertEqual(self.sizes(model, 13, mode, batch=8, micro_batch=micro_batch, shuffle=False),
                                 (expected, list(range(13)), 2))

    @forked
    def test_drop_last_and_steps(self):
        model = nn.Linear(1, 1)
        sizes, seen, steps = self.sizes(model, 10, batch=4, epochs=5, drop_last=True)
        self.assertEqual((sizes, steps, len(set(seen[:8])), len(set(seen))), ([4] * 10, 10, 8, 10))
        self.assertEqual(self.sizes(model, 10, batch=4, steps=4, shuffle=False),
                         ([4, 4, 2, 4], [*range(10), *range(4)], 4))
        self.assertEqual(self.sizes(model, 10, "local", True, batch=4, steps=7)[2], 7)
        self.assertEqual(self.sizes(model, 10, batch=4, steps=3, drop_last=True, shuffle=False),
                         ([4] * 3, [*range(8), *range(4)], 3))
        self.assertRaisesRegex(InputError, "none of the 3", self.sizes, model, 3, batch=4, drop_last=True)
        self.assertRaisesRegex(InputError, "both", self.sizes, model, 3, batch=4, steps=1, epochs=2)

    def test_workers_load_the_same_samples_and_random_numbers(self):
        class Noisy(list):
            def __getitem__(self, index):
                noise = torch.rand(1) + np.random.rand() + random.random()
                return noise + index, os.getpid()

        def member(num_workers, mode="sync", join=None):
            torch.manual_seed(0)
            model, loaders, seen = nn.Sequential(nn.Dropout(), nn.Linear(1, 1)), set(), []
            with Elastic(model, torch.optim.SGD(model.parameters(), 1e-4), mode=mode, join=join,
                         checkpoint=False) as run:
                for _ in run.epochs(2):
                    for x, pids in run.batches(Noisy(range(21)), batch=8, micro_batch=2, epochs=3, data_id="noisy",
                                               num_workers=num_workers):
                        model(x).square().mean().backward()
                        if not is_check(run):
                            loaders.update(pids.tolist())
                            seen += x.flatten().tolist()
                        run.step(count=len(x))
                self.assertEqual(multiprocessing.active_children(), [])
            self.assertEqual(os.getpid() in loaders, num_workers == 0)
            return model.state_dict(), seen

        expected, seen = Child(self, member, 0).result()
        assert_close(Child(self, member, 2).result(), (expected, seen), rtol=0, atol=0)
        address = self.coordinator(2)
        for child in [Child(self, member, workers, join=address) for workers in (1, 2)]:
            assert_close(child.result()[0], expected, rtol=0, atol=0)
        address = self.coordinator(2)
        self.assertEqual(sum(len(child.result()[1]) for child in [Child(self, member, 1, "local", address)
                                                                   for _ in range(2)]), len(seen))

    def test_a_signal_to_the_workers_too_leaves_a_checkpoint(self):
        def member():
            os.setpgid(0, 0)
            model = nn.Linear(1, 1)
            with Elastic(model, sgd(model), checkpoint="saved") as run:
                for _ in run.batches(list(range(20)), batch=2, num_workers=2):
                    if run.steps == 5:
                        os.killpg(os.getpid(), signal.SIGTERM)
                    run.step()

        child = Child(self, member)
        self.assertEqual(child.exit_code(), 4, child.log())
        self.assertEqual(sorted(os.listdir("saved")), ["micro-batch.json", "step-6.pt", "step-6.safetensors"])

    def test_an_error_in_a_worker_ends_the_member(self):
        class Broken(list):
            def __getitem__(self, index):
                return 1 // (index - 9)

        def member():
            model = nn.Linear(1, 1)
            with Elastic(model, sgd(model), checkpoint=False) as run:
                for _ in run.batches(Broken(range(20)), batch=2, num_workers=1, data_id="broken"):
                    run.step()

        self.assertRaises(ZeroDivisionError, Child(self, member).result)

    def test_one_different_row_is_refused(self):
        def member(value, join):
            model, data = nn.Linear(1, 1), torch.zeros(3000, 1000)
            data[1501, 7] = value
            with Elastic(model, sgd(model), join=join, checkpoint=False) as run:
                for _ in run.batches(data, batch=1000, micro_batch=100):
                    run.step()

        address, errors = self.coordinator(2), []
        for child in [Child(self, member, value, address) for value in (0, 1)]:
            try:
                child.result()
            except MismatchError as error:
                errors.append("data_id" in str(error))
        self.assertEqual(errors, [True])

    def test_a_data_set_may_have_its_own_generator(self):
        class Augmented(list):
            generator = None

            def __getitem__(self, index):
                if not self.generator:
                    self.generator = torch.Generator()
                    self.generator.seed()
                return torch.randint(12, (6,), generator=self.generator), TOKENS[index]

        for member in self.pair(data=Augmented(range(18))):
            member.result()
            self.assertIn("generator of its own", member.log())

    def test_own_data_ends_together(self):
        def member(samples, pause, join, **loop):
            model, used = nn.Linear(1, 1), []
            with Elastic(model, sgd(model), own_data=True, join=join, checkpoint=False) as run:
                for batch in run.batches(torch.arange(samples), batch=10, **loop):
                    time.sleep(pause)
                    used.append((run.steps, len(batch)))
                    run.step()
            return used, run.steps

        for loop in ({"epochs": 4}, {"steps": 100}):
            address = self.coordinator(2, use_all=False)
            members = [Child(self, member, *own, address, **loop) for own in ((50, 0), (200, 0.003))]
            (small, steps), (large, _) = (member.result() for member in members)
            self.assertEqual([steps, *(sum(size for _, size in used) for used in (small, large))], [100, 200, 800])
            self.assertGreater(min(small[-1][0], large[-1][0]), 90)


if __name__ == "__main__":
    unittest.main()
