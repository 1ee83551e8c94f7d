# SPDX-License-Identifier: MIT
"""Gradients and weights of several buckets, on the CPU and on the stand-in device, against plain PyTorch."""
import itertools
import time
import unittest

import standin
import torch
from children import Child, forked
from elastic_case import GroupCase
from gradwire import Error, InputError, NumericError
from gradwire.torch import Elastic
from gradwire.torch.elastic import _leftovers
from gradwire.torch.elastic._fingerprints import Sampler, are_finite, fingerprints
from gradwire.torch.elastic._replica import Replica
from gradwire.torch.elastic._weights import Weights
from torch import nn
from torch.multiprocessing.reductions import StorageWeakRef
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
            leaves.append([each.grad.float() * (1 / BATCH) for each in model])
        for each, *terms in zip(model, *leaves, strict=True):
            each.grad = tree_sum(terms).to(dtype)
        sgd(model).step()
    return weights(model)


def elastic(shapes, compute=backward, device="cpu", dtype=torch.float32, count=None, **options):
    model = parameters(shapes, device, dtype)
    with Elastic(model, sgd(model), **{"mode": "sync", "checkpoint": False, **options}) as run:
        for sample in run.batches(torch.arange(STEPS * BATCH), batch=BATCH, micro_batch=1, shuffle=False):
            compute(model, int(sample))
            run.step(count=count)
    return weights(model)


def assert_equal(actual, expected):
    assert_close(actual, expected, rtol=0, atol=0)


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
        def train(case):
            model = parameters([(4,)], standin.DEVICE)
            loss = model[0].square().mean()
            loss.backward()
            with Elastic(model, sgd(model), checkpoint=False) as run:
                for index, _ in enumerate(run.batches(torch.arange(3), batch=1)):
                    if case == "skipped":
                        loss = model[0].square().mean()
                    elif case == "skipped with the previous loss" and index == 0:
                        loss = model[0].square().mean()
                        loss.backward()
                    run.step(loss)
            return run.steps

        self.assertRaisesRegex(InputError, "the same loss and no gradient", train, "replayed")
        self.assertEqual([train("skipped"), train("skipped with the previous loss")], [3, 3])

    @forked
    def test_reading_the_loss_leaves_the_backward_pass_queued(self):
        """The stand-in runs its queue for some kernels of `hand_in`, so this looks at the queue just before."""
        flag, drained, hand_in = torch.zeros(1, pin_memory=True), [], Replica.hand_in
        Replica.hand_in = lambda *arguments: drained.append(bool(flag)) or hand_in(*arguments)
        for mode, factor in (("sync", 1), ("auto", 1), ("auto", 2)):
            model = parameters([(4,)], standin.DEVICE)
            with Elastic(model, sgd(model), mode=mode, checkpoint=False) as run:
                for _ in run.batches(torch.arange(BATCH), batch=BATCH, micro_batch=1):
                    loss = model[0].square().mean()
                    expected = factor * loss.item()
                    loss.backward()
                    given = loss.detach() if factor == 1 else loss.detach().mul_(factor)
                    flag.zero_().copy_(torch.ones(1, device=loss.device), non_blocking=True)
                    run.step(given, count=1)
                self.assertAlmostEqual(run.loss, expected, 5)
            self.assertEqual(drained[-BATCH:], [factor != 1] * BATCH, mode)

    @forked
    def test_a_backward_pass_that_runs_out_of_memory_may_be_repeated_or_skipped(self):
        def train(fails, is_repeated):
            model = parameters([(4,)], standin.DEVICE)
            with Elastic(model, sgd(model), checkpoint=False) as run:
                for sample in run.batches(torch.arange(4.0), batch=4, micro_batch=1, shuffle=False):
                    if sample == 2 and fails:
                        loss = (model[0] - float(sample)).square().mean()
                        standin.fail_allocation(2)
                        self.assertRaises(torch.OutOfMemoryError, loss.backward)
                        model.zero_grad()
                    if sample != 2 or is_repeated:
                        (model[0] - float(sample)).square().mean().backward()
                    run.step()
            return weights(model)

        for is_repeated in (True, False):
            assert_equal(train(True, is_repeated), train(False, is_repeated))

    @forked
    def test_a_step_that_runs_out_of_memory_cannot_continue(self):
        def train(go_on):
            model = parameters([(4,)], standin.DEVICE)
            with Elastic(model, sgd(model), checkpoint=False) as run:
                for sample in run.batches(torch.arange(4), batch=2, micro_batch=1):
                    backward(model, int(sample))
                    standin.fail_allocation()
                    self.assertRaises(torch.OutOfMemoryError, run.step)
                    if go_on == "break":
                        break
                    if go_on == "repeat":
                        run.step()

        for go_on in ("repeat", "continue", "break"):
            self.assertRaisesRegex(Error, "run out of memory with a part of its work done", train, go_on)

    @forked
    def test_a_step_without_a_loss_waits_once(self):
        model, waits = parameters(SMALL, standin.DEVICE), []
        with Elastic(model, sgd(model), mode="sync", checkpoint=False) as run:
            for sample in run.batches(torch.arange(7 * BATCH), batch=BATCH, micro_batch=1):
                waits.append(standin.blocking_copies())
                backward(model, int(sample))
                run.step()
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
                    if run.step():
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
            model, counts, waits = parameters([(1100, 1000), (4300, 1000)], device), [], []
            for each in model:
                each.register_hook(lambda _: counts.append((standin.blocking_copies(), standin.downloaded_len())))
            with Elastic(model, sgd(model), mode="sync", checkpoint=False, join=join) as run, standin.behind():
                for sample in run.batches(torch.arange(20), batch=2, micro_batch=1, shuffle=False):
                    backward(model, int(sample))
                    waits.append([after - before for before, after in zip(*counts[-2:], strict=True)])
                    run.step()
            return weights(model), waits

        (on_device, waits), (on_cpu, _) = self.pair(member)
        assert_equal(on_device, on_cpu)
        self.assertEqual(waits[-1], [0, 16 << 20], waits)  # the first 8 micro-batches have further checks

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
                            each.grad = torch.full_like(each, -is_mover)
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
