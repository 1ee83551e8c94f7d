# SPDX-License-Identifier: MIT
"""The random number generators that a micro-batch may use: PyTorch's, NumPy's global one and Python's."""
import random
from collections.abc import Iterable
from typing import Any

import numpy as np
import torch

_SEED_SPREAD = 0x9E3779B97F4A7C15  # odd, so that different seeds stay different
_STEPS, _EPOCHS, _ORDERS = range(2**32, 2**32 + 3)  # beyond the passes, from which the seeds of micro-batches start


def _mix(state: int, value: int) -> int:
    x = (state * _SEED_SPREAD + value + 1) % 2**64
    x = (x ^ x >> 30) * 0xBF58476D1CE4E5B9 % 2**64
    x = (x ^ x >> 27) * 0x94D049BB133111EB % 2**64
    return x ^ x >> 31


def task_seed(first_sample: int) -> int:
    """What libgradwire gives an elastic member for the micro-batch that starts there, in the first pass."""
    return _mix(_mix(0, first_sample), 0)


def step_seed(step: int, of_run: int) -> int:
    """For an optimizer that draws random numbers."""
    return _mix(_mix(_STEPS, step), of_run)


def epoch_seed(first_pass: int, epoch: int, of_run: int) -> int:
    """For the script's code around its loops."""
    return _mix(_mix(_mix(_EPOCHS, first_pass), epoch), of_run)


def order_seed(epoch: int, of_run: int) -> int:
    """For one iteration of a batch sampler or an iterable data set."""
    return _mix(_mix(_ORDERS, epoch), of_run)


def micro_batch_seed(of_task: int, of_run: int) -> int:
    return (of_task + of_run * _SEED_SPREAD) % 2**64


HostStates = tuple[Any, Any, Any]


def host_states() -> HostStates:
    """Of all but the devices' generators."""
    return torch.get_rng_state().numpy(), np.random.get_state(), random.getstate()  # noqa: NPY002


def set_host_states(states: HostStates) -> None:
    torch.set_rng_state(torch.from_numpy(states[0]))
    np.random.set_state(states[1])  # noqa: NPY002
    random.setstate(states[2])


class Generators:
    def __init__(self, devices: Iterable[torch.device]) -> None:
        modules = {device: getattr(torch, device.type, None) for device in devices if device.type != "cpu"}
        self._devices: dict[torch.device, Any] = {device: module for device, module in modules.items()
                                                  if hasattr(module, "get_rng_state")}
        self._saved: tuple[HostStates, list[Any]] | None = None

    def seed(self, seed: int) -> None:
        """The script's own states are kept until `restore`."""
        if self._saved is None:
            self._saved = host_states(), [module.get_rng_state(device) for device, module in self._devices.items()]
        torch.default_generator.manual_seed(seed)  # torch.manual_seed visits every kind of device, which is slow
        np.random.seed(seed >> 32)  # noqa: NPY002
        random.seed(seed)
        for module in self._devices.values():
            (getattr(module, "manual_seed_all", None) or module.manual_seed)(seed)

    def restore(self) -> None:
        if self._saved is None:
            return
        (of_host, of_devices), self._saved = self._saved, None
        set_host_states(of_host)
        for (device, module), state in zip(self._devices.items(), of_devices, strict=True):
            module.set_rng_state(state, device)
