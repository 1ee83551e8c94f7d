# SPDX-License-Identifier: MIT
"""The parts of PyTorch that need more of a backend than collectives. Gloo is the control."""
import gc
import os
import signal
import unittest
import weakref
from datetime import timedelta

import gradwire
import torch
from test_torch import BATCHES, TIMEOUT, network, on_ranks, sgd, train
from torch import distributed as dist
from torch.distributed import checkpoint
from torch.distributed.checkpoint.state_dict import StateDictOptions, set_model_state_dict
from torch.nn.parallel import DistributedDataParallel
from torch.testing import assert_close

on_two_ranks = on_ranks((0, 0), GLOO_SOCKET_IFNAME="lo")


def short_forms(group, rank):
    def values():
        return torch.arange(2.0) + 10 * rank

    def pair():
        return [values(), values() + 5]

    maximum, results = dist.ReduceOp.MAX, []
    for call in (lambda: (group.broadcast, values(), 1),
                 lambda: (group.allreduce, values(), maximum),
                 lambda: (group.allreduce, [values()], maximum),
                 lambda: (group.reduce, values(), 1, maximum),
                 lambda: (group.allgather, pair(), values()),
                 lambda: (group.gather, pair() if rank else [], values(), 1),
                 lambda: (group.scatter, values(), pair() if rank else [], 1),
                 lambda: (group.reduce_scatter, values(), pair(), maximum),
                 lambda: (group.alltoall_base, values(), values(), [], []),
                 lambda: (group.barrier,)):
        for positional, named in (((TIMEOUT,), {}), ((), {"timeout": TIMEOUT})):
            method, *arguments = call()
            method(*arguments, *positional, **named).wait()
            if rank or method != group.reduce:  # only the root's result is defined
                results.append(arguments[:1])
    return results


class InterfaceTest(unittest.TestCase):
    @unittest.skipIf(torch.__version__ < "2.10", "Gloo's short forms take no timeout")
    @on_two_ranks
    def test_short_forms_take_a_timeout(self, rank):
        assert_close(short_forms(dist.group.WORLD, rank), short_forms(dist.new_group(backend="gloo"), rank))
        if rank:
            work = dist.group.WORLD.allreduce(torch.ones(1), timeout=timedelta(milliseconds=50))
            self.assertRaises(gradwire.Timeout, work.wait)
            self.store.set("timed out", "1")
        self.store.wait(["timed out"])

    @on_two_ranks
    def test_a_gloo_group_keeps_its_name(self, rank):
        dist.Backend._plugins.pop("FAKE", None)  # PyTorch's own plugin, which FSDP imports, has the same effect
        self.assertEqual(dist.new_group(backend="cpu:gloo").name(), "gloo")
        dist.barrier()  # Gloo fails on a rank that is still connecting when the other one ends

    @on_two_ranks
    def test_a_destroyed_group_is_freed(self, rank):
        """A cycle through PyTorch's C++ objects would keep it, and with it the store and its port."""
        dist.barrier(group := dist.new_group())
        freed = weakref.ref(group)
        dist.destroy_process_group(group)
        del group
        gc.collect()
        self.assertIsNone(freed())

    @on_two_ranks
    def test_checkpoints(self, rank):
        model, options = network(2 + rank), StateDictOptions(full_state_dict=True, broadcast_from_rank0=True)
        set_model_state_dict(model, {} if rank else network(5).state_dict(), options=options)
        checkpoint.async_save(model.state_dict(), checkpoint_id=f"{self.dir}/saved").result()
        checkpoint.load(loaded := network().state_dict(), checkpoint_id=f"{self.dir}/saved")
        assert_close([loaded, model.state_dict()], [network(5).state_dict()] * 2, rtol=0, atol=0)

    @on_two_ranks
    def test_compile(self, rank):
        model = DistributedDataParallel(network())
        weights = train(torch.compile(model, backend="eager"), BATCHES[:3, rank], sgd(model))
        assert_close(weights, train(network(), BATCHES[:3, :2]))

        def doubled_sum(tensor):
            dist.barrier()
            dist.all_reduce(tensor := tensor * 2, async_op=True).wait()
            return tensor

        self.assertEqual(torch.compile(doubled_sum, backend="eager")(torch.ones(1)), 4)

    @on_two_ranks
    def test_the_profiler_shows_collectives(self, rank):
        model = DistributedDataParallel(network())
        with torch.profiler.profile() as profile:
            train(model, BATCHES[:1, rank])  # its all-reduce ends on a different thread
            work = dist.broadcast(torch.ones(1), 0, async_op=True)
            torch.ones(1).cos()
            work.wait()
            torch.ones(1).sin()
        events = [event for event in profile.events() if event.name.startswith(("gradwire:", "aten::cos", "aten::sin"))]
        self.assertEqual([event.name for event in events],
                         ["gradwire:all_reduce", "gradwire:broadcast", "aten::cos", "aten::sin"])
        reduced, broadcast, during, later = (event.time_range for event in events)
        self.assertTrue(reduced.start < reduced.end < broadcast.start < during.end < broadcast.end < later.start)

    @on_ranks((0, -signal.SIGKILL, 0))
    def test_reconfigure_continues_without_a_killed_rank(self, rank):
        def reconfigure(uuid, members):
            if hasattr(dist, "_reconfigure"):
                return dist._reconfigure(uuid, members).wait()
            return group.reconfigure(type("Options", (), {"uuid": uuid, "handles": members, "timeout": None})).wait()

        group, handles = dist.group.WORLD, [None] * 3
        dist.all_gather_object(handles, group.get_reconfigure_handle())
        self.store.set(f"gathered {rank}", "1")
        self.store.wait([f"gathered {other}" for other in range(3)])
        if rank == 1:
            os.kill(os.getpid(), signal.SIGKILL)
        self.assertRaises(gradwire.PeerError, dist.barrier)
        self.assertRaisesRegex(ValueError, "include our own", reconfigure, 1, handles[1:2])
        reconfigure(1, [handles[2], handles[0]])
        dist.all_gather(list((ranks := torch.empty(2)).split(1)), torch.tensor([float(rank)]))
        self.assertEqual((dist.get_rank(), dist.get_world_size(), ranks.tolist()), (1 - rank // 2, 2, [2, 0]))
        self.assertRaisesRegex(ValueError, "already used", reconfigure, 1, handles)


if __name__ == "__main__":
    unittest.main()
