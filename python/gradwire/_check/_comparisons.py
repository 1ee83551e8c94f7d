# SPDX-License-Identifier: MIT
"""One of the two processes of `gradwire check` that compare the backend, Elastic and Split with plain PyTorch."""
import functools
import json
import math
import statistics
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import torch
from torch import Tensor, nn
from torch import distributed as dist
from torch.nn.functional import mse_loss
from torch.utils.data import TensorDataset

from .. import _devices
from .. import torch as gradwire_torch
from .._hosting.local._gpus import selection
from ..torch._common._hashing import checksum
from ._results import FAILED, RANKS, Results, Verdict, compared

_STEPS, _BATCH, _MICRO_BATCH, _INPUTS, _WIDTH = 16, 32, 8, 32, 256
_RATE = 0.02
_MARK = 0.02  # the gradient of a mark, which is too small to count as a different function
# Unlike Adam, SGD shows an error in a gradient's scale.
_SGD = functools.partial(torch.optim.SGD, lr=_RATE, momentum=0.5)
# The largest differences that pass, as a part of the change that training makes to the weights or to the loss.
_LIMIT, _LIMIT_OF_16_BITS = 1e-3, 5e-2
# In mode "local", half as many steps change the loss by 0.38, and many small steps change the weights by 1.5.
_LIMIT_OF_LOCAL_LOSS, _LIMIT_OF_LOCAL_WEIGHTS = 0.5, 3

Weights = dict[str, Tensor]


def _network() -> nn.Sequential:
    torch.manual_seed(0)
    return nn.Sequential(nn.Linear(_INPUTS, _WIDTH), nn.Tanh(), nn.Linear(_WIDTH, _WIDTH), nn.Tanh(),
                         nn.Linear(_WIDTH, 4))


def _norm(tensors: list[Tensor]) -> float:
    return math.hypot(*(float(tensor.norm()) for tensor in tensors))


class _Gauge:
    """A weight with a gradient of 1 and no momentum, so that each step lowers it by the learning rate."""

    def __init__(self, optimizer: torch.optim.Optimizer, device: torch.device) -> None:
        self.weight = nn.Parameter(torch.zeros((), device=device))
        self._before: list[float] = []
        self._after: list[float] = []
        optimizer.add_param_group({"params": [self.weight], "momentum": 0})
        optimizer.register_step_pre_hook(lambda *_: self._before.append(self.weight.item()))
        optimizer.register_step_post_hook(lambda *_: self._after.append(self.weight.item()))

    def step_error(self) -> float:
        """As a part of the learning rate. It does not depend on how the processes divide the steps."""
        steps = [before - after for before, after in zip(self._before, self._after, strict=True)]
        return abs(statistics.median(steps) / _RATE - 1)


class _Comparisons:
    def __init__(self, rank: int, device: torch.device) -> None:
        self._rank, self._device = rank, device
        is_older_gpu = device.type != "cpu" and not _devices.describe(device).has_bfloat16
        self._narrow_dtype = torch.float16 if is_older_gpu else torch.bfloat16
        inputs = torch.randn(_STEPS * _BATCH, _INPUTS, generator=torch.Generator().manual_seed(1))
        self._data = TensorDataset(inputs, inputs[:, :4].sin() + 1)

    def _loss(self, model: nn.Module, batch: Any, autocasts: bool = False) -> Tensor:
        inputs, targets = (part.to(self._device) for part in batch)
        with torch.autocast(self._device.type, self._narrow_dtype, enabled=autocasts):
            outputs = model(inputs)
        return mse_loss(outputs.float(), targets)

    def _train(self, model: nn.Module, first: int = 0, stride: int = 1, autocasts: bool = False) -> None:
        optimizer = _SGD(model.parameters())
        for start in range(0, len(self._data), _BATCH):
            optimizer.zero_grad()
            self._loss(model, self._data[start + first:start + _BATCH:stride], autocasts).backward()
            optimizer.step()

    def _difference(self, weights: Weights, autocasts: bool = False) -> float:
        """From the weights of a plain loop, as a part of that loop's change of them."""
        initial, plain = _network().state_dict(), _network().to(self._device)
        self._train(plain, autocasts=autocasts)
        expected = {name: tensor.cpu() for name, tensor in plain.state_dict().items()}
        return (_norm([tensor.detach().cpu() - expected[name] for name, tensor in weights.items()])
                / _norm([expected[name] - initial[name] for name in weights]))

    def _loss_difference(self, model: nn.Module) -> float:
        """From the loss of a plain loop, as a part of that loop's reduction of it."""
        initial, plain = _network().to(self._device), _network().to(self._device)
        self._train(plain)
        with torch.no_grad():
            losses = [float(self._loss(each, self._data[:])) for each in (initial, plain, model)]
        initial_loss, plain_loss, loss = losses
        return abs(loss - plain_loss) / abs(initial_loss - plain_loss)

    def collectives(self) -> Verdict:
        """Of small integers, which every type holds exactly."""
        errors = []
        for dtype in (torch.float32, torch.bfloat16, torch.float16, torch.int64):
            parts = [(torch.arange(300_000, device=self._device) % 50 + rank).to(dtype) for rank in range(RANKS)]
            total, copy = parts[self._rank].clone(), parts[self._rank].clone()
            gathered = [torch.empty_like(part) for part in parts]
            dist.all_reduce(total)
            dist.broadcast(copy, RANKS - 1)
            dist.all_gather(gathered, parts[self._rank])
            errors += [total - sum(parts), copy - parts[-1], torch.cat(gathered) - torch.cat(parts)]
        return compared(_norm([error.float() for error in errors]), 0)

    def ddp(self) -> Verdict:
        model = _network().to(self._device)
        self._train(nn.parallel.DistributedDataParallel(model), self._rank, RANKS)
        return compared(self._difference(model.state_dict()), _LIMIT)

    def split(self) -> Verdict:
        with gradwire_torch.Split(_network(), loss=mse_loss, device=self._device, checkpoint=False,
                                  progress=False) as run:
            list(run.train(self._data, batch=_BATCH, micro_batch=_MICRO_BATCH, optimizer=_SGD, shuffle=False))
            weights = run.state_dict()
        return compared(self._difference(weights) if weights else 0.0, _LIMIT)  # Each rank has its own layers.

    def elastic(self, address: str, mode: str, autocasts: bool = False) -> Verdict:
        """A process that trains alone also comes close to the plain loop. So each has a mark that only it trains."""
        model = _network().to(self._device)
        marks = nn.Parameter(torch.zeros(RANKS, device=self._device))
        optimizer = _SGD([*model.parameters(), marks])
        gauge = _Gauge(optimizer, self._device)
        with gradwire_torch.Elastic(model, optimizer, mode=mode, merge="mean", join=address, checkpoint=False,
                                    progress=False) as run:
            for batch in run.batches(self._data, batch=_BATCH, micro_batch=_MICRO_BATCH, shuffle=False):
                (self._loss(model, batch, autocasts) + _MARK * marks[self._rank] + gauge.weight).backward()
                run.step()
        if 0 in (moved := marks.tolist()):
            return Verdict(FAILED, f"nothing that process {moved.index(0)} has learned is in process {self._rank}")
        weights = model.state_dict()
        difference = self._difference(weights, autocasts)
        if mode != "local":
            return compared(difference, _LIMIT_OF_16_BITS if autocasts else _LIMIT)
        # The steps depend on the speeds of the processes, so the weights can show only a gross error.
        verdict = compared(difference, _LIMIT_OF_LOCAL_WEIGHTS)
        if verdict.status != FAILED:
            verdict = compared(gauge.step_error(), _LIMIT)
        if verdict.status != FAILED:
            verdict = compared(self._loss_difference(model), _LIMIT_OF_LOCAL_LOSS)
        return verdict._replace(checksum=checksum(list(weights.values())))


def _choose_device(name: str, rank: int) -> torch.device:
    accelerator = torch.accelerator.current_accelerator(check_available=True)
    device = torch.device(name or accelerator or "cpu")
    if device.type != "cpu":
        if not accelerator or accelerator.type != device.type:
            raise RuntimeError(f"PyTorch finds only {accelerator or 'cpu'}")
        if device.index is None:
            device = torch.device(device.type, rank % torch.accelerator.device_count())
        torch.accelerator.set_device_index(device)
    return device


def _describe(device: torch.device) -> str:
    if device.type == "cpu":
        return f"{device}, {torch.backends.cpu.get_cpu_capability()}"
    properties = _devices.gpu_properties(device)
    build = "".join(f", {kind} {version}" for kind in ("cuda", "hip") if (version := getattr(torch.version, kind)))
    return f"{device}, {properties.name}, {properties.total_memory >> 20} MiB{build}"


def _selection(device: torch.device) -> dict[str, str]:
    """Returns the variables with which `gradwire finetune` uses only that device."""
    if device.type != "cpu":
        return selection(device.type, [device.index])
    accelerator = torch.accelerator.current_accelerator()
    return selection(accelerator.type, []) if accelerator else {}


def main(rank: int, plan: dict[str, Any]) -> None:
    results = Results(Path(plan["directory"]), str(rank))
    try:
        device = _choose_device(plan["device"], rank)
    except RuntimeError as error:
        results.record("refusal", f"cannot use the device {plan['device'] or 'that PyTorch names'}: {error}")
        return
    results.record("device", _describe(device))
    results.record("selection", _selection(device))
    dist.init_process_group("gradwire", f"file://{plan['directory']}/store", rank=rank, world_size=RANKS)
    own, addresses = _Comparisons(rank, device), plan["coordinators"]
    checks: dict[str, Callable[[], Verdict]] = {
        "collectives": own.collectives, "DDP": own.ddp, "Split": own.split,
        "Elastic sync": lambda: own.elastic(addresses["Elastic sync"], "sync"),
        "Elastic bfloat16": lambda: own.elastic(addresses["Elastic bfloat16"], "sync", True),
        "Elastic local": lambda: own.elastic(addresses["Elastic local"], "local")}
    for name, check in checks.items():
        results.run(name, check)
    dist.destroy_process_group()


if __name__ == "__main__":
    main(int(sys.argv[1]), json.loads(sys.argv[2]))
