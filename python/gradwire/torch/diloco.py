# SPDX-License-Identifier: MIT
"""DiLoCo (arXiv:2311.08105): local steps, then an outer Nesterov step on the averaged, compressed weight deltas."""
from collections.abc import Callable
from typing import Any

import torch
from torch import Tensor
from torch import distributed as dist

from ..errors import InputError
from .process_group import ProcessGroup


class DiLoCo:
    """Wraps an optimizer, and replaces DistributedDataParallel. Every rank must take the same number of steps.

    All ranks start from the parameters of the group's rank 0, and have identical parameters after each `sync`.
    Give learning-rate schedulers the inner `optimizer`.
    """

    def __init__(self, optimizer: torch.optim.Optimizer, *, sync_every: int = 30, outer_lr: float = 0.7,
                 outer_momentum: float = 0.9, codec: str | None = "int8",
                 group: dist.ProcessGroup | None = None) -> None:
        group = dist.group.WORLD if group is None else group
        if not isinstance(group, ProcessGroup):
            raise InputError('DiLoCo needs a group of this backend; call init_process_group("gradwire") first')
        if sync_every < 1:
            raise InputError(f"sync_every is {sync_every}; expected at least 1")
        if not outer_lr > 0:
            raise InputError(f"outer_lr is {outer_lr}; expected a positive number")
        if not 0 <= outer_momentum < 1:
            raise InputError(f"outer_momentum is {outer_momentum}; expected at least 0 and below 1")
        group.allreduce_compressed(torch.zeros(1), codec).wait()  # reports a bad codec before any training
        self.optimizer, self.sync_every = optimizer, sync_every
        self.outer_lr, self.outer_momentum = outer_lr, outer_momentum
        self._group, self._codec, self._local_steps = group, codec, 0
        self._parameters = [parameter for entry in optimizer.param_groups for parameter in entry["params"]]
        if not all(parameter.is_floating_point() for parameter in self._parameters):
            raise InputError("DiLoCo supports only real floating-point parameters")
        weights = self._flatten()
        self._state = {"weights": weights, "momentum": torch.zeros_like(weights)}
        if codec:
            self._state["residual"] = torch.zeros_like(weights)
        group.broadcast(weights).wait()
        self._restore()

    def _flatten(self) -> Tensor:
        return torch.cat([parameter.detach().flatten().float() for parameter in self._parameters])

    def _restore(self) -> None:
        parts = self._state["weights"].split([parameter.numel() for parameter in self._parameters])
        for parameter, part in zip(self._parameters, parts, strict=True):
            parameter.detach().copy_(part.view(parameter.shape))

    @property
    def param_groups(self) -> list[dict[str, Any]]:
        return self.optimizer.param_groups

    def zero_grad(self, set_to_none: bool = True) -> None:
        self.optimizer.zero_grad(set_to_none)

    def step(self, closure: Callable[[], float] | None = None) -> float | None:
        loss = self.optimizer.step(closure)
        self._local_steps += 1
        if self._local_steps >= self.sync_every:
            self.sync()
        return loss

    def sync(self) -> None:
        """Ends the round now, if it has any steps. Call it on all ranks after the last step."""
        if self._local_steps == 0:
            return
        weights, momentum = self._state["weights"], self._state["momentum"]
        delta = self._flatten().sub_(weights)
        self._group.allreduce_compressed(delta, self._codec, self._state.get("residual")).wait()
        # No `alpha=`: only some CPUs fuse that multiply and add, and the ranks' bits would differ.
        momentum.mul_(self.outer_momentum).add_(delta)
        weights.add_(delta.add_(momentum * self.outer_momentum).mul_(self.outer_lr))
        self._restore()
        self._local_steps = 0

    def state_dict(self) -> dict[str, Any]:
        """This rank's state. It differs between ranks, so save one for each."""
        return {"inner": self.optimizer.state_dict(), "outer": dict(self._state), "local_steps": self._local_steps}

    def load_state_dict(self, state: dict[str, Any]) -> None:
        self.optimizer.load_state_dict(state["inner"])
        for name, tensor in self._state.items():
            tensor.copy_(state["outer"][name])
        self._local_steps = state["local_steps"]
