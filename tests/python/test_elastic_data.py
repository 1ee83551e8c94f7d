# SPDX-License-Identifier: MIT
"""Batch samplers and iterable data sets under Elastic, against a plain loop over a DataLoader."""
import collections
import contextlib
import io
import itertools
import multiprocessing
import os
import random
import signal
import time
import unittest
from pathlib import Path
from unittest import mock

import torch
from children import Child, forked
from elastic_case import GroupCase, is_check, pause_for_newcomer, wait_for
from gradwire import InputError, MismatchError
from gradwire.torch import Elastic
from gradwire.torch.elastic import _stream
from gradwire._elastic._loops import Loops
from gradwire._elastic._member import Member
from torch import nn
from torch.testing import assert_close
from torch.utils import data
from torch.utils.data import BatchSampler, DataLoader, RandomSampler

torch.set_num_threads(1)
torch.manual_seed(1)
torch.optim.SGD([torch.zeros(1)]).step()  # loads, once for all members, what optimizers import on first use
COUNT = 23
X, Y, NUMBERS = torch.randn(1000, 3), torch.randn(1000, 1), torch.arange(COUNT)
UNEVEN = [[3, 1, 4, 15, 9, 2, 6], [5], [8, 7], [0, 10, 11, 12, 13], [22, 22, 21]]


class Interrupted(Exception):
    pass


class Budget:
    """Has batches of unequal size, unequally many in each epoch, a state of its own, and no __len__."""

    def __init__(self):
        self.order, self.random = list(range(COUNT)), random.Random(5)

    def __iter__(self):
        self.random.shuffle(self.order)
        rest = self.order
        while rest:
            size = self.random.randint(1, 9)
            yield rest[:size]
            rest = rest[size:]


class ByEpoch:
    epoch = None

    def set_epoch(self, epoch):
        self.epoch = epoch

    def __iter__(self):
        return iter(NUMBERS.roll(self.epoch).split(6))


def with_generator(seed=3):
    return BatchSampler(RandomSampler(NUMBERS, generator=torch.Generator().manual_seed(seed)), 5, False)


class Stream:
    def __init__(self, numbers=range(COUNT)):
        self.numbers, self.epoch = numbers, 0

    def set_epoch(self, epoch):
        self.epoch = epoch

    def __iter__(self):
        return (number + 100 * self.epoch for number in self.numbers)


class Sized(Stream):
    def __len__(self):
        return COUNT


class Shuffled(data.IterableDataset):
    """Divides itself among workers, and draws from a global generator."""

    def __init__(self, numbers=range(COUNT)):
        self.numbers = numbers

    def __iter__(self):
        worker = data.get_worker_info()
        left = list(self.numbers[worker.id::worker.num_workers] if worker else self.numbers)
        while left:
            yield torch.tensor(left.pop(random.randrange(len(left))))


class Endless:
    def __iter__(self):
        return itertools.count()


def network():
    torch.manual_seed(2)
    model = nn.Sequential(nn.Linear(3, 4), nn.Tanh(), nn.Linear(4, 1))
    return model, torch.optim.SGD(model.parameters(), 0.1, momentum=0.5)


def backward(model, numbers):
    (model(X[numbers]) - Y[numbers]).square().mean().backward()


def plain(batches):
    model, optimizer = network()
    for numbers in batches:
        optimizer.zero_grad()
        backward(model, numbers)
        optimizer.step()
    return model.state_dict()


def plain_sampled(sampler, epochs):
    loader, batches = DataLoader(NUMBERS, batch_sampler=sampler), []
    for epoch in range(epochs):
        getattr(sampler, "set_epoch", int)(epoch)
        batches += loader
    return plain(batches)


Result = collections.namedtuple("Result", "weights steps seen counted")


def elastic(dataset=NUMBERS, loops=1, each=lambda run: None, options=(), **loop):
    """`steps` lists the samples that this member saw in each step. `counted` is how often the body saw a step."""
    (model, optimizer), steps, state = network(), [[]], {"steps": 0}
    with Elastic(model, optimizer, **{"checkpoint": False, "state": {"own": state}, "seed": 0,
                                      **dict(options)}) as run:
        for _ in run.epochs(loops):
            for numbers in run.batches(dataset, **loop):
                each(run)
                assert 0 < len(numbers) <= (loop.get("micro_batch") or 1000)
                backward(model, numbers)
                steps[-1] += [] if is_check(run) else numbers.tolist()
                if run.step(count=len(numbers)):
                    steps.append([])
                    state["steps"] += 1
        assert not multiprocessing.active_children()
    return Result(model.state_dict(), list(filter(None, steps)), sum(steps, []), state["steps"])


def interrupt_at(step):
    def each(run):
        if run.steps >= step:
            raise Interrupted
    return each


def logged(*arguments, **options):
    with contextlib.redirect_stderr(io.StringIO()) as log:
        return elastic(*arguments, **options), log.getvalue()


class Case(GroupCase):
    def group(self, members, options=(), **common):
        """A member for each dict of arguments."""
        options = {"join": self.coordinator(len(members)), **dict(options)}
        return [Child(self, elastic, options={"name": f"m{rank}", **options}, **common, **loop)
                for rank, loop in enumerate(members)]

    def assert_resumes(self, make, step):
        """`make` gives the arguments, as a new process would."""
        whole, options = elastic(**make()), {"checkpoint": f"saved-{time.monotonic_ns()}"}
        self.assertRaises(Interrupted, logged, each=interrupt_at(step), options=options, **make())
        rest, _ = logged(options=options, **make())
        self.assertEqual(rest.steps, whole.steps[step:])
        assert_close(rest.weights, whole.weights, rtol=0, atol=0)


class BatchSamplers(Case):
    def test_a_state_from_before_the_running_loop_keeps_the_count_of_epochs(self):
        loops, settings = Loops(), {"data_hash": 1, "iterations of the data": 1}
        loops.check_pass(settings, 1)
        loops.restore(Loops().capture(), None)
        loops.next_pass += 1
        self.assertEqual(loops.earlier_passes(), [settings])

    @forked
    def test_alone_equals_a_data_loader(self):
        for make, mode, micro_batch in itertools.product((lambda: UNEVEN, Budget, ByEpoch, with_generator),
                                                         ("auto", "sync"), (None, 2)):
            expected = plain_sampled(make(), 3)
            for loop in ({"epochs": 3}, {"loops": 3}):
                result = elastic(batch_sampler=make(), micro_batch=micro_batch, options={"mode": mode}, **loop)
                assert_close(result.weights, expected)

    @forked
    def test_global_generators_follow_the_seed_and_the_epoch(self):
        for sampler in (RandomSampler(NUMBERS), data.WeightedRandomSampler(NUMBERS + 1, 20),
                        data.SubsetRandomSampler(NUMBERS[3:])):
            first, again, other = (elastic(batch_sampler=BatchSampler(sampler, 10, True), micro_batch=4, loops=2,
                                           options={"seed": seed}) for seed in (0, 0, 1))
            self.assertEqual(first.steps, again.steps)
            self.assertNotEqual(first.steps, other.steps)
            self.assertNotEqual(first.steps[:2], first.steps[2:])
            assert_close(first.weights, plain(first.steps))

    @forked
    def test_counts_of_the_script_replace_the_samples(self):
        model, optimizer = network()
        with Elastic(model, optimizer, checkpoint=False) as run:
            for numbers in run.batches(NUMBERS, batch_sampler=UNEVEN, micro_batch=2):
                if len(odd := numbers[numbers % 2 == 1]):
                    backward(model, odd)
                run.step(count=len(odd) or None)
        assert_close(model.state_dict(), plain([number for number in batch if number % 2] for batch in UNEVEN))

    @forked
    def test_steps_and_endless_samplers(self):
        self.assertEqual(elastic(batch_sampler=UNEVEN, steps=7).steps, UNEVEN + UNEVEN[:2])
        self.assertEqual(elastic(batch_sampler=itertools.cycle(UNEVEN), steps=7).steps, UNEVEN + UNEVEN[:2])

    def test_sync_has_the_same_bits_with_any_members_and_workers(self):
        loop = {"batch_sampler": Budget(), "micro_batch": 2, "loops": 3}
        members = self.group([{"num_workers": workers} for workers in (0, 1, 2)], {"mode": "sync"}, **loop)
        alone = Child(self, elastic, options={"mode": "sync"}, **loop).result()
        assert_close(alone.weights, Child(self, plain_sampled, Budget(), 3).result())
        for member in members:
            assert_close(member.result().weights, alone.weights, rtol=0, atol=0)
            self.assertEqual(member.result().counted, len(alone.steps))

    def test_local_uses_each_drawn_sample_once(self):
        for micro_batch in (None, 2):
            members = self.group([{}, {"num_workers": 1}], {"mode": "local"}, batch_sampler=UNEVEN, epochs=9,
                                 micro_batch=micro_batch)
            first, second = (member.result() for member in members)
            self.assertCountEqual(first.seen + second.seen, sum(UNEVEN, []) * 9)
            assert_close(first.weights, second.weights, rtol=0, atol=0)

    def test_own_data(self):
        samplers = [UNEVEN, [[16, 17, 18], [19, 20]]]
        members = self.group([{"batch_sampler": each} for each in samplers], {"own_data": True}, batch=8,
                             micro_batch=2, epochs=2)
        self.assertEqual([member.result().seen for member in members], [sum(each, []) * 2 for each in samplers])

    @forked
    def test_resuming_repeats_a_sampler_with_state(self):
        for make in (Budget, ByEpoch, with_generator, lambda: BatchSampler(RandomSampler(NUMBERS), 5, False)):
            for loop in ({"epochs": 4}, {"loops": 4}, {"loops": 4, "steps": 3}):
                self.assert_resumes(lambda: {"batch_sampler": make(), "micro_batch": 3, **loop}, 10)  # noqa: B023

    @forked
    def test_samplers_that_alternate_or_are_made_anew_resume_as_data_loaders_go_on(self):
        def shared_generator():
            generator = torch.Generator().manual_seed(1)  # without a short batch, the sampler draws again at its end
            return lambda _: [BatchSampler(RandomSampler(range(20), generator=generator), 5, False)]

        def alternating():
            samplers = [Budget(), with_generator()]
            return lambda _: samplers

        def own_seed():
            kept = Budget()
            return lambda epoch: [with_generator(epoch), kept]

        def train(make, last=None, **options):
            (model, optimizer), samplers_of, seen = network(), make(), []
            with contextlib.suppress(Interrupted), Elastic(model, optimizer, **options) as run:
                for epoch in run.epochs(4):
                    for sampler in samplers_of(epoch):
                        for numbers in run.batches(NUMBERS, batch_sampler=sampler):
                            interrupt_at(last or 1000)(run)
                            seen += [] if is_check(run) else [numbers.tolist()]
                            backward(model, numbers)
                            run.step()
            return seen

        for make in (shared_generator, alternating, own_seed):
            samplers_of = make()
            expected = [batch for epoch in range(4) for sampler in samplers_of(epoch) for batch in sampler]
            self.assertEqual(train(make, checkpoint=False), expected)
            for last in (6, 11, 13):
                saved = f"{make.__name__}-{last}"
                self.assertEqual(train(make, last, checkpoint=saved) + train(make, checkpoint=saved), expected)

    @forked
    def test_empty_micro_batches_do_not_dilute_buffers(self):
        values, batches = 1 + torch.tensor([-0.1, 0.1]).repeat(8)[:, None], [list(range(16)), *[[0, 1, 2, 3]] * 5]
        expected, model = nn.BatchNorm1d(1), nn.BatchNorm1d(1)
        for batch in batches:
            expected(values[batch])
        with Elastic(model, torch.optim.SGD(model.parameters(), 0), mode="sync", checkpoint=False) as run:
            for batch in run.batches(values, batch_sampler=batches, micro_batch=2):
                model(batch).sum().backward()
                run.step()
        assert_close(model.running_mean, expected.running_mean)
        self.assertEqual(model.num_batches_tracked, len(batches))

    def test_a_newcomer_draws_the_same_order(self):
        def first(run):
            if run.steps >= 12 and run.members == 1:
                pause_for_newcomer("started")

        options = {"join": self.coordinator(1), "mode": "sync"}
        loop = {"batch_sampler": Budget(), "micro_batch": 3, "loops": 20, "options": options}
        members = [Child(self, elastic, each=first, **loop)]
        wait_for("started")
        members.append(Child(self, elastic, **loop))
        expected = Child(self, elastic, **{**loop, "options": {"mode": "sync"}}).result()
        for member in members:
            assert_close(member.result().weights, expected.weights, rtol=0, atol=0)
        self.assertTrue(members[1].result().seen)

    def test_a_different_order_is_refused(self):
        members = self.group([{"batch_sampler": with_generator(seed)} for seed in (1, 1, 2)], data_id="same")
        self.assertRaisesRegex(MismatchError, "seed its own generator", members[2].result)
        members[0].result()

    @forked
    def test_a_loop_continues_after_break(self):
        (model, optimizer), sampler, seen = network(), Budget(), []
        with Elastic(model, optimizer, checkpoint=False) as run:
            for limit in (2, None):
                for numbers in run.batches(NUMBERS, batch_sampler=sampler):
                    seen.append(numbers.tolist())
                    if run.step() and run.steps == limit:
                        break
        self.assertEqual(seen, list(Budget()))

    @forked
    def test_batch_norm_and_keys_that_are_not_integers(self):
        model, batches = nn.BatchNorm1d(1), [list("abcdefgh"), list("abc")]
        with Elastic(model, torch.optim.SGD(model.parameters()), checkpoint=False) as run:
            seen = ["".join(batch) for batch in run.batches({key: key for key in "abcdefgh"}, batch_sampler=batches,
                                                            micro_batch=2, data_id="letters") if run.step() or True]
        self.assertEqual(seen, ["ab", "cd", "ef", "gh", "abc"])

    @forked
    def test_bad_arguments(self):
        distributed = BatchSampler(data.DistributedSampler(NUMBERS, 2, 0), 4, False)
        for message, loop in {"DistributedSampler": {"batch_sampler": distributed},
                              "in a BatchSampler": {"batch_sampler": RandomSampler(NUMBERS)},
                              "is a int": {"batch_sampler": 4}, "empty batch": {"batch_sampler": [[1], []]},
                              "no batch in epoch 1": {"batch_sampler": iter(UNEVEN), "epochs": 2},
                              "give steps=": {"batch_sampler": itertools.repeat(range(1000))},
                              "7 samples, but batch is 4": {"batch_sampler": UNEVEN, "batch": 4},
                              "maximum is 4096": {"batch_sampler": [[0] * 5000], "micro_batch": 1},
                              "drop_last": {"batch_sampler": UNEVEN, "drop_last": True},
                              "only iterable": {"batch_sampler": UNEVEN, "dataset": Stream()},
                              "needs batch": {}}.items():
            self.assertRaisesRegex(InputError, message, elastic, **loop)


def epochs_of(numbers, count):
    return [number + 100 * epoch for epoch in range(count) for number in numbers]


class Streams(Case):
    @forked
    def test_alone_equals_a_data_loader(self):
        for kind, drop_last, loop in itertools.product((Stream, Sized), (False, True), ({"epochs": 3}, {"loops": 3})):
            batches = [batch + 100 * epoch for epoch in range(3)
                       for batch in DataLoader(NUMBERS, 5, drop_last=drop_last)]
            result, log = logged(kind(), batch=5, micro_batch=2, drop_last=drop_last, **loop)
            self.assertEqual(result.steps, [batch.tolist() for batch in batches])
            assert_close(result.weights, plain(batches))
            self.assertNotIn("warning", log)

    @forked
    def test_steps(self):
        self.assertEqual(elastic(Endless(), batch=4, steps=9).seen, list(range(36)))
        self.assertEqual(elastic(Stream(), batch=10, steps=5).seen, epochs_of(range(COUNT), 3)[:50])
        self.assertEqual(elastic(Sized(), batch=10, steps=5).seen, epochs_of(range(COUNT), 2)[:43])

    @forked
    def test_a_wrong_length(self):
        self.assertRaisesRegex(InputError, "only 13 samples .* planned for 23", elastic, Sized(range(13)), batch=8)
        for drop_last in (False, True):
            self.assertRaisesRegex(InputError, "more than 23", elastic, Sized(range(30)), batch=8, drop_last=drop_last)

    @forked
    def test_resuming_neither_repeats_nor_loses_samples(self):
        for kind, loop in ((Sized, {"epochs": 3}), (Stream, {"loops": 3}), (Endless, {"steps": 12}),
                           (Shuffled, {"steps": 12}), (Shuffled, {"epochs": 2, "num_workers": 2})):
            self.assert_resumes(lambda: {"dataset": kind(), "batch": 5, "micro_batch": 2, **loop}, 7)  # noqa: B023

    @forked
    def test_workers(self):
        seen = elastic(Shuffled(), batch=4, epochs=2, num_workers=2).seen
        self.assertEqual([sorted(seen[:COUNT]), sorted(seen[COUNT:])], [list(range(COUNT))] * 2)
        self.assertNotEqual(seen[:COUNT], seen[COUNT:])
        self.assertEqual(elastic(Sized(), batch=4, epochs=2, num_workers=1).seen, epochs_of(range(COUNT), 2))
        self.assertRaisesRegex(InputError, "get_worker_info", elastic, Sized(), batch=4, num_workers=2)

    def test_members_read_their_own_streams(self):
        parts = [range(COUNT), range(30, 90)]
        members = self.group([{"dataset": Sized()}, {"dataset": Stream(parts[1])}], {"own_data": True}, batch=8,
                             micro_batch=2, epochs=2)
        self.assertEqual([member.result().seen for member in members], [epochs_of(part, 2) for part in parts])
        assert_close(*(member.result().weights for member in members), rtol=0, atol=0)
        members = self.group([{}, {}], {"own_data": True}, dataset=Endless(), batch=8, steps=10)
        self.assertEqual([member.result().seen for member in members], [list(range(40))] * 2)

    def test_a_member_keeps_its_part_if_it_is_slow_to_ask_for_its_first_task(self):
        def next_task(member, calls=itertools.count(), original=Member.next):  # noqa: B008
            time.sleep(0.5 if next(calls) == 0 else 0)
            original(member)

        options, loop = {"join": self.coordinator(2), "own_data": True}, {"batch": 8, "steps": 10}
        first = Child(self, elastic, Endless(), options={"name": "a", **options}, **loop)
        with mock.patch.object(Member, "next", next_task):
            second = Child(self, elastic, Endless(), options={"name": "b", **options}, **loop)
        self.assertEqual([member.result().seen for member in (first, second)], [list(range(40))] * 2)

    def test_a_late_member_does_not_add_steps(self):
        def slowly(run):
            if not Path("joined").exists():
                pause_for_newcomer("started")

        options = {"join": self.coordinator(1), "own_data": True}
        loop = {"dataset": Endless(), "batch": 8, "steps": 100}
        first = Child(self, elastic, each=slowly, options={"name": "a", **options}, **loop)
        wait_for("started")
        second = Child(self, elastic, each=lambda run: Path("joined").touch(), options={"name": "b", **options}, **loop)
        counts = [len(member.result().seen) for member in (first, second)]
        self.assertGreater(min(counts), 0)
        self.assertIn(sum(counts) // 8, (100, 101))

    def test_a_member_that_joined_resumes_alone_in_its_own_stream(self):
        def slowly(run):
            if not Path("joined").exists():
                pause_for_newcomer("started")

        def stop_soon(run, calls=itertools.count()):  # noqa: B008
            Path("joined").touch()
            if next(calls) == 40:
                os.kill(os.getpid(), signal.SIGTERM)

        options = {"join": self.coordinator(1), "own_data": True, "checkpoint": "saved"}
        first = Child(self, elastic, Stream(range(500)), batch=8, each=slowly, options={"name": "a", **options})
        wait_for("started")
        second = {"dataset": Stream(range(500, 900)), "batch": 8, "options": {"name": "b", **options}}
        self.assertEqual(Child(self, elastic, each=stop_soon, **second).exit_code(), 4)
        self.assertEqual(set(first.result().seen), set(range(500)))
        second["options"]["join"] = None
        seen = Child(self, elastic, **second).result().seen
        self.assertGreater(seen[0], 500)
        self.assertEqual(seen, list(range(seen[0], 900)))

    def test_lost_work_is_yielded_again(self):
        for kept_bytes, readings in ((1 << 20, 1), (0, 2)):
            reader = mock.Mock(wraps=_stream.Reader(Shuffled(), 0, 0, 4))
            stream = _stream.Stream(reader, 0, length=None, epoch_len=None, kept_bytes=kept_bytes)
            with contextlib.redirect_stderr(io.StringIO()):
                first = [stream.take(range(start, start + 4)) for start in (0, 4, 8, 12)]
                self.assertEqual([stream.take(range(start, start + 4)) for start in (4, 8, 12)], first[1:])
            self.assertEqual(reader.epoch.call_count, readings)

    def test_a_group_needs_own_data(self):
        self.assertRaisesRegex(InputError, "own_data=True", self.group([{}], dataset=Sized(), batch=4)[0].result)

    @forked
    def test_bad_streams(self):
        self.assertRaisesRegex(InputError, "only once", elastic, iter(range(9)), batch=4)
        self.assertRaisesRegex(InputError, "is empty", elastic, Stream(()), batch=4)
        self.assertRaisesRegex(InputError, "no sample in epoch 1", elastic, Stream(iter(range(9))), batch=4, steps=5)
        self.assertRaisesRegex(InputError, "none of the 23", elastic, Sized(), batch=30, drop_last=True)
        with mock.patch.object(_stream, "_COUNTING_S", 0.01):
            self.assertRaisesRegex(InputError, "give steps=", elastic, Endless(), batch=4)


class Costs(Case):
    COSTS = [30 if number % 7 == 0 else 1 + number % 3 for number in range(COUNT)]

    def test_a_group_divides_by_cost_and_matches_a_plain_loop(self):
        loop = {"batch": 7, "epochs": 2}  # an epoch's last step has fewer samples than there are members
        batches = Child(self, elastic, **loop).result().steps
        costs = [1000 if number == batches[0][3] else 1 for number in range(COUNT)]
        members = self.group([{}, {"num_workers": 1}, {}], {"mode": "sync"}, costs=costs, **loop)
        results = [member.result() for member in members]
        expected = Child(self, plain, batches).result()
        for result in results:
            assert_close(result.weights, expected)
            self.assertEqual(result.counted, len(batches))
        first_shares = sorted((result.steps[0] for result in results), key=len)
        self.assertEqual(first_shares[0], [batches[0][3]])
        self.assertEqual([len(share) for share in first_shares], [1, 3, 3])

    def test_a_member_with_different_costs_is_refused(self):
        costs = [self.COSTS, self.COSTS, self.COSTS[::-1], None]
        *alike, different, without = self.group([{"costs": each} for each in costs], batch=7, shuffle=False)
        self.assertRaisesRegex(MismatchError, "costs or data set differ", different.result)
        self.assertRaisesRegex(MismatchError, "this member gives none", without.result)
        self.assertEqual([member.result().counted for member in alike], [4, 4])

    @forked
    def test_a_loop_resumes_as_it_began(self):
        self.assert_resumes(lambda: {"batch": 7, "steps": 9, "drop_last": True, "costs": torch.tensor(self.COSTS)}, 4)
        loop, options = {"batch": 7, "micro_batch": 2}, {"checkpoint": "without"}
        self.assertRaises(Interrupted, logged, each=interrupt_at(2), options=options, **loop)
        rest, log = logged(options=options, costs=self.COSTS, **loop)
        self.assertIn("began without costs", log)
        assert_close(rest.weights, elastic(**loop).weights, rtol=0, atol=0)

    @forked
    def test_bad_costs(self):
        cases = {"each of the 23 samples": {"costs": [1, 2]}, r"costs\[0\] is 0": {"costs": NUMBERS},
                 "is nan": {"costs": [float("nan")] * COUNT}, "not a sequence of numbers": {"costs": len},
                 "batch_sampler": {"batch_sampler": UNEVEN}, "with indices": {"dataset": Sized()},
                 "own_data": {"options": {"own_data": True}}, "one call for each epoch": {"epochs": 1 << 30}}
        for message, arguments in cases.items():
            self.assertRaisesRegex(InputError, message, elastic, **{"batch": 7, "costs": self.COSTS, **arguments})


class Times(Case):
    @forked
    def test_times_are_zero_before_joining_and_last_after_the_block(self):
        run = Elastic(*network(), checkpoint=False)
        self.assertEqual(run.times._asdict(), {"compute": 0, "overhead": 0, "wait": 0})
        start = time.perf_counter()
        with run:
            for _ in run.batches(NUMBERS, batch=8):
                time.sleep(0.02)
                run.step()
        self.assertTrue(0.06 <= run.times.compute <= sum(run.times) <= time.perf_counter() - start, run.times)


if __name__ == "__main__":
    unittest.main()
