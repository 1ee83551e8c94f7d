# SPDX-License-Identifier: MIT
"""A future of PyTorch whose `wait` Ctrl-C can end."""

import threading
from collections.abc import Callable, Sequence
from typing import Any

import torch
from torch.futures import Future

from ..._waiting import slices
from .. import _internals

INTERRUPTS = KeyboardInterrupt, SystemExit  # what signal handlers raise


def interruptible(
    future: Future[Any], devices: Sequence[torch.device], on_interrupt: Callable[[], None]
) -> Future[Any]:
    """Returns a future with the same outcome.

    Within a backward pass, that is the given one. DDP may take it, and crashes on a future failed by `set_exception`.
    """
    return future if _internals.in_backward() else _InterruptibleFuture(future, devices, on_interrupt)


@_internals.never_compiled
class _InterruptibleFuture(Future[Any]):
    def __init__(self, source: Future[Any], devices: Sequence[torch.device], on_interrupt: Callable[[], None]) -> None:
        super().__init__(devices=list(devices))
        self._devices, self._on_interrupt = devices, on_interrupt
        self._has_outcome = threading.Event()
        source.add_done_callback(self._take_outcome)

    def _take_outcome(self, source: Future[Any]) -> None:
        self._has_outcome.set()  # before the callbacks run, since they may wait too
        try:
            value = source.wait()
        except Exception as error:
            # A traceback would form a cycle through C++, which is never collected.
            self.set_exception(error.with_traceback(None))
        else:
            self.set_result(value)

    def wait(self) -> Any:
        try:
            for wait_s in slices(None):
                if self._has_outcome.wait(wait_s):
                    break
        except INTERRUPTS:
            self._on_interrupt()
            raise
        return super().wait()

    def then(self, callback: Callable[[Future[Any]], Any]) -> Future[Any]:
        return interruptible(super().then(callback), self._devices, self._on_interrupt)
