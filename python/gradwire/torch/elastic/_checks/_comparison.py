# SPDX-License-Identifier: MIT
"""Measures how far this member's weights are from those of the member with a step's first micro-batch.

DESIGN: the library's hash tells only whether weights differ, which they also do after harmless rounding. So each
parameter is folded into a *sketch*, the sums of every so many values, and that into one random projection, its *probe*.
Both are linear, so two members' probes differ by about the norm of their weights' difference. All members apply one
gradient, so rounding does not feed back, and stays a small part of the distance that the weights have moved.
"""

import functools
import math
import platform
import re
import zlib
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np
import torch
from numpy.typing import NDArray
from torch import Tensor
from torch.optim import Optimizer

from ..._common._settings import IMPLEMENTATION
from .._fingerprints import is_plain, on_host
from .._layout import as_real
from .._weights import Weights

_SUMS = 251  # This is a prime, so that no row or column falls into a single sum.
_PIECE_ROWS = 1 << 14  # A 16-bit tensor may be copied as float32 to be summed.
_PROJECTION = np.sin(np.arange(1, _SUMS + 1) ** 2)
ALIGNED_EVERY = 32  # The library aligns the weights after at most so many steps.
_FLOAT32 = torch.finfo(torch.float32)
_NOISE = 64 * _FLOAT32.eps  # of a sketch's norm; a script may change the weights and undo that by arithmetic
# Different platforms are allowed these in addition. Muon's 16-bit products and 8-bit moments err by a few percent.
_ROUNDING_ULPS = 4
_MOVEMENT_SHARE = 0.25
_KEPT_PROBES = 4
_MIXED = -1  # replaces the code of a platform


@functools.cache
def _processor() -> str:
    path = Path("/proc/cpuinfo")
    found = re.search(r"^(?:model name|CPU part)\s*: (.*)", path.read_text(), re.MULTILINE) if path.exists() else None
    return f"{platform.machine()} {found[1]}" if found else platform.machine()


def _device_name(device: torch.device) -> str:
    if device.type == "cpu":
        return f"{_processor()} {torch.backends.cpu.get_cpu_capability()}, {torch.get_num_threads()} threads"
    get_name = getattr(getattr(torch, device.type, None), "get_device_name", None)
    return str(get_name(device)) if get_name else device.type


def _sketch(parameter: Tensor) -> Tensor:
    sums = torch.zeros(_SUMS, dtype=torch.float32, device=parameter.device)
    if is_plain(parameter):
        values = as_real([parameter.detach()])[0].reshape(-1)
        rest = len(values) % _SUMS
        sums[:rest] = values[:rest]
        for piece in values[rest:].reshape(-1, _SUMS).split(_PIECE_ROWS):
            sums += piece.sum(0, dtype=torch.float32)
    return sums


def _numbers_in(value: Any) -> Iterator[Any]:
    """Includes NumPy's numbers, which a member that loads the state gets as Python's."""
    if isinstance(value, Tensor | int | float | np.integer | np.floating | np.bool_):
        yield value
    elif isinstance(value, Mapping | list | tuple):
        for item in [value[key] for key in sorted(value, key=str)] if isinstance(value, Mapping) else value:
            yield from _numbers_in(item)


def probe_of(value: Any) -> tuple[float, float]:
    """Returns the probe of nested tensors and numbers, and their norm. A logarithm keeps counters from dominating."""
    found = list(_numbers_in(value))
    numbers = [math.asinh(each) for each in found if not isinstance(each, Tensor)]
    tensors = [torch.tensor(numbers, device="cpu"), *(each for each in found if isinstance(each, Tensor))]
    sketches = torch.stack(on_host(list(map(_sketch, tensors)))).nan_to_num(0, 0, 0).double().numpy()
    return float((sketches * _PROJECTION).sum()), float(np.linalg.norm(sketches))


class Comparison:
    def __init__(self, weights: Weights, optimizers: Sequence[Optimizer]) -> None:
        self._weights = weights
        self._optimizers = optimizers
        self.is_mixed = False  # Some of the run's weights have been computed on a different platform.
        self.probes: list[float] = []  # the platform's code, and then each parameter's probe; empty between checks
        self.recent: deque[list[float]] = deque(maxlen=_KEPT_PROBES)  # each a step, followed by its `probes`
        self._step = -1  # of the latest sketches
        self._sketches = np.zeros((len(weights.parameters), _SUMS))
        self._movements: dict[range, NDArray[np.float64]] = {}  # of each sketch, in recent ranges of steps

    def platform(self) -> str:
        """Describes what decides how this member rounds."""
        devices = sorted(set(map(_device_name, {parameter.device for parameter in self._weights.parameters})))
        groups = [group for optimizer in self._optimizers for group in optimizer.param_groups]
        chosen = {f"{key}={group[key]}" for group in groups for key in IMPLEMENTATION if group.get(key)}
        if any(group.get("foreach") is False for group in groups):
            chosen.add("foreach=False")
        return f"PyTorch {torch.__version__} on {', '.join([*devices, *sorted(chosen)])}"

    def measure(self, step: int) -> None:
        """Sets `probes` from the weights before that step."""
        rows = on_host(list(map(_sketch, self._weights.parameters)))
        sketches = torch.stack(rows).nan_to_num(0, 0, 0).double().numpy()
        if 0 <= self._step < step:
            self._movements[range(self._step, step)] = np.linalg.norm(sketches - self._sketches, axis=1)
        self._movements = {steps: each for steps, each in self._movements.items() if steps.stop > step - ALIGNED_EVERY}
        self._step = step
        self._sketches = sketches
        code = _MIXED if self.is_mixed else zlib.crc32(self.platform().encode()) >> 8 | 1  # It fits a float32.
        self.probes = [code, *(sketches * _PROJECTION).sum(1).clip(_FLOAT32.min, _FLOAT32.max).tolist()]
        self.recent.append([step, *self.probes])

    def _tolerances(self) -> NDArray[np.float64]:
        norms = np.linalg.norm(self._sketches, axis=1)
        tolerances: NDArray[np.float64] = _NOISE * norms + _FLOAT32.tiny
        if self.is_mixed:
            ulps = norms * [torch.finfo(parameter.dtype).eps for parameter in self._weights.parameters]
            # A new member has inherited the rounding of steps that it has not seen.
            unseen_factor = max(1, min(self._step, ALIGNED_EVERY) / sum(map(len, self._movements)))
            tolerances += _ROUNDING_ULPS * ulps + _MOVEMENT_SHARE * unseen_factor * sum(self._movements.values())
        return tolerances

    def find_drifted(self, step: int, theirs: NDArray[np.float32]) -> str | None:
        """Names the parameter that is furthest beyond rounding, if any. `theirs` is zero if they have not measured."""
        own = self.probes
        if not (own and theirs[0] and step == self._step):
            return None
        self.is_mixed |= own[0] != float(theirs[0])
        if not self._movements:
            return None
        excess = np.abs(np.array(own[1:]) - theirs[1:]) / self._tolerances()
        return self._weights.names()[excess.argmax()] if excess.max() > 1 else None
