# SPDX-License-Identifier: MIT
"""Runs the library's calls on blocks that lie in a device's memory, with a bounded amount of pinned memory.

DESIGN: an event marks the caller's stream at each call, and so covers the kernels that produce its inputs or still use
its outputs. A thread waits for that event, downloads the inputs and starts the call, while the caller queues more
kernels. The result is uploaded by the first thread that waits for it. That is the starting thread once it needs the
memory back, so progress never depends on the caller. Meanwhile the calls in between are in the network.

Copies run on a side stream, and the host waits for them while it holds the tensors. Afterwards no stream needs to wait,
and no allocator needs `record_stream`.

Waiting for the oldest collective cannot deadlock, because all ranks start it before any later one. Messages have no
such order, so they wait for their peer in ordinary RAM. So do long calls that cannot be cut.
"""

import collections
import contextlib
import dataclasses
import queue
import threading
import time
from collections.abc import Callable, Sequence

import torch
from torch import Tensor

from ..._communicator import Block, Request, Side
from ...errors import Error, Timeout
from .. import _staging
from . import _cutting
from .._downloads import Downloads

PINNED_LEN_MAX = _staging.PIECES_IN_FLIGHT * _cutting.WHOLE_LEN_MAX  # for the calls of one group
_CLOSE_S = 5  # A device that hangs must not keep a group from closing.


@dataclasses.dataclass(frozen=True, eq=False)
class OnDevice:
    """The owner of a block whose address the library must not see."""

    storage: torch.UntypedStorage
    is_read: bool
    is_written: bool


def tensor_of(block: Block) -> Tensor:
    """Returns a flat view of a tensor's block, which must not be empty."""
    storage = block.owner.storage if isinstance(block.owner, OnDevice) else block.owner
    assert isinstance(storage, torch.UntypedStorage)
    # Types such as uint4 have no kernel for copying.
    dtype = torch.uint8 if block.itemsize == 1 else getattr(torch, block.dtype)
    offset, count = (block.address - storage.data_ptr()) // block.itemsize, block.nbytes // block.itemsize
    return torch.empty(0, dtype=dtype, device=storage.device).set_(storage, offset, [count], [1])


def _in_ram(tensor: Tensor) -> Tensor:
    """Copies a flat tensor into ordinary memory, through a few pinned buffers."""
    result, downloads, count = torch.empty_like(tensor, device="cpu"), Downloads(), _staging.PIECE_FLOATS
    downloads.queue(zip(range(0, len(tensor), count), tensor.split(count), strict=True), result)
    downloads.complete(0, len(tensor))
    return result


class HostCopies:
    """Takes the place of one call's blocks that are on a device."""

    def __init__(self, sides: Sequence[Side], may_pin: bool) -> None:
        self._sides = sides
        blocks = (block for side in sides for block in _cutting.blocks_in(side) if block.nbytes)
        self._tensors = {block: tensor_of(block) for block in blocks if isinstance(block.owner, OnDevice)}
        self._buffers: dict[Block, Tensor] = {}
        lengths = [block.nbytes for block in self._tensors]
        # In a large group, even the shortest pieces of all ranks are longer than a whole call.
        is_piece = max(lengths, default=0) <= _cutting.PIECE_LEN_MIN
        is_pinned = may_pin and (is_piece or sum(lengths) <= _cutting.WHOLE_LEN_MAX)
        # The allocator rounds each buffer up to a power of two.
        self.pinned_len = sum(1 << (length - 1).bit_length() for length in lengths) if is_pinned else 0

    def _copy_each(self, copy: Callable[[Block, Tensor], None]) -> None:
        for device in {tensor.device for tensor in self._tensors.values()}:
            with _staging.copying(device):
                for block, tensor in self._tensors.items():
                    if tensor.device == device:
                        copy(block, tensor)

    def _download(self, block: Block, tensor: Tensor) -> None:
        assert isinstance(block.owner, OnDevice)
        if self.pinned_len:
            self._buffers[block] = _staging.download(tensor) if block.owner.is_read else _staging.host_buffer(tensor)
        else:
            self._buffers[block] = _in_ram(tensor) if block.owner.is_read else torch.empty_like(tensor, device="cpu")

    def _on_host(self, block: Block) -> Block:
        buffer = self._buffers.get(block) if isinstance(block.owner, OnDevice) else None
        return block if buffer is None else block._replace(address=buffer.data_ptr(), owner=buffer)

    def download(self) -> list[Side]:
        """Returns the sides for the library. The kernels that use the blocks must be complete."""
        self._copy_each(self._download)
        return [_cutting.map_blocks(self._on_host, side) for side in self._sides]

    def upload(self) -> None:
        """Returns when the device holds the results. May be repeated after Ctrl-C."""
        uploads = _staging.Uploads()

        def copy(block: Block, tensor: Tensor) -> None:
            assert isinstance(block.owner, OnDevice)
            if block.owner.is_written and self.pinned_len:
                tensor.copy_(self._buffers[block], non_blocking=True)
            elif block.owner.is_written:
                uploads.fill(tensor, self._buffers[block])

        self._copy_each(copy)


class Deferred:
    """A request that starts after some events. If it cannot start, `wait` raises the reason."""

    def __init__(self, events: list[torch.Event], copies: HostCopies, start: Callable[..., Request]) -> None:
        """`start` takes the sides of `copies`."""
        self._events, self._start, self.pinned_len = events, start, copies.pinned_len
        self._copies: HostCopies | None = copies
        self._started, self._lock = threading.Event(), threading.Lock()
        self._outcome: Request | Exception

    def start(self, abort: Callable[[], None]) -> None:
        assert self._copies
        try:
            for event in self._events:
                event.synchronize()
            sides = self._copies.download()
        except Exception as error:  # noqa: BLE001
            self.fail(Error(f"cannot copy the tensor from its device: {error}"))
            abort()  # The peers would take this rank's next call for this one.
            return
        try:
            self._outcome = self._start(*sides)
        except Exception as error:  # noqa: BLE001
            self.fail(error.with_traceback(None))  # Its frames would keep the buffers.
        self._started.set()

    def fail(self, error: Exception) -> None:
        self._outcome, self._copies = error, None
        self._started.set()

    @property
    def holds_memory(self) -> bool:
        return self._copies is not None

    def done(self) -> bool:
        """Whether `wait` has at most the upload left to do."""
        return self._started.is_set() and (isinstance(outcome := self._outcome, Exception) or outcome.done())

    def _request(self, timeout: float | None) -> Request:
        if not self._started.wait(timeout):
            raise Timeout(f"the operation is still pending after a timeout of {timeout} s")
        if isinstance(outcome := self._outcome, Exception):  # A failed upload replaces it, on any thread.
            raise outcome
        return outcome

    def wait(self, timeout: float | None = None) -> None:
        began = time.monotonic()
        self._request(timeout).wait(None if timeout is None else max(0, began + timeout - time.monotonic()))
        with self._lock:
            try:
                if self._copies:
                    self._copies.upload()
            except RuntimeError as error:
                self.fail(Error(f"cannot write the result into its tensor: {error}"))
            self._copies = None
        self._request(None)

    def release(self) -> None:
        """Waits until the memory is free. Errors stay with the request."""
        with contextlib.suppress(Exception):
            self.wait()
        with self._lock:
            self._copies = None

    @property
    def source(self) -> int:
        return self._request(None).source


class Starter:
    """Starts a group's operations in the order of the calls, although some of them must wait for a device."""

    def __init__(self, abort: Callable[[], None]) -> None:
        """`abort` fails the group on all ranks."""
        self._abort = abort
        self._waiting: collections.deque[Deferred] = collections.deque()
        self._pinning: collections.deque[Deferred] = collections.deque()  # Only the thread uses it and its total.
        self._pinned_len = 0
        self._turns: queue.SimpleQueue[bool] = queue.SimpleQueue()
        self._lock = threading.Lock()
        self._thread: threading.Thread | None = None
        self._closed = False

    def _reserve_memory(self, request: Deferred) -> None:
        """Releases the oldest calls. One may always remain, so that the network stays busy."""
        self._pinning.append(request)
        self._pinned_len += request.pinned_len
        while not self._pinning[0].holds_memory or (self._pinned_len > PINNED_LEN_MAX and len(self._pinning) > 2):
            self._pinning[0].release()
            self._pinned_len -= self._pinning.popleft().pinned_len

    def _start(self, request: Deferred) -> None:
        if request.pinned_len:
            self._reserve_memory(request)
        if self._closed:
            request.fail(Error("the group is closed"))
        else:
            request.start(self._abort)

    def _run(self) -> None:
        while self._turns.get():
            self._start(self._waiting[0])
            self._waiting.popleft()  # Only now may a call start directly.
        while self._pinning:
            self._pinning.popleft().release()

    @property
    def busy(self) -> bool:
        return bool(self._waiting)

    def submit(self, request: Deferred) -> None:
        with self._lock:
            if self._closed:
                request.fail(Error("the group is closed"))
                return
            if self._thread is None:
                self._thread = threading.Thread(target=self._run, name="gradwire-staging", daemon=True)
                self._thread.start()
            self._waiting.append(request)
            self._turns.put(True)

    def close(self) -> None:
        """Call it after closing the group."""
        with self._lock:
            self._closed = True
            self._turns.put(False)
        if self._thread:
            self._thread.join(_CLOSE_S)
