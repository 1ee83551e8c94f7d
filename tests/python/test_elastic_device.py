# SPDX-License-Identifier: MIT
"""Gradients and weights of several buckets, on the CPU and on the stand-in device, against plain PyTorch."""
import contextlib
import functools
import io
import itertools
import time
import unittest
from pathlib import Path
from unittest import mock

import standin
import torch
from children import Child, forked
from elastic_case import GroupCase, is_check
from gradwire import Error, InputError, NumericError
from gradwire.torch import Elastic
from gradwire.torch.elastic._checks import _leftovers
from gradwire.torch.elastic._fingerprints import Sampler, are_finite, fingerprints
from gradwire.torch.elastic._replica import Replica
from gradwire.torch.elastic._unread import EvenTimes
from gradwire.torch.elastic._weights import Weights
from torch import nn
from torch.multiprocessing.reductions import StorageWeakRef
from torch.nn.functional import cross_entropy
from torch.testing import assert_close

torch.set_num_threads(1)
torch.optim.SGD([torch.zeros(1)]).step()  # loads, once for all members, what optimizers import on first use
SMALL = [(3, 50), (), (0, 4), (7,)]
LARGE = [(1100, 1000), *SMALL, (900, 1000), (600, 1000), (2000, 1000), (600, 1000)]  # more pieces than the ring holds
STEPS, BATCH = 3, 6


def parameters(shapes, device="cpu", dtype=torch.float32):
    return nn.ParameterList(torch.linspace(-1, 1, torch.Size(shape).numel()).view(shape).to(device, dtype)
                            for shape in shapes)


def backward(model, sample):
    """Elementwise, so that every device rounds alike."""
    torch.autograd.backward([each * each for each in model],
                            [torch.full_like(each, 0.1 + sample / 7) for each in model])


def sgd(model):
    return torch.optim.SGD(model.parameters(), 0.1, foreach=False)


def weights(model):
    return [each.detach().cpu() for each in model]


def tree_sum(terms):
    half = 1 << (len(terms) - 1).bit_length() >> 1
    return tree_sum(terms[:half]) + tree_sum(terms[half:]) if half else terms[0]


def plain(shapes, compute=backward, dtype=torch.float32):
    """The arithmetic that `sync` promises."""
    model = parameters(shapes, dtype=dtype)
    for step in range(STEPS):
        leaves = []
        for sample in range(step * BATCH, (step + 1) * BATCH):
            model.zero_grad()
            compute(model, sample)
            leaves.append([each.grad.to(torch.float32, copy=True) for each in model])
        for each, *terms in zip(model, *leaves, strict=True):
            each.grad = (tree_sum(terms) / BATCH).to(dtype)
        sgd(model).step()
    return weights(model)


def elastic(shapes, compute=backward, device="cpu", dtype=torch.float32, count=1, **options):
    model = parameters(shapes, device, dtype)
    with Elastic(model, sgd(model), **{"mode": "sync", "checkpoint": False, **options}) as run:
        for sample in run.batches(torch.arange(STEPS * BATCH), batch=BATCH, micro_batch=1, shuffle=False):
            compute(model, int(sample))
            run.step(count=count)
    return weights(model)


def assert_equal(actual, expected):
    assert_close(actual, expected, rtol=0, atol=0)


def token_losses(logits, labels):
    return cross_entropy(logits, labels.clamp(min=0), reduction="none") * (labels >= 0)


def shared_divisor(logits, labels):
    squares = (logits.square().sum(1) * (labels >= 0)).sum()
    return token_losses(logits, labels).sum() / (labels >= 0).sum() + squares / (labels >= 0).sum(), None


# Each returns a loss and the count for `run.step`. A quotient has a gradient of NaN where no label counts.
LOSSES = {
    "elements": lambda logits, _: (logits.square().mean(), None),
    "cross entropy": lambda logits, labels: (cross_entropy(logits, labels), None),
    "class weights": lambda logits, labels: (cross_entropy(logits, labels, logits.new_ones(3).cumsum(0) / 7), None),
    "quotient": lambda logits, labels: (token_losses(logits, labels).sum() / (labels >= 0).sum(), None),
    "clamped": lambda logits, labels: (token_losses(logits, labels).sum() / (labels >= 0).sum().clamp(min=1), None),
    "shared divisor": shared_divisor,
    "sum": lambda logits, labels: (cross_entropy(logits, labels, reduction="sum"), None),
    "given": lambda logits, labels: (token_losses(logits, labels).sum() / (labels >= 0).sum(), (labels >= 0).sum()),
}
TOKEN_STEPS = 6


def tokens():
    """Each step has a micro-batch of two samples without any label, in turn in each place."""
    generator = torch.Generator().manual_seed(1)
    inputs = torch.randn(TOKEN_STEPS * 8, 5, 3, generator=generator)
    labels = torch.randint(-1, 3, (TOKEN_STEPS, 4, 2, 5), generator=generator)
    for step in range(1, TOKEN_STEPS):
        labels[step, step % 4] = -1
    return inputs, labels.where(labels >= 0, -100).flatten(0, 2)


def token_loss(model, name, inputs, labels):
    return LOSSES[name]((inputs * model[0] + model[1]).flatten(0, 1).float(), labels.flatten())


def plain_with_tokens(name):
    model = parameters([(3,), (3,)])
    for inputs, labels in zip(*(each.split(8) for each in tokens()), strict=True):
        model.zero_grad()
        loss, _ = token_loss(model, name, inputs, labels)
        loss.backward()
        sgd(model).step()
    return weights(model), loss.item()


def elastic_with_tokens(name, device, dtype=torch.float32, *, gives_loss=True, **options):
    """Returns the weights, the last loss, and how often the last step has waited."""
    _leftovers._WATCHED_MICRO_BATCHES = 1
    model, (inputs, labels), waits = parameters([(3,), (3,)], device, dtype), (each.to(device) for each in tokens()), []
    with Elastic(model, sgd(model), checkpoint=False, **options) as run, standin.behind():
        for rows in run.batches(torch.arange(len(labels)), batch=8, micro_batch=2, shuffle=False):
            span = slice(int(rows[0]), int(rows[-1]) + 1)
            is_span = rows.tolist() == list(range(span.start, span.stop))  # A trial has other samples.
            batch = (each[span if is_span else rows.to(device)] for each in (inputs, labels))
            loss, count = token_loss(model, name, *batch)
            loss.backward()
            if run.step(loss if gives_loss else None, count=count):
                waits.append(standin.blocking_copies())
        return weights(model), run.loss, waits[-1] - waits[-2]


class Counts(GroupCase):
    @forked
    def test_a_step_waits_once_for_all_losses_and_counts(self):
        for name, mode in itertools.product(LOSSES, ("sync", None)):
            with self.subTest(name=name, mode=mode):
                found, loss, waits = elastic_with_tokens(name, standin.DEVICE, mode=mode)
                on_cpu, cpu_loss, _ = elastic_with_tokens(name, "cpu", mode=mode)
                expected, plain_loss = plain_with_tokens(name)
                self.assertEqual(waits, 1)
                assert_close(found, expected)
                assert_close(found, on_cpu, **{"rtol": 0, "atol": 0} if mode else {})
                self.assertAlmostEqual(loss, cpu_loss, 3)
                self.assertAlmostEqual(loss, plain_loss, delta=0.1 if name == "class weights" else 1e-5)

    @forked
    def test_counts_weight_gradients_of_any_type_without_a_loss(self):
        for dtype, tolerance in (torch.bfloat16, 0.02), (torch.float64, 1e-6):
            found, _, waits = elastic_with_tokens("quotient", standin.DEVICE, dtype, gives_loss=False)
            self.assertEqual(waits, 1)
            assert_close([each.float() for each in found], plain_with_tokens("quotient")[0], rtol=0, atol=tolerance)

    @forked
    def test_a_fault_of_an_early_micro_batch_is_found_before_its_step(self):
        def train(mode, spoil):
            model = parameters([(4,)], standin.DEVICE)
            with Elastic(model, sgd(model), mode=mode, checkpoint=False) as run, standin.behind():
                for sample in run.batches(torch.arange(6), batch=3, micro_batch=1, shuffle=False):
                    numbers = model[0].square().mean(), torch.ones((), device=standin.DEVICE)
                    loss, count = spoil(*numbers) if sample == 3 else numbers
                    loss.backward()
                    run.step(loss, count=count)
            return weights(model)

        for mode in ("sync", None):
            self.assertRaisesRegex(NumericError, "loss at step 2", train, mode, lambda loss, n: (loss + torch.inf, n))
            self.assertRaisesRegex(InputError, "count is -1", train, mode, lambda loss, n: (loss, -n))
            # A loss of NaN without a gradient is a mean over nothing, whatever its count.
            assert_close(train(mode, lambda loss, n: (0 * loss + torch.nan, n)), train(mode, lambda *both: both))

    @forked
    def test_an_unread_micro_batch_keeps_no_mask_or_weights(self):
        losses = (lambda x, mask: (x.square() * mask).sum() / mask.sum(),
                  lambda x, mask: nn.functional.binary_cross_entropy_with_logits(x, mask, mask, reduction="sum")
                  / mask.sum())
        for loss_of in losses:
            model, used = parameters([(5000,)], standin.DEVICE), []
            with Elastic(model, sgd(model), checkpoint=False) as run:
                for rows in run.batches(torch.arange(32.0), batch=16, micro_batch=2, shuffle=False):
                    x = model[0] - rows.to(standin.DEVICE)[:, None] / 32
                    loss_of(x, torch.ones_like(x)).backward()
                    run.step()
                    used.append(standin.used())
            self.assertLess(used[-2] - used[-7], x.nbytes)

    @forked
    def test_a_divisor_in_ram_may_change_before_the_step_reads_it(self):
        def train(device):
            model, count = parameters([(3,)], device), torch.zeros(())
            with Elastic(model, sgd(model), checkpoint=False) as run:
                for rows in run.batches(torch.arange(32.0), batch=16, micro_batch=4, shuffle=False):
                    mask, errors = (rows % 3 > 0).float(), (model[0] - rows.to(device)[:, None] / 16).square().sum(1)
                    count.copy_(mask.sum())
                    mask = mask.to(device)
                    ((errors * mask).sum() / count + (errors.square() * mask).sum() / mask.sum()).backward()
                    run.step()
            return weights(model)

        assert_close(train(standin.DEVICE), train("cpu"))

    def test_members_on_a_device_get_the_bits_and_the_loss_of_one_on_the_cpu(self):
        address = self.coordinator(2)
        members = [Child(self, elastic_with_tokens, "class weights", standin.DEVICE, mode="sync", join=address)
                   for _ in range(2)]
        expected, expected_loss, _ = Child(self, elastic_with_tokens, "class weights", "cpu", mode="sync").result()
        for found, loss, _ in (member.result() for member in members):
            assert_equal(found, expected)
            self.assertAlmostEqual(loss, expected_loss, delta=0.1)

    def test_the_time_of_a_step_is_spread_over_its_micro_batches(self):
        times, computed = EvenTimes(), []
        for _, place in itertools.product(range(9), range(8)):
            seconds, overhead_s = (8 + 5, 5) if place == 7 else (0, 0)
            computed.append(times.stated(seconds, overhead_s, is_first=place == 0) - overhead_s)
        self.assertAlmostEqual(sum(computed[-8:]), 8, 2)
        self.assertGreaterEqual(min(computed), 0)
        self.assertLess(max(computed[-8:]), 2)  # The library takes three times the mean for a pause.


class Alone(GroupCase):
    @forked
    def test_sync_adds_float32_in_the_order_of_a_tree(self):
        for device, dtype in itertools.product(("cpu", standin.DEVICE), (torch.float32, torch.bfloat16, torch.float64)):
            shapes = [*SMALL, (300, 500)]
            assert_equal(elastic(shapes, device=device, dtype=dtype), plain(shapes, dtype=dtype))

    @forked
    def test_shared_gradients_are_not_changed(self):
        shapes, values = [(300, 500)] * 5, torch.rand(2, 300, 500)
        kept, array = values.clone(), values[0].clone().numpy()

        def assign(model, sample):
            model[0].grad = model[1].grad = torch.full(shapes[0], sample / 7)
            model[2].grad, model[3].grad = values[sample % 2], torch.tensor(sample / 3).expand(shapes[0])
            model[4].grad = torch.from_numpy(array)

        expected = plain(shapes, assign)
        assert_equal(elastic(shapes, assign), expected)
        assert_close(elastic(shapes, assign, mode="auto"), expected)
        assert_equal([values, torch.from_numpy(array)], [kept, kept[0]])

    @forked
    def test_a_sum_that_is_not_sent_stays_on_the_device(self):
        for mode in ("sync", "auto"):
            counts = []

            def compute(model, sample, counts=counts):
                counts.append(standin.downloaded_len() + standin.uploaded_len())
                backward(model, sample)

            elastic([(300, 500)], compute, standin.DEVICE, mode=mode)
            self.assertLess(counts[-1] - counts[0], 300 * 500)

    @forked
    def test_no_sum_keeps_the_memory_of_a_gradient_on_a_device(self):
        """A CUDA graph overwrites its outputs in its next run, whoever still has them."""
        shapes, outputs = [(1100, 1000), (7,)], []

        def as_a_graph(model, sample):
            while outputs:
                if (storage := torch.UntypedStorage._new_with_weak_ptr(outputs.pop().cdata)) is not None:
                    torch.empty(0, device=standin.DEVICE).set_(storage).fill_(1e6)
            backward(model, sample)
            outputs.extend(StorageWeakRef(each.grad.untyped_storage()) for each in model)

        for mode in ("sync", "auto"):
            assert_close(elastic(shapes, as_a_graph, standin.DEVICE, mode=mode), plain(shapes))

    @forked
    def test_a_replayed_backward_pass_is_refused(self):
        def train(trained_from, *, is_captured=True):
            model = parameters([(4,)], standin.DEVICE)
            if is_captured:
                backward(model, 0)
            with Elastic(model, sgd(model), checkpoint=False) as run:
                for index, _ in enumerate(run.batches(torch.arange(5), batch=1)):
                    torch.cuda.CUDAGraph.replay(None)
                    if index in trained_from:
                        backward(model, index)
                    run.step()
            return run.steps

        with mock.patch.object(torch.cuda.CUDAGraph, "replay") as replay:
            self.assertRaisesRegex(InputError, "replays a CUDA graph", train, ())
            # These graphs have only a forward pass, and the scripts skip some micro-batches.
            self.assertEqual([train([1, 4]), train([4], is_captured=False)], [5, 5])
            self.assertIs(torch.cuda.CUDAGraph.replay, replay)
            self.assertEqual(replay.call_count, 12)

    @forked
    def test_capturing_a_backward_pass_is_refused(self):
        for start in (torch.Tensor.backward, lambda loss: torch.autograd.backward([loss])):
            model = parameters([(4,)], standin.DEVICE)
            with (mock.patch.object(torch.Tensor, "is_cuda", True),
                  mock.patch.object(torch.cuda, "is_current_stream_capturing", return_value=True),
                  self.assertRaisesRegex(InputError, "captures the backward pass"),
                  Elastic(model, sgd(model), checkpoint=False) as run):
                for _ in run.batches(torch.arange(2), batch=1):
                    start(model[0].sum())

    @forked
    def test_reading_the_loss_leaves_the_backward_pass_queued(self):
        """The stand-in runs its queue for some kernels of `hand_in`, so this looks at the queue just before."""
        flag, drained, hand_in = torch.zeros(1, pin_memory=True), [], Replica.hand_in
        Replica.hand_in = lambda *arguments: drained.append(bool(flag)) or hand_in(*arguments)
        for micro_batch, factor in ((BATCH, 1), (1, 1), (1, 2)):
            model = parameters([(4,)], standin.DEVICE)
            with Elastic(model, sgd(model), checkpoint=False) as run:
                for _ in run.batches(torch.arange(BATCH), batch=BATCH, micro_batch=micro_batch):
                    loss = model[0].square().mean()
                    expected = factor * loss.item()
                    loss.backward()
                    given = loss.detach() if factor == 1 else loss.detach().mul_(factor)
                    flag.zero_().copy_(torch.ones(1, device=loss.device), non_blocking=True)
                    run.step(given, count=1)
                self.assertAlmostEqual(run.loss, expected, 5)
            self.assertEqual(drained.pop(), factor != 1)

    @forked
    def test_a_backward_pass_that_runs_out_of_memory_may_be_repeated_or_skipped(self):
        def train(fails, is_repeated):
            model = parameters([(4,)], standin.DEVICE)
            with Elastic(model, sgd(model), checkpoint=False) as run:
                for x in run.batches(torch.arange(8.0), batch=4, micro_batch=1, shuffle=False):
                    is_hit, targets = run.steps == 1 and x == 6, x[:, None].to(standin.DEVICE)
                    if is_hit and fails:
                        loss = (model[0] - targets).square().mean()
                        standin.fail_allocation(2)
                        self.assertRaises(torch.OutOfMemoryError, loss.backward)
                        model.zero_grad()
                    if not is_hit or is_repeated:
                        (model[0] - targets).square().mean().backward()
                    run.step()
            return weights(model)

        for is_repeated in (True, False):
            assert_equal(train(True, is_repeated), train(False, is_repeated))

    @forked
    def test_a_pass_that_the_script_discards_is_not_counted(self):
        def train(repeated):
            model = parameters([(4,)], standin.DEVICE)
            with Elastic(model, sgd(model), checkpoint=False) as run:
                for x in run.batches(torch.arange(8.0), batch=4, micro_batch=1, shuffle=False):
                    targets = x[:, None].to(standin.DEVICE)
                    if run.steps == 1 and x == repeated:  # as when the second forward pass runs out of memory
                        (model[0] - targets).square().mean().backward()
                        model.zero_grad()
                    for factor in (1, 2):
                        (model[0] - factor * targets).square().mean().backward()
                    run.step()
            return weights(model)

        assert_equal(train(6), train(-1))

    @forked
    def test_weights_that_a_repeated_micro_batch_normalizes_again_count_once(self):
        def train(trouble):
            model = parameters([(4,)], standin.DEVICE)

            def loss_of(rows, *, fails=False):
                shares = (rows + 1) / (rows + 1).sum()
                standin.fail_allocation(int(fails))
                return ((model[0] - rows[:, None] / 8).square().sum(1) * shares).sum()

            with Elastic(model, sgd(model), checkpoint=False) as run:
                for rows in run.batches(torch.arange(16.0), batch=8, micro_batch=4, shuffle=False):
                    on_device = rows.to(standin.DEVICE)
                    if rows[0] == 12 and run.steps == 1:
                        trouble(functools.partial(loss_of, on_device))
                        model.zero_grad()
                    loss_of(on_device).backward()
                    run.step()
            return weights(model)

        def fail_backward(loss_of):
            loss = loss_of()
            standin.fail_allocation(2)
            self.assertRaises(torch.OutOfMemoryError, loss.backward)

        def fail_forward(loss_of):
            self.assertRaises(torch.OutOfMemoryError, loss_of, fails=True)

        expected = train(lambda _: None)
        for trouble in (fail_forward, fail_backward, lambda loss_of: loss_of().backward()):
            assert_equal(train(trouble), expected)

    @forked
    def test_a_step_that_runs_out_of_memory_cannot_continue(self):
        def train(go_on):
            model = parameters([(4,)], standin.DEVICE)
            with Elastic(model, sgd(model), checkpoint=False) as run:
                for sample in run.batches(torch.arange(4), batch=2, micro_batch=1):
                    backward(model, int(sample))
                    standin.fail_allocation()
                    self.assertRaises(torch.OutOfMemoryError, run.step, count=1)
                    if go_on == "break":
                        break
                    if go_on == "repeat":
                        run.step()

        for go_on in ("repeat", "continue", "break"):
            self.assertRaisesRegex(Error, "run out of memory with a part of its work done", train, go_on)

    @forked
    def test_a_step_that_runs_out_of_memory_saves_its_start(self):
        def run_out(*_):
            raise torch.OutOfMemoryError

        for is_in_optimizer in (False, True):
            model, directory = parameters([(4,)], standin.DEVICE), Path(str(is_in_optimizer))
            optimizer = sgd(model)
            with (contextlib.redirect_stderr(io.StringIO()) as log, self.assertRaises(torch.OutOfMemoryError),
                  Elastic(model, optimizer, checkpoint=directory) as run):
                for sample in run.batches(torch.arange(4), batch=2, micro_batch=1, shuffle=False):
                    backward(model, int(sample))
                    if sample == 2 and is_in_optimizer:
                        optimizer.register_step_post_hook(run_out)
                    elif sample == 2:
                        standin.fail_allocation()
                    run.step(count=1)
            self.assertTrue((directory / "step-1.safetensors").exists())
            self.assertEqual("has interrupted a change of the weights" in log.getvalue(), is_in_optimizer)
            self.assertNotIn("the script has changed", log.getvalue())

    @forked
    def test_a_step_without_a_loss_waits_once(self):
        model, waits = parameters(SMALL, standin.DEVICE), []
        with Elastic(model, sgd(model), mode="sync", checkpoint=False) as run:
            for sample in run.batches(torch.arange(7 * BATCH), batch=BATCH, micro_batch=1):
                waits.append(standin.blocking_copies())
                backward(model, int(sample))
                run.step(count=1)
        self.assertEqual(waits[6 * BATCH] - waits[5 * BATCH], 1)

    @forked
    def test_buckets_of_weights_may_cut_tensors_and_span_devices(self):
        model = nn.ParameterList([*parameters([(8, 4, 8)], standin.DEVICE), *parameters([(128,)]),
                                  *parameters([(256,)], standin.DEVICE, torch.bfloat16)])
        model[0].data = model[0].data.transpose(0, 2)
        own = Weights(model, [sgd(model)])
        own.lay_out(128)
        for more_follow in (True, True, False):  # the second sweep downloads ahead
            expected = torch.cat([*(each.flatten() for each in weights(model)), torch.zeros(128)])
            counts = standin.downloaded_len(), standin.pageable_copies()
            for first, end in itertools.pairwise([0, 96, 448, 768]):
                own.buckets.get(first, bucket := torch.full([end - first], torch.nan), more_follow)
                assert_equal(bucket, expected[first:end])
                own.buckets.set(first, bucket * 1.1, more_follow)
            self.assertEqual((standin.downloaded_len() - 4 * 512, standin.pageable_copies()), counts)
            for each, values in zip(weights(model), expected.split([256, 128, 256, 128]), strict=False):
                assert_equal(each.flatten(), (values * 1.1).to(each.dtype))

    @forked
    def test_a_gradient_that_is_not_finite_is_refused_without_a_loss(self):
        for device in ("cpu", standin.DEVICE):
            with self.assertRaisesRegex(NumericError, "gradient at step 1"):
                elastic(SMALL, lambda model, _: backward(model, torch.inf), device)

    @forked
    def test_checks_of_the_weights_see_every_tensor_and_download_little(self):
        shapes = [(3, 50), (300, 500), (), (0, 4), (7,)]
        model, on_cpu = list(parameters(shapes, standin.DEVICE)), list(parameters(shapes))
        sampler, start = Sampler(model), standin.downloaded_len()
        self.assertEqual(fingerprints(model), fingerprints(on_cpu))
        self.assertTrue(are_finite(model))
        self.assertLess(standin.downloaded_len() - start, 10_000)
        for change in (lambda: model[1].data.neg_(), lambda: setattr(model[1], "data", model[1] * 2)):
            before = fingerprints(model), sampler.take()[0].tolist()
            change()
            self.assertNotEqual(fingerprints(model), before[0])
            self.assertNotEqual(sampler.take()[0].tolist(), before[1])
        for value in (torch.nan, torch.inf, -torch.inf):
            on_cpu[1].data[7, 7] = value
            self.assertFalse(are_finite(on_cpu))


class Together(GroupCase):
    def pair(self, function, *arguments, **options):
        """The results of a member on the device, and of one on the CPU."""
        address = self.coordinator(2)
        members = [Child(self, function, *arguments, device=device, join=address, **options)
                   for device in (standin.DEVICE, "cpu")]
        return [member.result() for member in members]

    def test_a_gradient_crosses_the_bus_once_in_pinned_pieces(self):
        def member(device, join):
            # The checks of a member's first micro-batches copy a few values, in steps that depend on its share.
            _leftovers._WATCHED_MICRO_BATCHES = 1
            model, steps, early, pinned = parameters(LARGE, device), [], 0, 0
            with Elastic(model, sgd(model), mode="sync", checkpoint=False, join=join) as run:
                for sample in run.batches(torch.arange(16), batch=4, micro_batch=1, shuffle=False):
                    before = standin.downloaded_len()
                    backward(model, int(sample))
                    early, pinned = early + standin.downloaded_len() - before, max(pinned, standin.pinned_buffers())
                    if run.step(count=1):
                        steps.append([standin.downloaded_len(), standin.uploaded_len(), early,
                                      standin.pageable_copies()])
            return weights(model), torch.tensor(steps).diff(dim=0), pinned

        (on_device, steps, pinned), (on_cpu, *_) = self.pair(member)
        assert_equal(on_device, on_cpu)
        copies = steps[:, :3] / sum(each.nbytes for each in on_cpu)
        assert_close(copies, torch.ones_like(copies), rtol=0.01, atol=0)
        self.assertEqual(steps[-1, 3], 0)  # the earlier steps have further checks
        self.assertLessEqual(pinned, 8)

    def test_the_backward_pass_waits_for_no_download_before_its_last_gradient(self):
        def member(device, join):
            _leftovers._WATCHED_MICRO_BATCHES = 1
            model, counts, waits = parameters([(1100, 1000), (4300, 1000)], device), [], []
            for each in model:
                each.register_hook(lambda _: counts.append((standin.blocking_copies(), standin.downloaded_len())))
            with Elastic(model, sgd(model), mode="sync", checkpoint=False, join=join) as run, standin.behind():
                for sample in run.batches(torch.arange(8), batch=2, micro_batch=1, shuffle=False):
                    backward(model, int(sample))
                    waits.append([after - before for before, after in zip(*counts[-2:], strict=True)])
                    run.step(count=1)
            return weights(model), waits

        (on_device, waits), (on_cpu, _) = self.pair(member)
        assert_equal(on_device, on_cpu)
        self.assertEqual(waits[-1], [0, 16 << 20], waits)  # the first steps have further checks

    def test_a_block_inside_another_is_refused_only_in_a_group(self):
        def nested(join):
            model = parameters(SMALL)
            with Elastic(model, sgd(model), checkpoint=False, join=join):
                try:
                    return len(elastic(SMALL, join=join))
                except InputError as error:
                    return str(error)

        self.assertEqual(Child(self, nested, None).result(), len(SMALL))
        self.assertIn("a second Elastic block", Child(self, nested, self.coordinator(1)).result())

    def test_sums_of_several_parts_have_the_bits_of_one_process(self):
        shapes = LARGE[:6]
        for dtype in (torch.float32, torch.bfloat16):
            expected = Child(self, plain, shapes, dtype=dtype)
            address = self.coordinator(2)
            members = [Child(self, elastic, shapes, device=standin.DEVICE, dtype=dtype, join=address) for _ in range(2)]
            for member in members:
                assert_equal(member.result(), expected.result())

    def test_what_changes_after_the_backward_pass_is_downloaded_again(self):
        def twice(model, sample):
            backward(model, sample)
            backward(model, 1)

        def late_edit(model, sample):
            backward(model, sample)
            if sample >= BATCH:
                model[0].grad.data.neg_()

        for compute in (twice, late_edit):
            expected = Child(self, plain, SMALL, compute)
            for result in self.pair(elastic, SMALL, compute):
                assert_equal(result, expected.result())
        on_device, on_cpu = self.pair(elastic, SMALL, count=3)
        assert_equal(on_device, on_cpu)
        assert_close(on_device, Child(self, plain, SMALL).result())

    def test_local_merges_every_bucket(self):
        """Only the steps on the device count, so each weight moves by all of them, whenever its bucket travels."""
        def member(device, join):
            model, steps = parameters(LARGE[:6], device), 0
            counts = model[0].device.type != "cpu"
            with Elastic(model, sgd(model), mode="local", codec="f32", merge="mean", checkpoint=False,
                         join=join) as run:
                for _ in range(3):  # each loop ends with a merge
                    for _ in run.batches(torch.arange(40), batch=2):
                        for each in model:
                            each.grad = torch.ones_like(each)
                        steps += run.step(count=int(counts))
            return weights(model), steps

        (on_device, steps), (on_cpu, _) = self.pair(member)
        assert_equal(on_device, on_cpu)
        moves = torch.cat([(old - new).flatten() for old, new in zip(weights(parameters(LARGE[:6])), on_cpu,
                                                                     strict=True)])
        self.assertGreaterEqual(steps, 3)
        self.assertLess((moves - 0.1 * steps).abs().max(), 1e-3)

    def test_merged_updates_below_the_resolution_of_bfloat16_add_up(self):
        """One member moves by whole units in the last place, and the other stays, with seven times the weight.

        Timing decides which steps meet in a round. So a float32 parameter takes the same steps, and is the oracle.
        """
        unit = 2.0**-7  # from 1 to 2

        def member(device, join):
            model = nn.ParameterList(torch.ones(5, dtype=dtype).to(device) for dtype in (torch.bfloat16, torch.float32))
            is_mover, optimizer = device != "cpu", torch.optim.SGD(model.parameters(), unit, foreach=False)
            before, small_updates = 1, 0
            with Elastic(model, optimizer, mode="local", codec="f32", checkpoint=False, join=join) as run:
                while small_updates < 3 * unit and before < 1.9:
                    for batch in run.batches(torch.arange(12), batch=4):
                        for each in model:
                            each.grad = torch.full_like(each, -(is_mover or is_check(run)))
                        time.sleep(0.005 * len(batch))  # or a larger share would make its member look faster
                        run.step(count=1 if is_mover else 7)
                    narrow, wide = (each[0].item() for each in weights(model))
                    self.assertAlmostEqual(narrow, wide, delta=0.501 * unit)
                    small_updates += wide - before if wide - before < unit / 2 else 0
                    before = wide
            return small_updates

        self.assertGreaterEqual(min(self.pair(member)), 3 * unit)


if __name__ == "__main__":
    unittest.main()
