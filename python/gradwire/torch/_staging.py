# SPDX-License-Identifier: MIT
"""Moves an accelerator's tensors through pinned host memory, which PyTorch's host allocator caches for reuse.

DESIGN: inputs are copied on the caller's stream, so they follow the kernels that produce them. An event marks that
point, and the operation starts after it, on a thread, so that the caller can queue more kernels meanwhile. The event
also covers earlier kernels that still use an output. Results return on a side stream, and the host waits for that copy.
It is short next to the network's time, and afterwards no stream needs to wait and no allocator needs `record_stream`.
"""
import collections
import functools
import queue
import threading
import time
from collections.abc import Callable, Iterable

import torch
from torch import Tensor

from .._communicator import Request
from ..errors import InputError, Timeout
from ._internals import check_devices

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
def _upload_stream(device: torch.device) -> torch.Stream:
    # PyTorch hands streams out from a pool. That of high priority is less likely to be in use for computation.
    return torch.Stream(device, priority=-1)


def upload(tensor: Tensor, buffer: Tensor) -> None:
    """Returns when the tensor holds the values, without waiting for the kernels of other streams."""
    stream = _upload_stream(tensor.device)
    # Not `with stream`: leaving that selects the thread's previous device, which creates a CUDA context on it.
    with torch.accelerator.device_index(tensor.device.index):
        previous = torch.accelerator.current_stream()
        torch.accelerator.set_stream(stream)
        try:
            tensor.copy_(buffer, non_blocking=True)
        finally:
            torch.accelerator.set_stream(previous)
        stream.record_event().synchronize()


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
            raise Timeout(f"the operation is still waiting for its device after a timeout of {timeout} s")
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
