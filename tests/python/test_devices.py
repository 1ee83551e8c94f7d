# SPDX-License-Identifier: MIT
"""Tensors on the stand-in accelerator must give the bits of tensors on the CPU."""
import faulthandler
import functools
import gc
import signal
import threading
import unittest
import warnings
import weakref
from unittest import mock

import gradwire.torch
import torch
from gradwire.torch import _staging
from gradwire.torch._backend import _cutting, _staged_calls
from test_torch import BATCHES, TIMEOUT, network, on_ranks, train
from torch import distributed as dist
from torch.distributed.algorithms.ddp_comm_hooks import default_hooks
from torch.distributed.fsdp import fully_shard
from torch.distributed.pipelining import PipelineStage, Schedule1F1B
from torch.nn.parallel import DistributedDataParallel
from torch.testing import assert_close

TWO = (0, 0)
HAS_PYTHON_BACKENDS = torch.__version__ >= "2.14"
all_gather_single = getattr(dist, "all_gather_single", None) or dist.all_gather_into_tensor
reduce_scatter_single = getattr(dist, "reduce_scatter_single", None) or dist.reduce_scatter_tensor


def load_standin():
    """Only in the ranks: the other tests of this process must not see an accelerator."""
    import standin
    return standin


def operations(rank, device):
    def values(offset=0):  # the device has not computed them yet when the call is made
        return torch.arange(8.0).to(device) * (rank + 2) + offset

    def outputs():
        return [torch.empty(8, device=device) for _ in range(2)]

    def overwritten(count=8):  # by a kernel that must run before the result arrives
        return torch.empty(count, device=device).fill_(-1)

    def after(function, output, *arguments, **options):
        function(output, *arguments, **options)
        return output

    peer, gathered, residual = 1 - rank, outputs() if rank else None, values(0.25)
    dist.gather(values(), gathered, 1)
    dist.group.WORLD.allreduce_compressed(compressed := values(0.1), "int8", residual).wait()
    for work in dist.batch_isend_irecv([dist.P2POp(dist.isend, values(), peer),
                                        dist.P2POp(dist.irecv, exchanged := overwritten(), peer)]):
        work.wait()
    if rank:
        assert dist.recv(passed := overwritten()) == 0
    else:
        dist.send(passed := values(), 1)
    dist.group.WORLD.allreduce_coalesced(coalesced := [values(), values(1)]).wait()
    return [gathered or [], compressed, residual, exchanged, passed, coalesced,
            after(dist.all_reduce, values()),
            after(dist.all_reduce, values().bfloat16(), dist.ReduceOp.MAX),
            after(dist.all_reduce, values().view(2, 4)[:, ::2]),
            after(dist.all_reduce, values()[:0]),
            after(dist.reduce, values(), 1),
            after(dist.broadcast, values(), 1),
            after(dist.all_gather, outputs(), values()),
            after(all_gather_single, overwritten(16), values()),
            after(dist.reduce_scatter, overwritten(), [values(), values(1)]),
            after(reduce_scatter_single, overwritten(4), values()),
            after(dist.scatter, overwritten(), [values(), values(1)] if rank else None, 1),
            after(dist.all_to_all, outputs(), [values(), values(1)]),
            after(dist.all_to_all_single, overwritten(6 + 4 * rank), values(), [3 + 2 * rank] * 2, [3, 5])]


def shrink_pieces():
    _cutting.WHOLE_LEN_MAX, _cutting.PIECE_LEN, _cutting.PIECE_LEN_MIN = 4096, 1024, 512
    _staged_calls.PINNED_LEN_MAX = 4 * 4096
    _staging.PIECE_FLOATS = 256


def chained(rank, device):
    """Returns the results of calls that use a pending call's tensor, or the memory beside it."""
    def start(function, *tensors):
        works.append(function(*tensors, async_op=True))

    works, twice, strided, source = [], *(torch.full((8,), rank + 1.0, device=device) for _ in range(3))
    part, whole = torch.zeros(4, device=device), torch.zeros(8, device=device)
    start(dist.all_reduce, twice)
    dist.all_reduce(twice[2:])
    start(dist.all_reduce, strided[::2])
    start(dist.all_reduce, strided[:2])
    start(reduce_scatter_single, part, source)
    start(dist.all_reduce, source)
    start(all_gather_single, whole, part)
    for work in works:
        work.wait()
    beside = torch.ones(4, device=device)
    if rank:  # Rank 0 cannot finish its first sum before it has started the second.
        dist.recv(torch.empty(1), 0)
    works = [dist.all_reduce(half, async_op=True) for half in beside.split(2)]
    if not rank:
        dist.send(torch.ones(1), 1)
    for work in works:
        work.wait()
    return [each.tolist() for each in (twice, strided, source, whole, beside)]


class PinnedMemory:
    """Follows the pinned buffers, with their lengths rounded up as by PyTorch's allocator."""

    def __init__(self):
        self.peak, self._lengths, self._allocate = 0, {}, _staging.host_buffer
        _staging.host_buffer = self._host_buffer

    def _host_buffer(self, tensor):
        buffer = self._allocate(tensor)
        self._lengths[id(buffer)] = 1 << (buffer.nbytes - 1).bit_length()
        weakref.finalize(buffer, self._lengths.pop, id(buffer))
        self.peak = max(self.peak, sum(self._lengths.copy().values()))
        return buffer


def check_long_operations(rank, device):
    """Each tensor is longer than all pinned memory. The sum of two terms has only one order."""
    count, peer = 6001, 1 - rank
    terms = torch.rand(2, 2, count, generator=torch.Generator().manual_seed(1))  # (rank, block, element)
    firsts, total, pending = terms[:, 0], terms.sum(0), []

    def on_device(values):  # the device has not computed them yet when the call is made
        return values.to(device) * 1

    def empty(*shape):
        return torch.empty(shape, device=device).fill_(-1)

    def strided(values):
        return on_device(torch.stack([values, values], -1))[..., 0]

    def start(expected, function, output, *arguments):
        pending.append((function(output, *arguments, async_op=True), output, expected))

    start(total, dist.all_reduce, on_device(terms[rank]))
    start(terms.amax(0), dist.all_reduce, (strided if rank else on_device)(terms[rank]), dist.ReduceOp.MAX)
    start(total if rank else terms[0], dist.reduce, on_device(terms[rank]), 1)
    start(terms[1], dist.broadcast, on_device(terms[rank]), 1)
    start(terms[0].bfloat16(), dist.broadcast, strided(terms[rank].bfloat16()), 0)
    start(firsts.flatten(), all_gather_single, empty(2 * count), strided(firsts[rank]))
    start(total[rank], reduce_scatter_single, empty(count), on_device(terms[rank].flatten()))
    uneven = [slice(0, 7), slice(7, count)]
    start([firsts[r, uneven[r]] for r in range(2)], dist.all_gather, [empty(7), empty(count - 7)],
          on_device(firsts[rank, uneven[rank]]))
    start(total[0, uneven[rank]], dist.reduce_scatter, empty(count - 7 if rank else 7),
          [on_device(firsts[rank, part]) for part in uneven])
    for first in (rank * count, 300):  # in place, as in FSDP, and overlapping at a different offset
        shared = empty(2 * count)
        start(firsts.flatten(), all_gather_single, shared, shared[first:first + count].copy_(firsts[rank]))
        shared = on_device(terms[rank].flatten())
        start(total[rank], reduce_scatter_single, shared[first:first + count], shared)
    start(terms[:, rank], dist.all_to_all_single, empty(2, count), on_device(terms[rank]))
    start(terms[1, rank], dist.scatter, empty(count), list(on_device(terms[1])) if rank else None, 1)
    gathered = list(empty(2, count)) if rank else []
    pending.append((dist.gather(on_device(firsts[rank]), gathered, 1, async_op=True), gathered, list(firsts) * rank))
    for own, expected in zip(terms[rank].flatten().split(700), total.flatten().split(700), strict=True):
        start(expected, dist.all_reduce, on_device(own))  # as DDP's buckets
    rounded = terms.bfloat16().float()
    mean, residual = on_device(terms[rank]), on_device(torch.zeros(2, count))
    work = dist.group.WORLD.allreduce_compressed(mean, "bf16", residual)
    pending.append((work, [mean, residual], [rounded.sum(0) / 2, terms[rank] - rounded[rank]]))
    pending.append((dist.irecv(received := empty(2, count), peer), received, terms[peer]))
    dist.send(on_device(terms[rank]), peer)
    for work, output, expected in pending:
        work.wait()
        assert_close(output, expected, rtol=0, atol=0, check_device=False)


def ddp(rank, device, hook=None):
    model = DistributedDataParallel(network(2 + rank).to(device), bucket_cap_mb=0.001)
    if hook:
        model.register_comm_hook(None, hook)
    return train(model, BATCHES[:3, rank].to(device))


def fsdp2(rank, device):
    model, mesh = network().to(device), dist.device_mesh.init_device_mesh(device, (2,))
    for module in (model[0], model[2], model):
        fully_shard(module, mesh=mesh)
    return [shard.to_local() for shard in train(model, BATCHES[:3, rank].to(device))]


def pipeline(rank, device):
    part, batch = (network()[2:] if rank else network()[:2]).to(device), BATCHES[0, 0].to(device)
    schedule = Schedule1F1B(PipelineStage(part, rank, 2, torch.device(device)), 2, torch.nn.functional.mse_loss)
    schedule.step(target=batch) if rank else schedule.step(batch)
    return [parameter.grad for parameter in part.parameters()]


def assert_same_bits(case, rank, device):
    assert_close(case(rank, device), case(rank, "cpu"), rtol=0, atol=0, check_device=False)


class DeviceTest(unittest.TestCase):
    @on_ranks(TWO)
    def test_results_equal_those_on_the_cpu(self, rank):
        load_standin()
        hooked = functools.partial(ddp, hook=default_hooks.fp16_compress_hook)
        for case in (operations, ddp, hooked, fsdp2, pipeline):
            assert_same_bits(case, rank, "standin")
        for case in (operations, ddp):
            assert_same_bits(case, rank, "standin" if rank else "cpu")
        in_order = [[3] * 2 + [6] * 6, [6, 3] + [3, rank + 1] * 3, [3] * 8, [3] * 8, [2] * 4]
        self.assertEqual([chained(rank, "standin"), chained(rank, "cpu")], [in_order] * 2)
        torch.accelerator.set_stream(torch.Stream("standin"))
        for case in (operations, hooked):
            assert_same_bits(case, rank, "standin")

    @on_ranks(TWO)
    def test_staging(self, rank):
        standin = load_standin()
        gc.disable()
        first, last, on_cpu = torch.ones(3, device="standin"), torch.ones(5, device="standin"), torch.ones(4)
        pageable = standin.pageable_copies()

        # Calls return while the device is busy, and a CPU tensor does not overtake.
        mark, device_is_done = _staging.mark, threading.Event()
        busy = type("Event", (), {"synchronize": device_is_done.wait})
        _staging.mark = lambda devices: [busy, *mark(devices)] if rank and devices else mark(devices)
        works = [dist.all_reduce(tensor, async_op=True) for tensor in (first, on_cpu, last)]
        self.assertFalse(rank and works[1].is_completed())
        device_is_done.set()
        works[2].get_future().wait()  # delivers the earlier results too
        self.assertEqual(standin.pageable_copies(), pageable)
        self.assertEqual([tensor.tolist() for tensor in (first, on_cpu, last)], [[2] * 3, [2] * 4, [2] * 5])

        self.assertRaisesRegex(ValueError, "expected one dtype", all_gather_single, last[:2], first[:1].int())
        self.assertRaisesRegex(ValueError, r"on meta \(allowed: cpu, standin", dist.all_reduce, first.to("meta"))
        dist.barrier()
        dist.destroy_process_group()
        del works
        gc.collect()
        self.assertEqual(standin.pinned_buffers(), 0)  # all are back with the allocator

        dist.init_process_group("gradwire", store=self.store, rank=rank, world_size=2, timeout=TIMEOUT,
                                device_id=standin.DEVICE)
        dist.all_reduce(first, group=(group := dist.new_group()))
        dist.barrier(group, device_ids=[0])
        self.assertEqual(first.tolist(), [4] * 3)

    @on_ranks(TWO)
    def test_long_operations_pass_through_bounded_pinned_memory(self, rank):
        standin = load_standin()
        shrink_pieces()
        pinned = PinnedMemory()
        for device in ("standin", "standin" if rank else "cpu", "cpu"):
            check_long_operations(rank, device)
        ring_len = (_staging.PIECES_IN_FLIGHT + 1) * 1024  # for the caller and for each of the two starting threads
        self.assertLessEqual(pinned.peak, _staged_calls.PINNED_LEN_MAX + 3 * ring_len)

        # A call is in the network when its first piece is on the host, and it returns pieces before it takes the last.
        communicator, own = dist.group.WORLD._communicator, torch.ones(2 * 8192, device="standin")
        start, copied = communicator.start, []

        def start_and_note(*arguments, **options):
            copied.append((standin.downloaded_len(), standin.uploaded_len()))
            return start(*arguments, **options)

        for function, arguments in ((dist.all_reduce, ()), (dist.reduce, (1,)), (dist.broadcast, (0,)),
                                    (all_gather_single, (own[:8192].clone(),)),
                                    (reduce_scatter_single, (own.repeat(2),))):
            pinned.peak, pageable = 0, standin.pageable_copies()
            with mock.patch.object(communicator, "start", start_and_note):
                function(own, *arguments)
            announcement, first, *_, last = torch.tensor(copied)
            downloaded, uploaded = (last - announcement).tolist()
            self.assertEqual(downloaded > 0, function is not dist.broadcast or rank == 0)
            self.assertEqual(uploaded > 0, function not in (dist.reduce, dist.broadcast) or rank == 1)
            self.assertLessEqual((first - announcement).sum(), 2 * 1024)
            self.assertLessEqual(pinned.peak, _staged_calls.PINNED_LEN_MAX)
            self.assertEqual(standin.pageable_copies(), pageable)
            copied.clear()

        if rank:  # The send must pass the all-reduce, which cannot end before it.
            work = dist.all_reduce(own, async_op=True)
            dist.send(torch.ones(2, device="standin"), 0)
            work.wait()
        else:
            dist.recv(note := torch.zeros(2, device="standin"), 1)
            dist.all_reduce(own)
            self.assertEqual(note.tolist(), [1, 1])

    @on_ranks(TWO)
    def test_long_operations_report_their_failures(self, rank):
        load_standin()
        shrink_pieces()
        calls = (lambda own, group: dist.all_reduce(own, group=group),
                 lambda own, group: dist.broadcast(own, 0, group),
                 lambda own, group: all_gather_single(own.repeat(2), own, group))
        # The lengths differ by a whole piece, within the last piece, and so that one rank's call is like a piece.
        for call, counts in zip(calls * 2, ((2048, 2304), (2049, 2050), (2048, 256), (2048, 256), (2048, 2304),
                                            (2049, 2050)), strict=True):
            with self.assertRaises(gradwire.MismatchError) as caught:
                call(torch.ones(counts[rank], device="standin"), dist.new_group())
            if counts[rank] > 256:
                self.assertIn(f"has {counts[rank]} elements", caught.exception.__notes__[0])
            dist.barrier()
        own = torch.ones(4096, device="standin")
        self.assertRaisesRegex(ValueError, "2000 elements in `in` but 2048", all_gather_single, own, own[:2000].clone())

        # The peer must not take the second call for the first.
        download, failures = _staging.download, [RuntimeError("out of memory")] * rank

        def download_or_fail(tensor):
            if failures:
                raise failures.pop()
            return download(tensor)

        _staging.download, group = download_or_fail, dist.new_group()
        first, second = (dist.all_reduce(part, group=group, async_op=True) for part in own[:8].split(4))
        self.assertRaisesRegex(gradwire.Error, "out of memory" if rank else "rank 1", first.wait)
        self.assertRaises(gradwire.Error, second.wait)
        dist.barrier()

    @on_ranks(TWO)
    def test_a_result_that_was_not_written_back_is_no_success(self, _rank):
        load_standin()
        for device in ("standin", "cpu"):
            work = dist.all_reduce(torch.ones(1, device=device).expand(4), async_op=True)
            dist.barrier()  # The error stays with its work.
            for _ in range(2):
                self.assertRaisesRegex(gradwire.Error, "cannot write the result.*more than one element", work.wait)
            self.assertFalse(work.is_success())

        values = torch.ones(3, device="standin")
        work = dist.all_reduce(values, async_op=True)
        with mock.patch.object(_staged_calls.HostCopies, "upload", side_effect=KeyboardInterrupt):
            self.assertRaises(KeyboardInterrupt, work.wait)
        work.wait()
        self.assertEqual(values.tolist(), [2] * 3)

    @on_ranks(TWO)
    def test_ctrl_c_ends_a_backward_pass_that_waits_for_a_silent_peer(self, rank):
        load_standin()
        signal.signal(signal.SIGINT, signal.default_int_handler)  # A test runner may have ignored it.
        register = faulthandler.register

        def press_when_watched(*arguments, **options):
            register(*arguments, **options)
            signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)

        for case in ("ddp", "hook", "all_reduce"):
            group = dist.new_group()
            model = torch.nn.Linear(16, 2).to("standin")
            if case == "all_reduce":
                model.weight.register_hook(lambda gradient, group=group: dist.all_reduce(gradient.clone(), group=group))
            else:
                model = DistributedDataParallel(model, process_group=group)
            if case == "hook":
                model.register_comm_hook(group, default_hooks.fp16_compress_hook)
            loss = model(BATCHES[0, rank].to("standin")).sum()
            if rank == 0:
                with mock.patch.object(faulthandler, "register", press_when_watched):
                    self.assertRaises(KeyboardInterrupt, loss.backward)
                self.assertFalse(faulthandler.unregister(signal.SIGINT))
            dist.barrier()
            group.abort()

    @on_ranks(TWO, GLOO_SOCKET_IFNAME="lo")
    def test_a_group_of_two_backends(self, rank):
        load_standin()
        with warnings.catch_warnings(record=True) as warned:
            warnings.simplefilter("always")
            groups = [dist.new_group(backend=name) for name in ("cpu:gloo,standin:gradwire", "cpu:gradwire,cuda:gloo")]
        self.assertEqual(sum("needs PyTorch 2.14" in str(entry.message) for entry in warned),
                         0 if HAS_PYTHON_BACKENDS else 2)
        if HAS_PYTHON_BACKENDS:
            self.assertEqual([group._get_backend(torch.device("cpu")).name() for group in groups], ["gloo", "gradwire"])
        else:
            self.assertIsInstance(groups[0], gradwire.torch.ProcessGroup)
        gc.collect()
        for group, device in ((groups[0], "standin"), (groups[0], "cpu"), (groups[1], "cpu")):
            model = DistributedDataParallel(network(2 + rank).to(device), process_group=group)
            assert_close(train(model, BATCHES[:3, rank].to(device)), ddp(rank, "cpu"), check_device=False)
            dist.barrier(group)


if __name__ == "__main__":
    unittest.main()
