# SPDX-License-Identifier: MIT
"""One step of the optimizers, with loss scaling, clipping and the schedule."""
import inspect
import sys
import warnings
from collections.abc import Callable, Sequence
from typing import Any

import torch
from torch import Tensor
from torch.amp.grad_scaler import GradScaler
from torch.optim import LBFGS, Optimizer
from torch.optim.lr_scheduler import LRScheduler, ReduceLROnPlateau

from ..errors import InputError
from ._internals import scheduler_parts

_CLIP_EPSILON = 1e-6  # that PyTorch adds to the norm


def _listed(given: Any) -> list[Any]:
    return [] if given is None else list(given) if isinstance(given, list | tuple) else [given]


def _is_of_accelerate(value: Any, module: str, name: str) -> bool:
    return isinstance(value, getattr(sys.modules.get(f"accelerate.{module}"), name, ()))


def _plain_optimizer(optimizer: Any, scaler: GradScaler | None) -> Optimizer:
    if _is_of_accelerate(optimizer, "optimizer", "AcceleratedOptimizer"):
        if optimizer.scaler is not None and optimizer.scaler is not scaler:
            raise InputError("Accelerate scales this optimizer's loss; pass scaler=accelerator.scaler too")
        if optimizer.gradient_state.num_steps > 1:
            raise InputError(f"Accelerate has gradient_accumulation_steps={optimizer.gradient_state.num_steps}; "
                             "expected 1, since micro_batch takes its place")
        optimizer = optimizer.optimizer
    if not all(hasattr(optimizer, name) for name in ("param_groups", "step", "state_dict", "load_state_dict")):
        raise InputError(f"the optimizer is a {type(optimizer).__name__}; expected an Optimizer, or a list of them")
    if isinstance(optimizer, LBFGS):
        raise InputError("LBFGS evaluates the loss itself; expected an optimizer whose step() needs no closure")
    return optimizer


def _plain_scheduler(scheduler: Any) -> LRScheduler:
    if _is_of_accelerate(scheduler, "scheduler", "AcceleratedScheduler"):
        scheduler = scheduler.scheduler
    name = type(scheduler).__name__
    if isinstance(scheduler, ReduceLROnPlateau):
        raise InputError(f"{name} needs a metric; give it to Elastic in state= instead, and step it between calls "
                         "of batches()")
    if not all(hasattr(scheduler, method) for method in ("step", "state_dict", "load_state_dict")):
        raise InputError(f"the scheduler is a {name}; expected an LRScheduler, or a list of them")
    try:
        inspect.signature(scheduler.step).bind()
    except TypeError:
        raise InputError(f"{name}.step() needs an argument; give it to Elastic in state= instead, and step it "
                         "yourself, with the epoch or run.steps") from None
    return scheduler


def with_parts(schedulers: Sequence[Any]) -> list[Any]:
    """Those, and the schedulers inside them."""
    return [part for scheduler in schedulers for part in (scheduler, *with_parts(scheduler_parts(scheduler)))]


def _clip(parameters: list[Tensor], limit: float) -> Tensor:
    """Has the result of `clip_grad_norm_`, but on the CPU it saves the pass that would multiply by 1."""
    norm = torch.nn.utils.get_total_norm([each.grad for each in parameters if each.grad is not None])
    if not (norm.is_cpu and limit / (norm + _CLIP_EPSILON) >= 1):
        torch.nn.utils.clip_grads_with_norm_(parameters, limit, norm)
    return norm


class Update:
    def __init__(self, optimizer: Optimizer | Sequence[Optimizer],
                 scheduler: LRScheduler | Sequence[LRScheduler] | None, scaler: GradScaler | None,
                 clip: float | None) -> None:
        self.optimizers = [_plain_optimizer(each, scaler) for each in _listed(optimizer)]
        self.schedulers = [_plain_scheduler(each) for each in _listed(scheduler)]
        if not self.optimizers:
            raise InputError(f"the optimizer is {optimizer!r}; expected an Optimizer, or a list of them")
        if any(len(set(map(id, listed))) < len(listed) for listed in (self.optimizers, self.schedulers)):
            raise InputError("an optimizer or a scheduler is listed twice")
        if clip is not None and not clip > 0:
            raise InputError(f"clip is {clip}; expected a positive norm, or None")
        self.clip = clip
        self.is_clipped: Callable[[Tensor], bool] = lambda _: True
        self.limit_gradient: Callable[[list[Tensor]], None] | None = None  # replaces `clip_gradient`
        self.scaler = scaler if scaler and scaler.is_enabled() else None
        self.scheduled = 0  # steps of the run that the schedulers have taken
        self.is_stepping = False
        self.norm: Tensor | None = None  # of the latest gradient that was given to clipping

    @property
    def optimizer(self) -> Optimizer:
        """For a caller that supports only one, as is the next."""
        if len(self.optimizers) > 1:
            raise InputError(f"there are {len(self.optimizers)} optimizers; expected one")
        return self.optimizers[0]

    @property
    def scheduler(self) -> LRScheduler | None:
        if len(self.schedulers) > 1:
            raise InputError(f"there are {len(self.schedulers)} schedulers; expected one")
        return self.schedulers[0] if self.schedulers else None

    def may_overflow(self) -> bool:
        """Whether a gradient that is not finite can be blamed on the loss scale."""
        return self.scaler is not None and self.scaler.get_scale() > 1

    def _schedule(self, step: int) -> None:
        while self.schedulers and self.scheduled < step:
            for scheduler in self.schedulers:
                scheduler.step()
            self.scheduled += 1

    def _schedule_without_step(self, step: int) -> None:
        with warnings.catch_warnings():
            warnings.filterwarnings("ignore", "Detected call of `lr_scheduler.step")
            self._schedule(step)

    def catch_up(self, step: int) -> None:
        """Brings the schedulers to that step."""
        if self.schedulers and self.scheduled < step:
            self._schedule_without_step(step)

    def call_own_zero_grad(self) -> None:
        """Lets optimizers drop what they keep besides `.grad`. Set that to None first, since it may be borrowed."""
        for optimizer in self.optimizers:
            zero_grad = getattr(optimizer, "zero_grad", None)
            if zero_grad and getattr(zero_grad, "__func__", None) is not Optimizer.zero_grad:
                zero_grad()

    def _with_gradients(self) -> list[Optimizer]:
        """A GradScaler refuses the others."""
        return [optimizer for optimizer in self.optimizers
                if any(tensor.grad is not None for group in optimizer.param_groups for tensor in group["params"])]

    def clip_gradient(self, parameters: list[Tensor]) -> None:
        if self.clip is not None:
            self.norm = _clip(list(filter(self.is_clipped, parameters)), self.clip)

    def apply(self, parameters: list[Tensor], step: int) -> None:
        """`step` counts the group's steps, of which this member may have missed some in local mode."""
        self.catch_up(step)
        scaler, scaled = self.scaler, self._with_gradients() if self.scaler else []
        if scaler and scaled:
            scaler.scale(torch.zeros((), device=parameters[0].device))  # creates the scale on a new member
            for optimizer in scaled:
                scaler.unscale_(optimizer)
        (self.limit_gradient or self.clip_gradient)(parameters)
        self.is_stepping = True
        try:
            for optimizer in self.optimizers:
                if scaler and optimizer in scaled:
                    scaler.step(optimizer)
                else:
                    optimizer.step()
            if scaler and scaled:
                scaler.update()
        finally:
            self.is_stepping = False
        (self._schedule_without_step if scaled else self._schedule)(step + 1)
