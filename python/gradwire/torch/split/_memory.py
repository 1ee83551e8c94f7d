# SPDX-License-Identifier: MIT
"""How much more memory each rank can use."""
import os
from collections import Counter
from pathlib import Path

import torch

from ... import _devices
from ..._host_memory import Limit, host_limits, machine_id, resident_bytes, trim_heap
from ...errors import InputError
from .._lm._methods import CPU_OVERHEAD, GPU_OVERHEAD, GPU_RESERVE_BYTES
from ._group import Group
from ._plan import Capacity

RESERVE_BYTES = 48 << 20  # for pieces of files, the transport and the matrix library's buffers
_GPU_SELECTORS = ("CUDA_VISIBLE_DEVICES", "HIP_VISIBLE_DEVICES", "ROCR_VISIBLE_DEVICES", "GPU_DEVICE_ORDINAL",
                  "ZE_AFFINITY_MASK", "ONEAPI_DEVICE_SELECTOR")


def capacity(free: int, device: torch.device) -> Capacity:
    """On a CPU, activations need a little more for the autograd graph. A device's caching allocator also rounds and
    splits its blocks, and optimizers there update all parameters at once, through a copy."""
    if device.type == "cpu":
        return Capacity(free, RESERVE_BYTES, CPU_OVERHEAD, 0)
    return Capacity(free, GPU_RESERVE_BYTES, GPU_OVERHEAD, 1)


def used_bytes(device: torch.device) -> int:
    """What already counts against `memory`."""
    return resident_bytes() if device.type == "cpu" else 0


def _gpu_identity(device: torch.device) -> str:
    """Is equal for the ranks of a machine that select the same GPU in the same way."""
    return "/".join([str(device), *(os.environ.get(name, "") for name in _GPU_SELECTORS)])


def find_limits(override: int | None, device: torch.device, root: Path = Path("/")) -> list[Limit]:
    trim_heap()
    if override is not None:
        taken = resident_bytes(root) if device.type == "cpu" else 0
        return [Limit(override - taken, f"memory setting, less the {taken >> 20} MiB in use")]
    if device.type == "cpu":
        return host_limits(root)
    try:
        free = _devices.free_gpu_bytes(device)
    except (RuntimeError, AttributeError):
        raise InputError(f"{device} does not report its memory; pass `memory`") from None
    return [Limit(free, f"{device}", f"{machine_id(root)}/{_gpu_identity(device)}")]


def tightest(limits: list[list[Limit]]) -> list[Limit]:
    """For each rank. Ranks get equal parts of a limit that they share."""
    sharers = Counter(limit.pool for own in limits for limit in own if limit.pool)
    return [min(Limit(max(0, limit.free) // max(1, sharers[limit.pool]), limit.name) for limit in own)
            for own in limits]


def free_memory(group: Group, override: int | None, device: torch.device, held: int,
                ceiling: int | None = None, *, also_measures: bool = False) -> list[Limit]:
    """`held` bytes of the model are already in memory. The plan counts those that stay, so all count as free.

    `override` replaces the measured limits, unless it `also_measures`.
    """
    with group.together():
        own = []
        for setting in {override, None if also_measures else override}:
            is_total = setting is not None and device.type != "cpu"  # from which nothing has been subtracted
            own += [limit._replace(free=limit.free + (0 if is_total else held))
                    for limit in find_limits(setting, device)]
    own += [] if ceiling is None else [Limit(ceiling, "lowered after running out")]
    return tightest([[Limit(*limit) for limit in limits] for limits in group.gather(own)])
