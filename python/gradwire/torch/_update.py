# SPDX-License-Identifier: MIT
"""One optimizer step, with loss scaling, clipping and the schedule."""
import warnings

import torch
from torch import Tensor
from torch.amp.grad_scaler import GradScaler
from torch.optim import LBFGS, Optimizer
from torch.optim.lr_scheduler import LRScheduler, ReduceLROnPlateau

from ..errors import InputError


class Update:
    def __init__(self, optimizer: Optimizer, scheduler: LRScheduler | None, scaler: GradScaler | None,
                 clip: float | None) -> None:
        if isinstance(optimizer, LBFGS):
            raise InputError("LBFGS evaluates the loss itself; expected an optimizer whose step() needs no closure")
        if isinstance(scheduler, ReduceLROnPlateau):
            raise InputError("ReduceLROnPlateau needs a metric; leave it out, and step it between calls of batches()")
        if clip is not None and not clip > 0:
            raise InputError(f"clip is {clip}; expected a positive norm, or None")
        self.optimizer, self.scheduler, self.clip = optimizer, scheduler, clip
        self.scaler = scaler if scaler and scaler.is_enabled() else None
        self.scheduled = 0  # steps of the run that the scheduler has taken
        self._is_stepping = False

    def refuse_other_steps(self, *_: object) -> None:
        """A hook for the optimizer."""
        if not self._is_stepping:
            raise InputError("optimizer.step() was called inside the Elastic block; run.step() does that")

    def may_overflow(self) -> bool:
        """Whether a gradient that is not finite can be blamed on the loss scale."""
        return self.scaler is not None and self.scaler.get_scale() > 1

    def _schedule(self, step: int) -> None:
        while self.scheduler and self.scheduled < step:
            self.scheduler.step()
            self.scheduled += 1

    def _schedule_without_step(self, step: int) -> None:
        with warnings.catch_warnings():
            warnings.filterwarnings("ignore", "Detected call of `lr_scheduler.step")
            self._schedule(step)

    def apply(self, parameters: list[Tensor], step: int) -> None:
        """`step` counts the group's steps, of which this member may have missed some in local mode."""
        if self.scheduler and self.scheduled < step:
            self._schedule_without_step(step)
        scaler = self.scaler if self.scaler and any(tensor.grad is not None for tensor in parameters) else None
        if scaler:
            scaler.scale(torch.zeros((), device=parameters[0].device))  # creates the scale on a new member
            scaler.unscale_(self.optimizer)
        if self.clip is not None:
            torch.nn.utils.clip_grad_norm_(parameters, self.clip)
        self._is_stepping = True
        try:
            if scaler:
                scaler.step(self.optimizer)
                scaler.update()
            else:
                self.optimizer.step()
        finally:
            self._is_stepping = False
        (self._schedule_without_step if scaler else self._schedule)(step + 1)
