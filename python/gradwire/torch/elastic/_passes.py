# SPDX-License-Identifier: MIT
"""Shows the loss of each backward pass of a micro-batch to a `Reading`.

A script need not give its loss to `run.step`, and by then autograd has freed what the loss was divided by. PyTorch has
no hook for the start of a backward pass, so `torch.autograd.backward`, which `Tensor.backward` calls, is wrapped.

A loss on a device also begins its download there. Reading it then waits only for the forward pass, and the device has
the backward pass to work on while the optimizer's kernels and the next micro-batch are queued.
"""

import contextlib
import threading
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

import torch
from torch import Tensor

from .._divisor import Reading
from .._internals import never_compiled, version_of
from .._scalars import Scalar, is_number_on_device
from ._checks._graphs import refuse_capture


class _EarlyLoss(NamedTuple):
    loss: Tensor
    version: int
    value: Scalar

    def is_value_of(self, other: Tensor) -> bool:
        has_same_memory = (other.device, other.data_ptr()) == (self.loss.device, self.loss.data_ptr())
        is_unchanged = version_of(self.loss) == self.version
        return has_same_memory and is_unchanged and (other.dtype, other.numel()) == (self.loss.dtype, 1)


@never_compiled
class Passes:
    def __init__(self) -> None:
        self._original = torch.autograd.backward
        self._parameters: Sequence[Tensor] = ()
        self._had_gradient = False  # after the latest pass that was read
        self._thread: int | None = None  # whose passes are read
        self.downloads_loss = False  # until `stop`
        self._is_loss_read = True  # The script gave the latest micro-batch a loss on a device.
        self._early: _EarlyLoss | None = None  # of the latest pass
        self.are_parts = False  # Each pass of a micro-batch may have different samples, as in a loop with costs.
        self._is_in_trial = False
        self.reading = Reading()  # of the latest micro-batch that was watched

    @contextlib.contextmanager
    def installed(self, parameters: Sequence[Tensor]) -> Iterator[None]:
        self._original, self._parameters = torch.autograd.backward, parameters
        torch.autograd.backward = self._backward
        try:
            yield
        finally:
            torch.autograd.backward = self._original

    def _has_gradient(self) -> bool:
        return any(parameter.grad is not None for parameter in self._parameters)

    def _forget_passes(self) -> None:
        self.reading = Reading(passes_are_parts=self.are_parts, is_in_trial=self._is_in_trial)

    def _read(self, losses: Sequence[Tensor], *, are_weighted: bool) -> None:
        if self.reading.passes and self._had_gradient and not self._has_gradient():
            self._forget_passes()  # The script has discarded those, as before it repeats a micro-batch.
        for loss in losses:
            self.reading.add(loss, is_weighted=are_weighted)

    def _backward(self, tensors: Any, *arguments: Any, **options: Any) -> None:
        roots = tensors if isinstance(tensors, list | tuple) else [tensors]
        losses = [root for root in roots if isinstance(root, Tensor)]
        refuse_capture(losses)
        is_watched = self._thread == threading.get_ident()
        if is_watched:
            weights = arguments[0] if arguments else options.get("grad_tensors")
            self._read(losses, are_weighted=weights is not None)
        if self.downloads_loss and self._is_loss_read and is_number_on_device(tensors):
            loss = tensors.detach()
            self._early = _EarlyLoss(loss, version_of(loss), Scalar(loss))  # after its divisors, to wait only for it
        if not is_watched:
            self._original(tensors, *arguments, **options)
            return
        thread, self._thread = self._thread, None  # Reentrant checkpointing runs further passes within this one.
        try:
            self._original(tensors, *arguments, **options)
            self._had_gradient = self._has_gradient()
        except Exception:
            self._forget_passes()  # The gradients are incomplete, so the script must discard them.
            raise
        finally:
            self._thread = thread

    def watch(self, *, is_in_trial: bool = False) -> None:
        self._thread, self._is_in_trial = threading.get_ident(), is_in_trial
        self._forget_passes()

    @property
    def is_watching(self) -> bool:
        return self._thread is not None

    def stop(self) -> None:
        self._thread = self._early = None
        self.downloads_loss = False

    def download(self, loss: Any) -> Scalar | None:
        """Returns None unless the loss is on a device. Its download has begun if a backward pass started from it."""
        early, self._is_loss_read = self._early, is_number_on_device(loss)
        if not self._is_loss_read:
            return None
        return early.value if early and early.is_value_of(loss) else Scalar(loss)
