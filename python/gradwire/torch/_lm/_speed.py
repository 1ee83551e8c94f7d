# SPDX-License-Identifier: MIT
"""A rough estimate of the time that training takes, from the arithmetic and the copies of a method."""
import math
import time

import torch

from ... import _devices
from ._footprint import Footprint
from ._methods import Method

TYPICAL_GPU_FLOPS = 2e13  # that a consumer card reaches in training, for plans about devices that are not here
_COPY_BYTES_PER_S = 6e9  # from pageable memory to a GPU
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


def seconds_per_token(footprint: Footprint, method: Method, flops: float, pass_tokens: float) -> float:
    """`pass_tokens` are those of an average forward pass, which share the cost of streaming."""
    trains_all = footprint.trainable >= footprint.active
    recomputed = method.recomputed_blocks / max(1, footprint.blocks)
    products = 2 + recomputed + trains_all  # forward, backward, again forward, and the weights' gradient
    copied = products * method.streamed_bytes / pass_tokens
    return 2 * products * footprint.active / flops + copied / _COPY_BYTES_PER_S
