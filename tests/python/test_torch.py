# SPDX-License-Identifier: MIT
"""The backend against training in one process. Ranks are forked, because importing PyTorch is slow."""
import copy
import functools
import json
import multiprocessing
import os
import re
import runpy
import signal
import tempfile
import unittest
from datetime import timedelta
from pathlib import Path

import gradwire.torch
import torch
from gradwire.torch._backend import _rendezvous
from torch import distributed as dist
from torch import nn
from torch.distributed.algorithms.ddp_comm_hooks import default_hooks, powerSGD_hook
from torch.distributed.fsdp import fully_shard
from torch.distributed.optim import ZeroRedundancyOptimizer
from torch.nn.parallel import DistributedDataParallel
from torch.testing import assert_close

RANKS = 3
TIMEOUT = timedelta(seconds=300)
os.environ["GRADWIRE_BIND"] = "127.0.0.1:0"
torch.set_num_threads(1)
os.register_at_fork(after_in_child=lambda: torch.set_num_threads(1))  # before autograd's thread can race for the pool
torch.manual_seed(1)
BATCHES = torch.randn(6, RANKS, 4, 16)  # (step, rank, sample, input)
KEY, KEY_FILE = os.urandom(32), tempfile.NamedTemporaryFile(buffering=0)  # noqa: SIM115
KEY_FILE.write(KEY.hex().encode())


def on_ranks(exit_codes=(0,) * RANKS, **environment):
    def run(test, case, rank):
        os.environ.update(environment)
        case.store = dist.FileStore(f"{case.dir}/store")
        dist.init_process_group("gradwire", store=case.store, rank=rank, world_size=len(exit_codes), timeout=TIMEOUT)
        test(case, rank)
        dist.destroy_process_group()

    def decorate(test):
        @functools.wraps(test)
        def launch(case):
            case.dir = case.enterContext(tempfile.TemporaryDirectory())
            ranks = [multiprocessing.get_context("fork").Process(target=run, args=(test, case, rank), daemon=True)
                     for rank in range(len(exit_codes))]
            for process in ranks:
                process.start()
            for process in ranks:
                process.join(TIMEOUT.total_seconds())
            case.assertEqual(tuple(process.exitcode for process in ranks), exit_codes)
        return launch
    return decorate


def network(seed=2):
    torch.manual_seed(seed)
    return nn.Sequential(nn.Linear(16, 32), nn.Tanh(), nn.Linear(32, 32), nn.Tanh(), nn.Linear(32, 16))


def sgd(model):
    return torch.optim.SGD(model.parameters(), 0.1, momentum=0.9)


def train(model, batches, optimizer=None):
    optimizer = optimizer or sgd(model)
    for batch in batches:
        optimizer.zero_grad()
        nn.functional.mse_loss(model(batch), batch).backward()
        optimizer.step()
    return list(model.parameters())


def assert_same_on_all_ranks(parameters):
    own = nn.utils.parameters_to_vector(parameters).detach()
    dist.broadcast(first := own.clone(), 0)
    assert torch.equal(own, first)


sgd(network()).zero_grad()  # PyTorch imports much on first use; do that once


class BackendTest(unittest.TestCase):
    @on_ranks(GRADWIRE_KEY_FILE=KEY_FILE.name)
    def test_the_key_is_required_and_stays_out_of_the_store(self, rank):
        dist.all_reduce(total := torch.tensor([rank]), group=dist.new_group())
        self.assertEqual(total.item(), sum(range(RANKS)))
        stored = Path(f"{self.dir}/store").read_bytes()
        self.assertFalse(KEY in stored or KEY.hex().encode() in stored)
        del os.environ["GRADWIRE_KEY_FILE"]
        address = re.findall(rb'"(127.0.0.1:\d+)"', stored)[-1].decode()
        self.assertRaisesRegex(gradwire.PeerError, "requires a key", gradwire.rdt.Endpoint.connect, address, 60)
        dist.barrier()

    @on_ranks(GRADWIRE_IMPAIR="loss=5%")
    def test_ddp_through_loss(self, rank):
        weights = train(DistributedDataParallel(network(2 + rank), bucket_cap_mb=0.001), BATCHES[:, rank])
        assert_close(weights, train(network(), BATCHES))
        assert_same_on_all_ranks(weights)

    @on_ranks()
    def test_zero_redundancy(self, rank):
        model = DistributedDataParallel(network(), find_unused_parameters=True)
        optimizer = ZeroRedundancyOptimizer(model.parameters(), torch.optim.SGD, lr=0.1, momentum=0.9)
        assert_close(train(model, BATCHES[:, rank], optimizer), train(network(), BATCHES))
        optimizer.consolidate_state_dict()

    @on_ranks()
    def test_fsdp2(self, rank):
        model = network()
        for module in (model[0], model[2], model):
            fully_shard(module)
        assert_close([shard.full_tensor() for shard in train(model, BATCHES[:, rank])], train(network(), BATCHES))

    @on_ranks(GRADWIRE_IMPAIR="jitter=1ms")
    def test_hooks_on_several_buckets(self, rank):
        power = powerSGD_hook.PowerSGDState(None, 6, start_powerSGD_iter=2, min_compression_rate=1)
        for state, hook, tolerance in ((None, default_hooks.allreduce_hook, 1e-6),
                                       (None, default_hooks.fp16_compress_hook, 1e-3),
                                       (power, powerSGD_hook.powerSGD_hook, 2e-2)):
            model = DistributedDataParallel(network(), bucket_cap_mb=0.001)
            model.register_comm_hook(state, hook)
            assert_close(train(model, BATCHES[:, rank]), train(network(), BATCHES), atol=tolerance, rtol=0)
            assert_same_on_all_ranks(model.parameters())

    def test_a_slow_rank_stays_out_of_the_next_exchange(self):
        """Rank 0 answers and starts its next exchange just after rank 1 has looked for the answer."""
        class Store(dict):
            set = dict.__setitem__

            def get(self, key):
                return self[key].encode()

            def check(self, keys):
                found = keys[0] in self
                if "first/1" in self and keys == [reply := json.loads(self["first/1"])["reply"]]:
                    self.update({reply: '["a", "b"]', "gradwire/session": "second"})
                return found

        store = Store({"gradwire/session": "first"})
        self.assertEqual(_rendezvous.exchange(store, 1, 2, "b", TIMEOUT.total_seconds()), ["a", "b"])
        self.assertNotIn("second/1", store)

    @on_ranks()
    def test_subgroup_and_second_init_on_one_store(self, rank):
        for _ in range(2):
            group = dist.new_group([0, 2])
            if rank != 1:
                model = DistributedDataParallel(network(), process_group=group)
                assert_close(train(model, BATCHES[:, rank]), train(network(), BATCHES[:, ::2]))
            dist.destroy_process_group()
            dist.init_process_group("gradwire", store=self.store, rank=rank, world_size=RANKS, timeout=TIMEOUT)

    @on_ranks()
    def test_layouts_and_devices(self, rank):
        dist.all_reduce((x := torch.ones(2, 4, dtype=torch.bfloat16))[:, ::2])
        self.assertEqual(x.tolist(), [[3, 1, 3, 1]] * 2)
        dist.all_reduce(x := torch.tensor(float(rank)), dist.ReduceOp.AVG)
        self.assertEqual(x, 1)
        dist.all_reduce(torch.empty(0))
        dist.reduce_scatter(x := torch.empty(rank), [torch.ones(size) for size in range(RANKS)])
        self.assertEqual(x.tolist(), [3] * rank)
        self.assertRaisesRegex(ValueError, "on meta .allowed: cpu", dist.all_reduce, torch.ones(1, device="meta"))
        # A copy would be written back only by wait().
        dist.all_reduce(x := torch.ones(5), async_op=True)
        dist.barrier()
        self.assertEqual(x.tolist(), [3] * 5)

    @on_ranks()
    def test_the_work_of_a_plain_sum(self, rank):
        for dtype in (torch.float32, torch.bfloat16, torch.int64, torch.uint8, torch.complex64):
            x = torch.full((2, 3), rank + 1, dtype=dtype)
            work = dist.group.WORLD.allreduce([x], dist.AllreduceOptions())
            self.assertIs(work.get_future().wait()[0], x)
            self.assertTrue(work.is_completed() and work.is_success() and work.wait())
            self.assertEqual(x.tolist(), [[6] * 3] * 2)
        if rank > 0:
            self.store.wait(["timed out"])
        work = dist.all_reduce(x := torch.ones(4), async_op=True)
        if rank == 0:
            self.assertRaises(gradwire.Timeout, work.wait, timedelta(milliseconds=1))
            self.assertFalse(work.is_completed())
            self.store.set("timed out", "1")
        self.assertEqual(work.result()[0].tolist(), [3] * 4)

    @on_ranks((0, 0))
    def test_a_future_of_a_backward_pass_may_depend_on_later_calls(self, rank):
        x, received, total, futures = torch.ones(1, requires_grad=True), torch.zeros(1), torch.ones(1), []
        if rank == 0:
            x.register_hook(lambda _: futures.append(dist.irecv(received, 1).get_future()))
            x.register_hook(lambda _: futures.append(dist.all_reduce(total, async_op=True).get_future()))
            x.sum().backward()
            self.store.set("returned", "1")
            self.assertEqual([future.wait()[0].item() for future in futures], [5, 2])
        else:
            self.store.wait(["returned"])
            dist.send(torch.full((1,), 5.0), 0)
            dist.all_reduce(total)

    @on_ranks((0, 0))
    def test_destroy_finishes_pending_collectives(self, rank):
        group, small, large = dist.new_group(), torch.ones(3), torch.ones(1 << 20)
        if rank == 1:
            self.store.wait(["destroying"])
        future = dist.all_reduce(small, group=group, async_op=True).get_future()
        dist.all_reduce(large, group=group, async_op=True)
        self.store.set("destroying", "1")
        dist.destroy_process_group(group)
        self.assertEqual((future.value()[0].tolist(), large.min().item()), ([2] * 3, 2))

    @on_ranks()
    def test_mismatch(self, rank):
        self.assertRaises(gradwire.MismatchError, lambda: (dist.barrier(), dist.all_reduce(torch.ones(1 + rank))))

    @on_ranks((0, 0))
    def test_futures_pass_on_values_and_errors(self, rank):
        future = dist.all_reduce(torch.ones(2), async_op=True).get_future()
        self.assertEqual(future.then(lambda done: done.wait()[0].sum().item()).wait(), 4)
        failed = dist.all_reduce(torch.ones(1 + rank), async_op=True).get_future()
        for call in (failed.wait, failed.value, failed.then(lambda done: done.value()).wait,
                     lambda: torch.futures.wait_all([future, failed]), torch.futures.collect_all([failed]).wait):
            self.assertRaisesRegex(RuntimeError, "MismatchError", call)

    @on_ranks((0, -signal.SIGKILL))
    def test_ddp_names_a_killed_rank(self, rank):
        model = DistributedDataParallel(network())
        train(model, BATCHES[:2, rank])
        if rank == 1:
            self.store.wait(["trained"])
            os.kill(os.getpid(), signal.SIGKILL)
        self.store.set("trained", "1")
        self.assertRaisesRegex(RuntimeError, "rank 1", train, model, BATCHES[:, rank])

    @on_ranks()
    def test_diloco_matches_a_sequential_simulation(self, rank):
        shared, workers = network(), [network() for _ in range(RANKS)]
        inner, outer = list(map(sgd, workers)), torch.optim.SGD(shared.parameters(), 0.7, momentum=0.9, nesterov=True)
        for batches in BATCHES.split(4):
            for worker in workers:
                worker.load_state_dict(shared.state_dict())
            results = map(train, workers, batches.unbind(1), inner)
            for parameter, *local in zip(shared.parameters(), *results, strict=True):
                parameter.grad = (parameter - sum(local) / RANKS).detach()
            outer.step()
        for codec, tolerance in ((None, 1e-6), ("int8", 1e-3)):
            model = network(2 + rank)
            optimizer = gradwire.torch.DiLoCo(sgd(model), sync_every=4, codec=codec)
            train(model, BATCHES[:5, rank], optimizer)
            saved = copy.deepcopy((model.state_dict(), optimizer.state_dict()))
            optimizer = gradwire.torch.DiLoCo(sgd(model := network()), sync_every=4, codec=codec)
            model.load_state_dict(saved[0])
            optimizer.load_state_dict(saved[1])
            weights = train(model, BATCHES[5:, rank], optimizer)
            optimizer.sync()
            assert_close(weights, list(shared.parameters()), atol=tolerance, rtol=0)
            assert_same_on_all_ranks(weights)

    @on_ranks((0, 0), GRADWIRE_IMPAIR="loss=5%")
    def test_transformer_example_learns(self, rank):
        example = runpy.run_path(Path(__file__).parents[2] / "examples/transformer.py")
        for sync_every in (0, 4):
            self.assertLess(example["train"](b"to be or not " * 20, 8, sync_every), 3)  # untrained: ln 256 = 5.5


if __name__ == "__main__":
    unittest.main()
