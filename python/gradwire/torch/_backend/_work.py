# SPDX-License-Identifier: MIT
"""One call of the backend: the tensors it borrows, its requests and its future."""
import collections
import contextlib
import functools
import itertools
import queue
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterator, Sequence
from datetime import timedelta
from types import FrameType

import torch
from torch import Tensor
from torch import distributed as dist

from ..._binding import DTYPES
from ..._communicator import Block, Request
from ..._waiting import GRACE_S, wait_in_cleanup
from ...errors import Error, InputError
from .. import _internals, _staging
from ._backward_interrupt import AUTOGRAD, wait_in_backward
from ._borrowed import Borrowed, Use
from ._future import INTERRUPTS, interruptible
from ._staged_calls import Deferred, OnDevice


class Completer:
    """Completes a group's futures in order, on a thread that may run Python callbacks.

    A DDP hook such as PowerSGD starts further collectives from its callbacks. Those would race with the next
    bucket's, and ranks would disagree on the order. So the next call waits for a hook's callbacks.
    """

    def __init__(self) -> None:
        self._jobs: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()
        self._hooks_done: threading.Event | None = None
        self._closed = False
        self._unfinished: collections.deque[Work] = collections.deque()
        self.borrowed: Borrowed[Work] = Borrowed()  # by those
        self._lock = threading.Lock()
        self._thread = threading.Thread(target=self._run, name="gradwire-futures", daemon=True)
        self._thread.start()

    def _run(self) -> None:
        for job in iter(self._jobs.get, None):
            job()
            del job  # and its tensors

    def _is_current(self) -> bool:
        return threading.current_thread() is self._thread

    def submit(self, job: Callable[[], None], from_hook: bool) -> None:
        if self._is_current() or self._closed:  # a callback may wait for this future
            job()
            return
        self._jobs.put(job)
        if from_hook:
            self._hooks_done = threading.Event()
            self._jobs.put(self._hooks_done.set)

    def wait_for_hooks(self) -> None:
        if self._hooks_done and not self._is_current():
            try:
                wait_in_backward(self._hooks_done.wait)
                self._hooks_done.wait()
            except INTERRUPTS:
                self.note_interrupt()
                raise

    def note_interrupt(self) -> None:
        """The script has given up waiting, so `finish` must not wait long for the work that is pending now."""
        for work in self._unfinished.copy():
            work.is_interrupted = True

    def track(self, work: "Work") -> None:
        if self._unfinished:
            self.forget_done()
        if work.uses:
            with self._lock:
                self.borrowed.add(work, work.uses)
        self._unfinished.append(work)

    def wait_for_users(self, use: Use) -> None:
        """Errors stay with their work."""
        for work in self.borrowed.users_of(use):
            with contextlib.suppress(Error):
                work.wait()

    def forget_done(self) -> None:
        with self._lock:
            while self._unfinished and (self._unfinished[0].is_delivered or self._unfinished[0].is_settled()):
                if not (work := self._unfinished.popleft()).is_delivered:
                    work.deliver()
                if work.uses:
                    self.borrowed.remove(work, work.uses)

    def finish(self) -> None:
        """Waits for all futures and collectives, but only briefly after Ctrl-C. Errors stay with their work."""
        self._stop()
        interrupted = [work for work in self._unfinished.copy() if work.is_interrupted]
        if interrupted and not wait_in_cleanup(interrupted[-1].settles_within, GRACE_S):
            return
        if not self._is_current() and not wait_in_cleanup(self._ends_within):
            return
        for work in self._unfinished.copy():
            if not wait_in_cleanup(work.settles_within):
                return
            work.deliver()

    def _ends_within(self, seconds: float) -> bool:
        self._thread.join(seconds)
        return not self._thread.is_alive()

    def _stop(self) -> None:
        self._closed = True
        self._jobs.put(None)

    def close(self) -> None:
        """Call it after closing the group, which ends the thread's waits."""
        self._stop()
        if not self._is_current():
            self._thread.join()


def _times_left(timeout: float | None) -> Iterator[float | None]:
    """For consecutive waits that share one timeout."""
    began = time.monotonic()
    while True:
        yield None if timeout is None else max(0, began + timeout - time.monotonic())


def _is_hook(caller: FrameType | None) -> bool:
    """Whether Python code runs within a backward pass. DDP's built-in hook is C++, and has no frame of its own."""
    in_backward = _internals.in_backward()
    return in_backward and caller is not None and caller.f_globals.get("__name__") != AUTOGRAD


def _is_ddp(caller: FrameType | None) -> bool:
    """Whether the caller is DDP's built-in hook, or a communication hook, which has a bucket as its argument."""
    if not _is_hook(caller):
        return _internals.in_backward()
    frames = (frame for frame, _ in traceback.walk_stack(caller))
    within_pass = itertools.takewhile(lambda frame: frame.f_globals.get("__name__") != AUTOGRAD, frames)
    variables = (value for frame in within_pass for value in frame.f_locals.values())
    return any(type(value) is dist.GradBucket for value in variables)


def _is_flat(tensor: Tensor) -> bool:
    """Whether the tensor's memory holds its values in order."""
    if tensor.layout is not torch.strided:
        raise InputError(f"got a tensor of layout {tensor.layout}; expected a dense one, or sparse COO in all_reduce")
    return tensor.is_contiguous() and not tensor.is_conj() and not tensor.is_neg()


@functools.cache
def _element(dtype: torch.dtype) -> tuple[str, int]:
    return str(dtype).removeprefix("torch."), dtype.itemsize


@functools.cache
def _native_dtype(dtype: torch.dtype) -> int | None:
    return DTYPES.get(_element(dtype)[0])


def native_dtype(tensor: Tensor) -> int | None:
    """The library's code for the elements, if it can add them where they are."""
    return _native_dtype(tensor.dtype) if not tensor.is_sparse and _is_flat(tensor) and tensor.is_cpu else None


def block_of(tensor: Tensor) -> Block:
    name, itemsize = _element(tensor.dtype)
    return Block(tensor.data_ptr(), tensor.nbytes, name, itemsize, tensor.untyped_storage())


@_internals.never_compiled
@_internals.with_private_work_methods
class Work(dist.Work):
    is_delivered = False  # all requests have succeeded, and their results are written back
    is_interrupted = False  # it was pending when Ctrl-C ended a wait
    pieces_note = ""  # explains the calls and sizes that an error names
    _write_failure = ""  # why a result could not be written back

    def __init__(self, completer: Completer | None, result: list[Tensor]) -> None:
        """Without a completer, the work may finish in any order."""
        super().__init__()
        self.requests: list[Request | Deferred] = []
        self.devices: set[torch.device] = set()  # of the staged tensors
        self.uses: Sequence[Use] = ()
        self._completer, self._result = completer, result
        self._copies: list[tuple[Tensor, Tensor]] = []
        self._lock = threading.Lock()
        self._future: torch.futures.Future[list[Tensor]] | None = None
        self._profiled: list[torch.futures.Future[None]] = []

    def _block(self, tensor: Tensor, is_read: bool, is_written: bool) -> Block:
        is_flat = _is_flat(tensor)
        if not tensor.is_cpu:
            _staging.check_device(tensor)
            self.devices.add(tensor.device)
        if self._completer:
            self.uses = [*self.uses, Use.of(tensor, is_written=is_written)]
            self._completer.wait_for_users(self.uses[-1])
        flat = tensor if is_flat else tensor.detach().clone(memory_format=torch.contiguous_format)
        if is_written and not is_flat:
            self._copies.append((tensor, flat))
        if tensor.is_cpu:
            return block_of(flat)
        return block_of(flat)._replace(owner=OnDevice(flat.untyped_storage(), is_read, is_written))

    @property
    def is_ordered(self) -> bool:
        return self._completer is not None

    def read(self, tensor: Tensor) -> Block:
        """The tensor's memory, or a contiguous copy on the same device."""
        return self._block(tensor, is_read=True, is_written=False)

    def write(self, tensor: Tensor, *, reads: bool = False) -> Block:
        """Likewise, but a copy is written back on completion. The call also gets the tensor's values if `reads`."""
        return self._block(tensor, is_read=reads, is_written=True)

    def profile(self, name: str) -> None:
        """Opens an event of PyTorch's profiler, which any thread's `wait` ends."""
        self._profiled.append(torch.futures.Future())
        _internals.profile_until(name, self._profiled[-1])

    def _write_back(self) -> None:
        """After Ctrl-C, the next call continues. After a failure, every call raises it, and writes nothing more."""
        try:
            while self._copies:
                tensor, copy = self._copies[-1]
                with torch.inference_mode(tensor.is_inference()) if tensor.is_cpu else _staging.copying(tensor.device):
                    tensor.data.copy_(copy)
                self._copies.pop()
        except RuntimeError as error:
            self._write_failure = f"cannot write the result into its tensor: {error}"
            self._copies.clear()
        if self._write_failure:
            raise Error(self._write_failure)

    def settles_within(self, seconds: float | None) -> bool:
        """Errors stay with the work."""
        for request, left_s in zip(self.requests, _times_left(seconds), strict=False):
            with contextlib.suppress(Error):
                request.wait(left_s)
            if not request.done():
                return False
        return True

    def _note_interrupt(self) -> None:
        if self._completer:
            self._completer.note_interrupt()

    def _finish(self, timeout: float | None) -> None:
        try:
            if timeout is None:
                wait_in_backward(self.settles_within)
            for request, left_s in zip(self.requests, _times_left(timeout), strict=False):
                request.wait(left_s)
        except INTERRUPTS:
            self._note_interrupt()
            raise
        except Error as error:
            if self.pieces_note and self.pieces_note not in getattr(error, "__notes__", ()):
                error.add_note(self.pieces_note)
            raise
        with self._lock:
            self._write_back()
            while self._profiled:
                self._profiled.pop().set_result(None)
        self.is_delivered = True

    def deliver(self) -> None:
        """Writes a settled work's results back although nobody has waited for it. Errors stay with the work."""
        if self.devices or self._copies or self._profiled:
            with contextlib.suppress(Error):
                self._finish(None)

    def wait(self, timeout: timedelta | None = None) -> bool:
        self._finish(timeout.total_seconds() if timeout else None)
        if self._completer:
            self._completer.forget_done()
        return True

    def is_settled(self) -> bool:
        return all(request.done() for request in self.requests)

    def started(self) -> "Work":
        """Call it after adding the last request."""
        if self._completer:
            self._completer.track(self)
        return self

    def is_completed(self) -> bool:
        done = self.is_settled()
        if done:
            self.exception()  # writes the copies back
        return done

    def exception(self) -> Error | None:
        try:
            if self.is_settled():
                self.wait()
        except Error as error:
            return error
        return None

    def is_success(self) -> bool:
        return self.exception() is None

    def result(self) -> list[Tensor]:
        self.wait()
        return self._result

    def source_rank(self) -> int:
        return self.requests[0].source

    def _wait_for_requests(self) -> None:
        """Errors stay with the work."""
        try:
            wait_in_backward(self.settles_within)
            self.settles_within(None)
        except INTERRUPTS:
            self._note_interrupt()
            raise

    def get_future(self) -> torch.futures.Future[list[Tensor]]:
        if self._future is None:
            caller = sys._getframe().f_back
            # DDP ends the pass by waiting for its futures, which ignores Ctrl-C. Any other future may depend on
            # what this rank does after the pass.
            if self._completer and _is_ddp(caller):
                _internals.at_end_of_backward(self._wait_for_requests)
            # With `devices`, PyTorch orders the streams of the future's callbacks and of those who wait for it.
            # DDP crashes on a future failed by set_exception, but handles an exception from a callback.
            trigger: torch.futures.Future[None] = torch.futures.Future(devices=list(self.devices))
            # The future must not refer to this work, since a cycle through C++ is never collected.
            on_interrupt = self._completer.note_interrupt if self._completer else lambda: None
            self._future = interruptible(trigger.then(lambda _: self.result()), list(self.devices), on_interrupt)
            job = functools.partial(trigger.set_result, None)
            if self._completer:
                self._completer.submit(job, _is_hook(caller))
            else:
                threading.Thread(target=job, name="gradwire-future", daemon=True).start()
        return self._future


@_internals.never_compiled
class PlainWork(Work):
    """One started request on the caller's own memory, with nothing to write back or to profile."""

    devices: set[torch.device] = set()  # noqa: RUF012 (it stays empty)
    _completer: Completer
    _future = None

    def __init__(self, completer: Completer, result: list[Tensor], request: Request, uses: Sequence[Use]) -> None:
        dist.Work.__init__(self)  # that of Work prepares for the other cases, which takes too long
        self._completer, self._result, self._request, self.requests = completer, result, request, [request]
        self.uses = uses
        completer.track(self)

    def wait(self, timeout: timedelta | None = None) -> bool:
        try:
            self._request.wait(timeout.total_seconds() if timeout else None)
        except INTERRUPTS:
            self._note_interrupt()
            raise
        self.is_delivered = True
        self._completer.forget_done()
        return True

    def deliver(self) -> None:
        pass
