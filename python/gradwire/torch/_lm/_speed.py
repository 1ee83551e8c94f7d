# SPDX-License-Identifier: MIT
"""A rough estimate of the time that training takes, from the arithmetic and the copies of a method."""
import math
import time

import torch

from ... import _devices
from ._methods import Method, Planner

TYPICAL_GPU_FLOPS = 2e13  # that a consumer card reaches in training, for plans about devices that are not here
_COPY_BYTES_PER_S = 6e9  # from pageable memory to a GPU
_DISK_BYTES_PER_S = 5e8
_PRODUCT_SHARE = 0.65  # of a step's time that goes to matrix products
_SIDES = (256, 512, 1024, 2048)
_LONG_ENOUGH_S = 0.003


def measure_flops(device: torch.device, dtype: torch.dtype) -> float:
    """Times matrix products of growing size. Returns the operations per second to expect in training."""
    best = math.nan
    with _devices.unless_out_of_memory():
        for side in _SIDES:
            matrix, times = torch.full((side, side), 0.01, dtype=dtype, device=device), []
            for _ in range(3):
                start = time.perf_counter()
                torch.mm(matrix, matrix)
                _devices.synchronize(device)
                times.append(time.perf_counter() - start)
            best = _PRODUCT_SHARE * 2 * side**3 / min(times)
            if min(times) > _LONG_ENOUGH_S:
                break
    return best


def seconds_per_token(planner: Planner, method: Method, flops: float, pass_tokens: float, passes: float) -> float:
    """A step has `passes` forward passes, of `pass_tokens` on average, which share the cost of streaming."""
    footprint = planner.footprint
    trains_all = footprint.trainable >= footprint.active
    recomputed = method.recomputed_blocks / max(1, footprint.blocks)
    products = 2 + recomputed + trains_all  # forward, backward, again forward, and the weights' gradient
    streamed = method.copied_bytes(passes) / (passes * pass_tokens)
    offloaded = 2 * 4 * footprint.width * method.recomputed_blocks if method.offloads_activations else 0  # and back
    # Weights are read in a cycle, so a cache that is too small keeps hardly any until their next use.
    disk_s = streamed / _DISK_BYTES_PER_S if planner.reads_disk(method) else 0
    return 2 * products * footprint.active / flops + (streamed + offloaded) / _COPY_BYTES_PER_S + disk_s
