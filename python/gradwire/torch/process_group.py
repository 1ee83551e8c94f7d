# SPDX-License-Identifier: MIT
"""Maps the methods of PyTorch's ProcessGroup to the operations of libgradwire."""
import atexit
import functools
import secrets
from datetime import timedelta
from typing import Any, NamedTuple, TypeAlias

import torch
from torch import Tensor
from torch import distributed as dist

from .._binding import ANY_SOURCE
from .._communicator import Block, Request, Side
from ..errors import Error, InputError
from . import _internals, _staging
from ._backend import _cutting, _rendezvous
from ._backend._borrowed import Use
from ._backend._staged_calls import Deferred, HostCopies, Starter, tensor_of
from ._backend._work import Completer, PlainWork, Work, block_of, native_dtype

Tensors: TypeAlias = Tensor | list[Tensor]
# PyTorch's methods take an options object, or in their short forms a ReduceOp, a root rank or a timeout in its place.
Options = Any
_SUM = dist.ReduceOp.SUM


class _ShortForm(NamedTuple):
    """The arguments of a short form, under their names in an options object."""

    timeout: timedelta | None
    reduceOp: Options
    rootRank: int


def _options(opts: Options, timeout: timedelta | None, op: Options = None, root: int | None = None) -> Options:
    if hasattr(opts, "timeout"):
        return opts
    if isinstance(opts, timedelta):
        timeout = opts
    elif isinstance(opts, int):
        root = opts
    elif opts is not None:
        op = opts
    return _ShortForm(timeout, op, root or 0)


def _timeout_s(opts: Options) -> float | None:
    timeout: timedelta | None = getattr(opts, "timeout", None)  # negative if not set
    return timeout.total_seconds() if timeout and timeout.days >= 0 else None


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


@_internals.never_compiled
@_internals.with_private_group_methods
class ProcessGroup(dist.ProcessGroup):
    """What init_process_group("gradwire") and new_group return."""

    # The group is its own backend; see `get_backend`.
    supports_splitting = supports_coalescing = supports_time_estimate = supports_shrinking = False
    supports_reconfigure = True

    def __init__(self, store: dist.Store, rank: int, size: int, timeout: timedelta, *, connect: bool = True) -> None:
        """Without `connect`, the group has no members until `reconfigure`."""
        super().__init__(rank, size)  # the stub lacks this form
        self._store, self._name, self._description = store, "", ""
        self._rank, self._size, self._timeout = rank, size, timeout
        self._handle, self._connected = secrets.token_hex(16), False
        self._used_uuids: set[int] = set()
        if connect:
            self._connect(store, rank, size, timeout)

    def _connect(self, store: dist.Store, rank: int, size: int, timeout: timedelta) -> None:
        seconds = timeout.total_seconds()
        self._communicator = _rendezvous.connect(store, rank, size, seconds)
        self._rank, self._size, self._equal_shares = rank, size, [1] * size
        # A send must not wait behind the pieces of a collective, which its receiver may begin only afterwards.
        self._starter, self._message_starter = Starter(self._communicator.abort), Starter(self._communicator.abort)
        self._completer, self._connected = Completer(), True
        atexit.register(self._close)  # the completer must not be inside PyTorch when the interpreter ends

    def shutdown(self) -> None:
        try:
            if self._connected:
                self._completer.finish()
        finally:
            self._close()

    def _close(self) -> None:
        atexit.unregister(self._close)
        if self._connected:
            self._communicator.close()
            self._starter.close()
            self._message_starter.close()
            self._completer.close()

    def abort(self) -> None:
        if self._connected:
            self._communicator.abort()
        self._close()

    def set_timeout(self, timeout: timedelta) -> None:
        """For the calls that this rank starts from now on."""
        if self._connected:
            self._communicator.set_timeout(timeout.total_seconds())
        self._timeout = timeout

    def get_reconfigure_handle(self) -> str:
        return self._handle

    def reconfigure(self, opts: Options) -> Work:
        """Connects the owners of `opts.handles` as the new members, before it returns. Pending work fails."""
        handles = sorted(opts.handles) if isinstance(opts.handles, set) else list(opts.handles)
        if self._handle not in handles or len(set(handles)) != len(handles):
            raise InputError(f"got the handles {handles}; expected distinct ones that include our own, {self._handle}")
        if opts.uuid in self._used_uuids:
            raise InputError(f"the uuid {opts.uuid} was already used; expected a new one for each reconfiguration")
        self._used_uuids.add(opts.uuid)
        self._close()
        self._connected = False
        store = dist.PrefixStore(f"reconfigure/{opts.uuid}", self._store)
        self._connect(store, handles.index(self._handle), len(handles), opts.timeout or self._timeout)
        self.set_timeout(self._timeout)  # that of `opts` is only for connecting
        return Work(None, [])

    # The base class keeps these in a C++ backend, which does none of this group's work.

    def getBackendName(self) -> str:
        return "gradwire"

    def getRank(self) -> int:
        return self._rank

    def getSize(self) -> int:
        return self._size

    def device_types(self) -> list[torch.device]:
        return list(map(torch.device, _staging.device_types()))

    def get_backend(self, device: torch.device) -> Any:
        if device.type not in _staging.device_types():
            raise Error(f"the group has no backend for {device.type} (allowed: {', '.join(_staging.device_types())})")
        return self

    def get_error(self) -> Any:
        """As in Gloo, errors are reported only by the work that failed."""
        return _internals.no_error()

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

    def _work(self, result: Tensors, *, ordered: bool = True) -> Work:
        if not self._connected:
            raise Error("the group has no members yet; call torch.distributed._reconfigure")
        if ordered:
            self._completer.wait_for_hooks()
        return Work(self._completer if ordered else None, _listed(result))

    def _add(self, work: Work, operation: str, source: Side, target: Side, opts: Options, *,
             residual: Block | None = None, **options: Any) -> None:
        if _internals.is_profiling():
            work.profile(f"gradwire:{operation}")
        options["timeout"] = _timeout_s(opts)
        may_cut = operation in _cutting.OPERATIONS and not options.get("codec") and residual is None
        if may_cut and _cutting.piece_len(source, target, self._rank, self._size):
            self._add_in_pieces(work, operation, source, target, options)
        else:
            self._submit(work, operation, (source, target, residual), options)

    def _add_in_pieces(self, work: Work, operation: str, source: Side, target: Side, options: dict[str, Any]) -> None:
        """A first call with a byte for each piece makes the library notice ranks whose tensors differ in length."""
        def apart_from_target(block: Block) -> Block:
            return work.read(tensor_of(block).clone()) if _cutting.is_shifted_onto(block, target) else block

        piece_len = _cutting.piece_len(source, target, self._rank, self._size)
        longest = max(_cutting.blocks_in(source) + _cutting.blocks_in(target), key=lambda block: block.nbytes)
        firsts = range(0, longest.nbytes, piece_len)
        work.pieces_note = (f"This rank's {operation} has {longest.nbytes // longest.itemsize} elements in its "
                            f"longest block. They travel in pieces of {piece_len // longest.itemsize}, after an "
                            "all_reduce with one uint8 for each piece")
        source = _cutting.map_blocks(apart_from_target, source)
        announcement = block_of(torch.zeros(len(firsts), dtype=torch.uint8, device="cpu"))
        self._submit(work, "all_reduce", (announcement, announcement, None),
                     {"reduction": "max", "timeout": options["timeout"]})
        for first in firsts:
            piece = functools.partial(_cutting.range_of, first=first, length=piece_len)
            sides = _cutting.map_blocks(piece, source), _cutting.map_blocks(piece, target), None
            self._submit(work, operation, sides, options)

    def _submit(self, work: Work, operation: str, sides: tuple[Side, Side, Block | None],
                options: dict[str, Any]) -> None:
        """`sides` has the source, the target and the residual of one call of the library."""
        communicator, starter = self._communicator, self._starter if work.is_ordered else self._message_starter

        def start(source: Side, target: Side, residual: Block | None) -> Request:
            return communicator.start(operation, source, target, residual=residual, **options)

        if work.devices or starter.busy:
            communicator.check_process()
            request = Deferred(_staging.mark(work.devices), HostCopies(sides, may_pin=work.is_ordered), start)
            starter.submit(request)
            work.requests.append(request)
        else:
            work.requests.append(start(*sides))

    def _start(self, work: Work, operation: str, source: Side, target: Side, opts: Options, **options: Any) -> Work:
        self._add(work, operation, source, target, opts, **options)
        return work.started()

    # PyTorch's stub overloads some methods with short forms. Those marked "override" have one signature instead, with
    # different parameter names; torch.distributed passes an options object, by position.

    def allreduce(self, tensors: Tensors, opts: Options = None,  # type: ignore[override]
                  timeout: timedelta | None = None, *, op: Options = None) -> Work:
        if type(opts) is dist.AllreduceOptions and type(tensors) is list and len(tensors) == 1:
            work = self._sum_directly(tensors[0], opts)
            if work is not None:
                return work
        return self.allreduce_coalesced([_only(tensors)], _options(opts, timeout, op))

    def _sum_directly(self, tensor: Tensor, opts: Options) -> Work | None:
        """Starts the usual kind of call, or returns None. The general path takes longer than a small call's trip."""
        dtype = native_dtype(tensor)
        is_usual = self._connected and opts.reduceOp == _SUM and opts.timeout.days < 0
        if dtype is None or not is_usual or _internals.in_backward() or _internals.is_profiling():
            return None
        self._completer.wait_for_hooks()
        if self._starter.busy or tensor.nbytes > _cutting.WHOLE_LEN_MAX:
            return None
        will_wait, uses = not getattr(opts, "asyncOp", True), []
        if self._completer.borrowed or not will_wait:
            uses = [Use.of(tensor, is_written=True)]
            self._completer.wait_for_users(uses[0])
        request = self._communicator.start_sum(tensor.data_ptr(), tensor.numel(), dtype, tensor.untyped_storage(),
                                               will_wait=will_wait)
        return PlainWork(self._completer, [tensor], request, uses)

    def allreduce_coalesced(self, tensors: list[Tensor], opts: Options = None) -> Work:
        work = self._work(tensors)
        for tensor in tensors:
            if tensor.is_sparse:
                self._allreduce_sparse(tensor, opts)
            else:
                block = work.write(tensor, reads=True)
                self._add(work, "all_reduce", block, block, opts, reduction=_reduction(opts))
        return work.started()

    def allreduce_compressed(self, tensor: Tensor, codec: str | None, residual: Tensor | None = None, *,
                             compress_totals: bool = False) -> Work:
        """Averages a float32 tensor in place. `residual` carries the compression error to the next call."""
        work = self._work(tensor)
        block, errors = work.write(tensor, reads=True), None if residual is None else work.write(residual, reads=True)
        return self._start(work, "all_reduce", block, block, None, reduction="avg", codec=codec, residual=errors,
                           compress_totals=compress_totals)

    def _allreduce_sparse(self, tensor: Tensor, opts: Options) -> None:
        """Gathers all entries and adds them in rank order. Blocks, because the sizes must be known first."""
        if _reduction(opts) != "sum":
            raise InputError(f"cannot take the {_reduction(opts)} of sparse tensors (allowed: sum)")
        own = tensor.detach().cpu().coalesce()  # all ranks add on the CPU, and get the same bits
        counts = own.indices().new_empty(self._size)
        self.all_gather_single(counts, counts.new_tensor([len(own.values())]), opts).wait()
        indices = [own.indices().new_empty(own.sparse_dim(), count) for count in counts.tolist()]
        values = [own.values().new_empty(count, *own.values().shape[1:]) for count in counts.tolist()]
        self.allgather_coalesced([list(pair) for pair in zip(indices, values, strict=True)],
                                 [own.indices(), own.values()], opts).wait()
        total = torch.sparse_coo_tensor(torch.cat(indices, 1), torch.cat(values), own.shape, device="cpu",
                                        check_invariants=True)
        with torch.no_grad():
            tensor.copy_(total.coalesce().to(tensor.device))

    def reduce(self, tensors: Tensors, opts: Options = None, op: Options = None,  # type: ignore[override]
               timeout: timedelta | None = None, *, root: int | None = None) -> Work:
        work, opts = self._work(tensors), _options(opts, timeout, op, root)
        block = work.write(_only(tensors), reads=True) if opts.rootRank == self._rank else work.read(_only(tensors))
        return self._start(work, "reduce", block, block, opts, peer=opts.rootRank, reduction=_reduction(opts))

    def broadcast(self, tensors: Tensors, opts: Options = None,  # type: ignore[override]
                  timeout: timedelta | None = None, *, root: int | None = None) -> Work:
        work, opts = self._work(tensors), _options(opts, timeout, root=root)
        block = work.read(_only(tensors)) if opts.rootRank == self._rank else work.write(_only(tensors))
        return self._start(work, "broadcast", None, block, opts, peer=opts.rootRank)

    def allgather(self, outputs: list[Any], inputs: Tensors, opts: Options = None,  # type: ignore[override]
                  timeout: timedelta | None = None) -> Work:
        return self.allgather_coalesced([[output] for output in _per_rank(outputs)], [_only(inputs)],
                                        _options(opts, timeout))

    def allgather_coalesced(self, outputs: list[list[Tensor]], inputs: list[Tensor], opts: Options = None) -> Work:
        """outputs[r][i] receives inputs[i] of rank r."""
        work = self._work(_per_rank(outputs))
        for tensor, *gathered in zip(inputs, *outputs, strict=True):
            self._add(work, "all_gather", work.read(tensor), list(map(work.write, gathered)), opts)
        return work.started()

    def all_gather_single(self, output: Tensor, input: Tensor, opts: Options = None) -> Work:
        return self.all_gather_single_coalesced([output], [input], opts)

    def all_gather_single_coalesced(self, outputs: list[Tensor], inputs: list[Tensor], opts: Options = None) -> Work:
        work = self._work(outputs)
        for output, tensor in zip(outputs, inputs, strict=True):
            self._add(work, "all_gather", work.read(tensor), work.write(output).split(self._equal_shares), opts)
        return work.started()

    def reduce_scatter(self, outputs: Tensors, inputs: list[Any], opts: Options = None,  # type: ignore[override]
                       timeout: timedelta | None = None, *, op: Options = None) -> Work:
        work, opts = self._work(outputs), _options(opts, timeout, op)
        return self._start(work, "reduce_scatter", list(map(work.read, _per_rank(inputs))),
                           work.write(_only(outputs)), opts, reduction=_reduction(opts))

    def reduce_scatter_single(self, output: Tensor, input: Tensor, opts: Options = None) -> Work:
        return self.reduce_scatter_single_coalesced([output], [input], opts)

    def reduce_scatter_single_coalesced(self, outputs: list[Tensor], inputs: list[Tensor],
                                        opts: Options = None) -> Work:
        work = self._work(outputs)
        for output, tensor in zip(outputs, inputs, strict=True):
            self._add(work, "reduce_scatter", work.read(tensor).split(self._equal_shares), work.write(output), opts,
                      reduction=_reduction(opts))
        return work.started()

    def gather(self, outputs: list[Any], inputs: Tensors, opts: Options = None,  # type: ignore[override]
               timeout: timedelta | None = None, *, root: int | None = None) -> Work:
        work, opts = self._work(_per_rank(outputs)), _options(opts, timeout, root=root)
        blocks = list(map(work.write, _per_rank(outputs))) if self._rank == opts.rootRank else None
        return self._start(work, "gather", work.read(_only(inputs)), blocks, opts, peer=opts.rootRank)

    def gather_single(self, output: Tensor, input: Tensor, opts: Options = None) -> Work:
        work, opts = self._work(output), _options(opts, None)
        blocks = work.write(output).split(self._equal_shares) if self._rank == opts.rootRank else None
        return self._start(work, "gather", work.read(input), blocks, opts, peer=opts.rootRank)

    def scatter(self, outputs: Tensors, inputs: list[Any], opts: Options = None,  # type: ignore[override]
                timeout: timedelta | None = None, *, root: int | None = None) -> Work:
        work, opts = self._work(outputs), _options(opts, timeout, root=root)
        blocks = list(map(work.read, _per_rank(inputs))) if self._rank == opts.rootRank else None
        return self._start(work, "scatter", blocks, work.write(_only(outputs)), opts, peer=opts.rootRank)

    def alltoall(self, outputs: list[Tensor], inputs: list[Tensor], opts: Options = None,  # type: ignore[override]
                 timeout: timedelta | None = None) -> Work:
        work, opts = self._work(outputs), _options(opts, timeout)
        return self._start(work, "all_to_all", list(map(work.read, inputs)), list(map(work.write, outputs)), opts)

    def _split_rows(self, block: Block, rows: int, sizes: list[int]) -> list[Block]:
        sizes = list(map(int, sizes)) or [rows // self._size] * self._size
        if sum(sizes) != rows or min(sizes) < 0:
            raise InputError(f"cannot split {rows} rows into parts of sizes {sizes}")
        return block.split(sizes)

    def all_to_all_single(self, output: Tensor, input: Tensor,  # type: ignore[override]
                          output_sizes: list[int], input_sizes: list[int], opts: Options = None,
                          timeout: timedelta | None = None) -> Work:
        work, opts = self._work(output), _options(opts, timeout)
        return self._start(work, "all_to_all", self._split_rows(work.read(input), len(input), input_sizes),
                           self._split_rows(work.write(output), len(output), output_sizes), opts)

    def barrier(self, opts: Options = None, timeout: timedelta | None = None) -> Work:  # type: ignore[override]
        return self._start(self._work([]), "barrier", None, None, _options(opts, timeout))

    def send(self, tensors: list[Tensor], destination: int, tag: int) -> Work:
        work = self._work(tensors, ordered=False)
        return self._start(work, "send", work.read(_only(tensors)), None, None, peer=destination, tag=tag)

    def recv(self, tensors: list[Tensor], source: int, tag: int) -> Work:
        work = self._work(tensors, ordered=False)
        return self._start(work, "receive", None, work.write(_only(tensors)), None, peer=source, tag=tag)

    def recv_anysource(self, tensors: list[Tensor], tag: int) -> Work:
        return self.recv(tensors, ANY_SOURCE, tag)

    # PyTorch's earlier names. Its stub names their parameters differently.
    gather_into_tensor = gather_single
    allgather_into_tensor_coalesced = all_gather_single_coalesced  # type: ignore[assignment]
    reduce_scatter_tensor_coalesced = reduce_scatter_single_coalesced  # type: ignore[assignment]
    alltoall_base = all_to_all_single  # type: ignore[assignment]
