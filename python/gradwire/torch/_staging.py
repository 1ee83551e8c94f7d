# SPDX-License-Identifier: MIT
"""Moves an accelerator's tensors through pinned host memory, which PyTorch's host allocator caches for reuse.

DESIGN: inputs are copied on the caller's stream, so they follow the kernels that produce them. An event marks that
point, and the operation starts after it, on a thread, so that the caller can queue more kernels meanwhile. The event
also covers earlier kernels that still use an output. Results return on a side stream, and the host waits for that copy.
It is short next to the network's time, and afterwards no stream needs to wait and no allocator needs `record_stream`.
"""
import collections
import contextlib
import functools
import queue
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence

import torch
from torch import Tensor

from .._communicator import Request
from ..errors import InputError, Timeout
from ._internals import check_devices

PIECE_FLOATS = 1 << 20  # of one copy of a long vector
PIECES_IN_FLIGHT = 4  # in each direction. The host allocator reuses their pinned buffers, which thus form a ring
_CLOSE_S = 5  # a device that hangs must not keep a group from closing


def device_types() -> list[str]:
    accelerator = torch.accelerator.current_accelerator()
    return ["cpu", accelerator.type] if accelerator else ["cpu"]


def host_buffer(tensor: Tensor) -> Tensor:
    if tensor.device.type not in device_types():
        raise InputError(f"got a tensor on {tensor.device} (allowed: {', '.join(device_types())})")
    check_devices()
    return torch.empty(tensor.shape, dtype=tensor.dtype, device="cpu", pin_memory=True)


def download(tensor: Tensor) -> Tensor:
    """The buffer holds the values once a later `mark` of the device has been reached."""
    return host_buffer(tensor).copy_(tensor.detach(), non_blocking=True)


def mark(devices: Iterable[torch.device]) -> list[torch.Event]:
    """Events at the end of this thread's current streams."""
    return [torch.accelerator.current_stream(device).record_event() for device in devices]


@functools.cache
def _side_stream(device: torch.device) -> torch.Stream:
    # PyTorch hands streams out from a pool. That of high priority is less likely to be in use for computation.
    return torch.Stream(device, priority=-1)


@contextlib.contextmanager
def _on_side_stream(device: torch.device) -> Iterator[torch.Stream]:
    stream = _side_stream(device)
    # Not `with stream`: leaving that selects the thread's previous device, which creates a CUDA context on it.
    with torch.accelerator.device_index(device.index):
        previous = torch.accelerator.current_stream()
        torch.accelerator.set_stream(stream)
        try:
            yield stream
        finally:
            torch.accelerator.set_stream(previous)


def upload(tensor: Tensor, buffer: Tensor) -> None:
    """Returns when the tensor holds the values, without waiting for the kernels of other streams."""
    with _on_side_stream(tensor.device) as stream:
        tensor.copy_(buffer, non_blocking=True)
        stream.record_event().synchronize()


def change_in_pieces(pieces: Sequence[Tensor], start: Callable[[Tensor], Request]) -> Request:
    """Downloads each piece, lets `start` change that buffer, and uploads it, with a few pieces in flight.

    The kernels that use the pieces must be complete. Returns the last request, when all have ended.
    """
    in_flight: collections.deque[tuple[Tensor, Tensor, Request]] = collections.deque()
    with torch.inference_mode(pieces[0].is_inference()), _on_side_stream(pieces[0].device) as stream:
        for turn in range(len(pieces) + PIECES_IN_FLIGHT):
            if 0 <= turn - PIECES_IN_FLIGHT < len(pieces):
                target, result, request = in_flight.popleft()
                request.wait()
                target.copy_(result, non_blocking=True)
            buffer = download(pieces[turn]) if turn < len(pieces) else None
            stream.record_event().synchronize()
            if buffer is not None:
                in_flight.append((pieces[turn], buffer, start(buffer)))
    return request


@functools.cache
def has_streams(device: torch.device) -> bool:
    """Whether copies can overlap with its kernels. Apple's GPUs have one queue, and share the host's memory."""
    return device.type not in ("cpu", "mps") and device.type in device_types()


def wait_for(devices: Iterable[torch.device]) -> None:
    """Until the kernels that this thread has queued are complete."""
    for device in filter(has_streams, devices):
        torch.accelerator.current_stream(device).synchronize()


class SideWork:
    """Kernels and copies that follow those queued so far, but not the later ones, whenever they are queued."""

    def __init__(self, device: torch.device) -> None:
        self._device = device
        self._start = mark([device])[0] if has_streams(device) else None

    @contextlib.contextmanager
    def queuing(self) -> Iterator[None]:
        if self._start is None:
            yield
            return
        with _on_side_stream(self._device) as stream:
            stream.wait_event(self._start)
            yield


class Download:
    """A copy to the host that follows the kernels queued so far, and overlaps with later ones.

    Those must not change the tensor.
    """

    def __init__(self, tensor: Tensor) -> None:
        self._source = tensor  # its memory must not be reused during the copy
        self._done: torch.Event | None = None
        if not has_streams(tensor.device):
            self._buffer = tensor.cpu()
            return
        with SideWork(tensor.device).queuing():
            self._buffer, self._done = download(tensor), mark([tensor.device])[0]

    def is_done(self) -> bool:
        return self._done is None or self._done.query()

    def result(self) -> Tensor:
        if self._done is not None:
            self._done.synchronize()
        return self._buffer


class Uploads:
    """Copies flat tensors out of ordinary host memory, on the caller's stream, without waiting for the last pieces."""

    def __init__(self) -> None:
        self._in_flight: collections.deque[tuple[torch.Event, Tensor]] = collections.deque()

    def copy(self, source: Tensor, device: torch.device) -> Tensor:
        """Returns a new tensor, also for the CPU. `source` may be overwritten at once."""
        if not has_streams(device):
            return source.to(device, copy=True)
        result = torch.empty_like(source, device=device)
        for target, piece in zip(result.split(PIECE_FLOATS), source.split(PIECE_FLOATS), strict=True):
            if len(self._in_flight) == PIECES_IN_FLIGHT:
                self._in_flight[0][0].synchronize()
                self._in_flight.popleft()
            buffer = host_buffer(target).copy_(piece)
            target.copy_(buffer, non_blocking=True)
            self._in_flight.append((mark([device])[0], buffer))
        return result


class Deferred:
    """A request that starts after some events. If it cannot start, `wait` raises the reason."""

    def __init__(self, events: list[torch.Event], start: Callable[[], Request]) -> None:
        self._events, self._start = events, [start]
        self._started = threading.Event()
        self._outcome: Request | Exception

    def start(self) -> None:
        try:
            for event in self._events:
                event.synchronize()
            self._outcome = self._start.pop()()
        except Exception as error:
            self._outcome = error
        self._started.set()

    def done(self) -> bool:
        return self._started.is_set() and (isinstance(self._outcome, Exception) or self._outcome.done())

    def _request(self, timeout: float | None) -> Request:
        if not self._started.wait(timeout):
            raise Timeout(f"the operation is still pending after a timeout of {timeout} s")
        if isinstance(self._outcome, Exception):
            raise self._outcome
        return self._outcome

    def wait(self, timeout: float | None = None) -> None:
        began = time.monotonic()
        self._request(timeout).wait(None if timeout is None else max(0, began + timeout - time.monotonic()))

    @property
    def source(self) -> int:
        return self._request(None).source


class Starter:
    """Starts a group's operations in the order of the calls, although some of them must wait for a device."""

    def __init__(self) -> None:
        self._waiting: collections.deque[Deferred] = collections.deque()
        self._turns: queue.SimpleQueue[bool] = queue.SimpleQueue()
        self._lock = threading.Lock()
        self._thread: threading.Thread | None = None
        self._closed = False

    def _run(self) -> None:
        while self._turns.get():
            self._waiting[0].start()
            self._waiting.popleft()  # only now may a call start directly

    @property
    def busy(self) -> bool:
        return bool(self._waiting)

    def submit(self, events: list[torch.Event], start: Callable[[], Request]) -> Deferred:
        request = Deferred(events, start)
        with self._lock:
            if self._closed:
                request.start()  # fails, because the group is closed
                return request
            if self._thread is None:
                self._thread = threading.Thread(target=self._run, name="gradwire-staging", daemon=True)
                self._thread.start()
            self._waiting.append(request)
            self._turns.put(True)
        return request

    def close(self) -> None:
        """Call it after closing the group."""
        with self._lock:
            self._closed = True
            self._turns.put(False)
        if self._thread:
            self._thread.join(_CLOSE_S)
