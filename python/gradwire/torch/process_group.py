# SPDX-License-Identifier: MIT
"""Maps the methods of PyTorch's ProcessGroup to the operations of libgradwire."""
import atexit
from datetime import timedelta
from typing import Any, TypeAlias

import torch
from torch import Tensor
from torch import distributed as dist

from .._binding import ANY_SOURCE
from .._communicator import Block, Communicator, Side
from ..errors import InputError
from . import _rendezvous
from ._work import Completer, Work, read

Tensors: TypeAlias = Tensor | list[Tensor]
# PyTorch's methods take an options object, or in their short forms just a ReduceOp or a root rank.
Options = Any


def _listed(tensors: Tensors) -> list[Tensor]:
    return [tensors] if isinstance(tensors, Tensor) else tensors


def _only(tensors: Tensors) -> Tensor:
    if len(_listed(tensors)) != 1:
        raise InputError(f"got {len(tensors)} tensors; expected one for each call")
    return _listed(tensors)[0]


def _per_rank(tensors: list[Any]) -> list[Tensor]:
    return [tensor for entry in tensors for tensor in _listed(entry)]


def _reduction(opts: Options) -> str:
    op = getattr(opts, "reduceOp", opts)
    return "sum" if op is None else str(getattr(op, "op", op).name).lower().replace("product", "prod")


def _root(opts: Options) -> int:
    return int(getattr(opts, "rootRank", opts or 0))


class ProcessGroup(dist.ProcessGroup):
    """What init_process_group("gradwire") and new_group return."""

    def __init__(self, store: dist.Store, rank: int, size: int, timeout: timedelta) -> None:
        super().__init__(rank, size)  # type: ignore[call-arg, arg-type]  # the stub lacks this form
        seconds = timeout.total_seconds()
        self._store, self._name, self._description, self._equal_shares = store, "", "", [1] * size
        route_to = _rendezvous.find_route(store, rank, size, seconds)
        self._communicator = Communicator(rank, size, route_to=route_to, timeout=seconds)
        try:
            self._communicator.connect(_rendezvous.exchange(store, rank, size, self._communicator.address, seconds))
        except BaseException:
            self._communicator.close()
            raise
        self._completer = Completer()
        atexit.register(self._close)  # the completer must not be inside PyTorch when the interpreter ends

    def shutdown(self) -> None:
        try:
            self._completer.finish()
        finally:
            self._close()

    def _close(self) -> None:
        atexit.unregister(self._close)
        self._communicator.close()
        self._completer.close()

    def abort(self) -> None:
        self._communicator.abort()
        self._close()

    # The base class keeps these in a C++ backend, which this group does not have.

    def getBackendName(self) -> str:
        return "gradwire"

    def getGroupName(self) -> str:
        return self._name

    def setGroupName(self, name: str) -> None:
        self._name = name

    def getGroupDesc(self) -> str:
        return self._description

    def setGroupDesc(self, description: str) -> None:
        self._description = description

    def get_group_store(self) -> dist.Store:
        return self._store

    def _work(self, result: Tensors) -> Work:
        self._completer.wait_for_hooks()
        return Work(self._completer, _listed(result))

    def _start(self, work: Work, operation: str, source: Side, target: Side, opts: Options, **options: Any) -> Work:
        timeout = getattr(opts, "timeout", None)  # negative if not set
        if timeout and timeout.days >= 0:
            options["timeout"] = timeout.total_seconds()
        work.add(self._communicator.start(operation, source, target, **options))
        return work

    # PyTorch's stub overloads some methods with short forms. Those marked "override" have one signature instead, with
    # different parameter names and no `timeout`; torch.distributed passes an options object, by position.

    def allreduce(self, tensors: Tensors, opts: Options = None, *,  # type: ignore[override]
                  op: Options = None) -> Work:
        return self.allreduce_coalesced([_only(tensors)], opts if op is None else op)

    def allreduce_coalesced(self, tensors: list[Tensor], opts: Options = None) -> Work:
        work = self._work(tensors)
        for tensor in tensors:
            if tensor.is_sparse:
                self._allreduce_sparse(tensor, opts)
            else:
                block = work.write(tensor)
                self._start(work, "all_reduce", block, block, opts, reduction=_reduction(opts))
        return work

    def allreduce_compressed(self, tensor: Tensor, codec: str | None, residual: Tensor | None = None, *,
                             compress_totals: bool = False) -> Work:
        """Averages a float32 tensor in place. `residual` carries the compression error to the next call."""
        work = self._work(tensor)
        block = work.write(tensor)
        return self._start(work, "all_reduce", block, block, None, reduction="avg", codec=codec,
                           residual=None if residual is None else work.write(residual), compress_totals=compress_totals)

    def _allreduce_sparse(self, tensor: Tensor, opts: Options) -> None:
        """Gathers all entries and adds them in rank order. Blocks, because the sizes must be known first."""
        if _reduction(opts) != "sum":
            raise InputError(f"cannot take the {_reduction(opts)} of sparse tensors (allowed: sum)")
        own = tensor.detach().coalesce()
        counts = torch.empty(self.size(), dtype=torch.int64)
        self.all_gather_single(counts, torch.tensor([len(own.values())]), opts).wait()
        indices = [own.indices().new_empty(own.sparse_dim(), count) for count in counts.tolist()]
        values = [own.values().new_empty(count, *own.values().shape[1:]) for count in counts.tolist()]
        self.allgather_coalesced([list(pair) for pair in zip(indices, values, strict=True)],
                                 [own.indices(), own.values()], opts).wait()
        total = torch.sparse_coo_tensor(torch.cat(indices, 1), torch.cat(values), own.shape, check_invariants=True)
        with torch.no_grad():
            tensor.copy_(total.coalesce())

    def reduce(self, tensors: Tensors, opts: Options = None) -> Work:  # type: ignore[override]
        work = self._work(tensors)
        block = work.write(_only(tensors))
        return self._start(work, "reduce", block, block, opts, peer=_root(opts),
                           reduction=_reduction(getattr(opts, "reduceOp", None)))

    def broadcast(self, tensors: Tensors, opts: Options = None, *,  # type: ignore[override]
                  root: int | None = None) -> Work:
        work, peer = self._work(tensors), _root(opts) if root is None else root
        block = read(_only(tensors)) if peer == self.rank() else work.write(_only(tensors))
        return self._start(work, "broadcast", None, block, opts, peer=peer)

    def allgather(self, outputs: list[Any], inputs: Tensors, opts: Options = None) -> Work:
        return self.allgather_coalesced([[output] for output in _per_rank(outputs)], [_only(inputs)], opts)

    def allgather_coalesced(self, outputs: list[list[Tensor]], inputs: list[Tensor], opts: Options = None) -> Work:
        """outputs[r][i] receives inputs[i] of rank r."""
        work = self._work(_per_rank(outputs))
        for tensor, *gathered in zip(inputs, *outputs, strict=True):
            self._start(work, "all_gather", read(tensor), list(map(work.write, gathered)), opts)
        return work

    def all_gather_single(self, output: Tensor, input: Tensor, opts: Options = None) -> Work:
        return self.all_gather_single_coalesced([output], [input], opts)

    def all_gather_single_coalesced(self, outputs: list[Tensor], inputs: list[Tensor], opts: Options = None) -> Work:
        work = self._work(outputs)
        for output, tensor in zip(outputs, inputs, strict=True):
            self._start(work, "all_gather", read(tensor), work.write(output).split(self._equal_shares), opts)
        return work

    def reduce_scatter(self, outputs: Tensors, inputs: list[Any], opts: Options = None) -> Work:  # type: ignore[override]
        work = self._work(outputs)
        return self._start(work, "reduce_scatter", list(map(read, _per_rank(inputs))), work.write(_only(outputs)),
                           opts, reduction=_reduction(opts))

    def reduce_scatter_single(self, output: Tensor, input: Tensor, opts: Options = None) -> Work:
        return self.reduce_scatter_single_coalesced([output], [input], opts)

    def reduce_scatter_single_coalesced(self, outputs: list[Tensor], inputs: list[Tensor],
                                        opts: Options = None) -> Work:
        work = self._work(outputs)
        for output, tensor in zip(outputs, inputs, strict=True):
            self._start(work, "reduce_scatter", read(tensor).split(self._equal_shares), work.write(output), opts,
                        reduction=_reduction(opts))
        return work

    def gather(self, outputs: list[Any], inputs: Tensors, opts: Options = None) -> Work:  # type: ignore[override]
        work = self._work(_per_rank(outputs))
        blocks = list(map(work.write, _per_rank(outputs))) if self.rank() == _root(opts) else None
        return self._start(work, "gather", read(_only(inputs)), blocks, opts, peer=_root(opts))

    def scatter(self, outputs: Tensors, inputs: list[Any], opts: Options = None) -> Work:  # type: ignore[override]
        work = self._work(outputs)
        blocks = list(map(read, _per_rank(inputs))) if self.rank() == _root(opts) else None
        return self._start(work, "scatter", blocks, work.write(_only(outputs)), opts, peer=_root(opts))

    def alltoall(self, outputs: list[Tensor], inputs: list[Tensor], opts: Options = None) -> Work:
        work = self._work(outputs)
        return self._start(work, "all_to_all", list(map(read, inputs)), list(map(work.write, outputs)), opts)

    def _split_rows(self, block: Block, rows: int, sizes: list[int]) -> list[Block]:
        sizes = list(map(int, sizes)) or [rows // self.size()] * self.size()
        if sum(sizes) != rows or min(sizes) < 0:
            raise InputError(f"cannot split {rows} rows into parts of sizes {sizes}")
        return block.split(sizes)

    def all_to_all_single(self, output: Tensor, input: Tensor, output_sizes: list[int], input_sizes: list[int],
                          opts: Options = None) -> Work:
        work = self._work(output)
        return self._start(work, "all_to_all", self._split_rows(read(input), len(input), input_sizes),
                           self._split_rows(work.write(output), len(output), output_sizes), opts)

    def barrier(self, opts: Options = None) -> Work:
        return self._start(self._work([]), "barrier", None, None, opts)

    def send(self, tensors: list[Tensor], destination: int, tag: int) -> Work:
        return self._start(Work(None, tensors), "send", read(_only(tensors)), None, None, peer=destination, tag=tag)

    def recv(self, tensors: list[Tensor], source: int, tag: int) -> Work:
        work = Work(None, tensors)
        return self._start(work, "receive", None, work.write(_only(tensors)), None, peer=source, tag=tag)

    def recv_anysource(self, tensors: list[Tensor], tag: int) -> Work:
        return self.recv(tensors, ANY_SOURCE, tag)

    # PyTorch's earlier names. Its stub names their parameters differently.
    _allgather_base = all_gather_single
    _reduce_scatter_base = reduce_scatter_single  # type: ignore[assignment]
    allgather_into_tensor_coalesced = all_gather_single_coalesced  # type: ignore[assignment]
    reduce_scatter_tensor_coalesced = reduce_scatter_single_coalesced  # type: ignore[assignment]
    alltoall_base = all_to_all_single  # type: ignore[assignment]
