# SPDX-License-Identifier: MIT
"""Trains a config from training.py with PyTorch and prints {"sps": samples per second}.

It also has the code for one rank of DistributedDataParallel, which train/ddp.py starts.
"""
import ctypes
import gzip
import json
import os
import time
from pathlib import Path
from typing import Any

import torch
from torch import distributed, nn

CLONE_NEWNET = 0x40000000
SIMPLE_LAYERS = {"relu": nn.ReLU, "tanh": nn.Tanh, "sigmoid": nn.Sigmoid, "batch_norm": nn.LazyBatchNorm2d}


class Residual(nn.Sequential):
    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return x + super().forward(x)


def build_model(specs: list[Any], sample_shape: tuple[int, ...] = (1, 28, 28)) -> nn.Module:
    layers: list[nn.Module] = []
    ends: dict[str, int] = {}
    for entry in specs:
        spec: dict[str, Any] = {entry: True} if isinstance(entry, str) else entry
        match spec:
            case {"dense": width}:
                layers += [nn.Flatten(), nn.LazyLinear(width)]
            case {"conv": channels, "kernel": size}:
                layers.append(nn.LazyConv2d(channels, size, spec.get("stride", 1), spec.get("pad", 0),
                                            bias=spec.get("bias", True)))
            case {"max_pool": size}:
                layers.append(nn.MaxPool2d(size))
            case {"global_pool": _}:
                layers.append(nn.AdaptiveAvgPool2d(1))
            case {"add": source}:
                layers[ends[source]:] = [Residual(*layers[ends[source]:])]
            case _:
                layers.append(SIMPLE_LAYERS[next(iter(spec))]())
        if "name" in spec:
            ends[spec["name"]] = len(layers)
    model = nn.Sequential(*layers)
    model(torch.zeros(2, *sample_shape))  # sizes the lazy layers
    return model.to(memory_format=torch.channels_last)


def build_optimizer(model: nn.Module, spec: dict[str, Any]) -> torch.optim.Optimizer:
    common = {"lr": spec["lr"], "weight_decay": spec.get("weight_decay", 0), "fused": True}
    if spec["name"] == "adam":
        return torch.optim.Adam(model.parameters(), **common)
    if spec["name"] == "adamw":
        return torch.optim.AdamW(model.parameters(), **common)
    return torch.optim.SGD(model.parameters(), momentum=spec["momentum"], nesterov=spec["name"] == "nesterov", **common)


def read_idx(path: str, header: int, size: int) -> torch.Tensor:
    with gzip.open(path) as file:
        file.seek(header)
        return torch.frombuffer(bytearray(file.read(size)), dtype=torch.uint8)


class Job:
    def __init__(self, config: dict[str, Any], warmup: int) -> None:
        data = config["data"]
        count, normalize = data["train_limit"], data["normalize"]
        pixels = read_idx(data["train"]["images"], 16, count * 28 * 28).view(count, 1, 28, 28)
        self.images = pixels.float().mul_(normalize["scale"]).sub_(normalize["mean"]).div_(normalize["deviation"])
        self.labels = read_idx(data["train"]["labels"], 8, count).long()
        self.batches = torch.randperm(count).view(-1, config["train"]["batch"])  # (steps, batch)
        self.model = build_model(config["model"]["layers"])
        self.optimizer = build_optimizer(self.model, config["train"]["optimizer"])
        self.warmup = warmup

    def train(self, rank: int, ranks: int) -> None:
        starts = []
        for ids in self.batches[:, rank::ranks]:
            starts.append(time.perf_counter())
            self.optimizer.zero_grad()
            nn.functional.cross_entropy(self.model(self.images[ids]), self.labels[ids]).backward()
            self.optimizer.step()
        seconds = time.perf_counter() - starts[self.warmup]
        if rank == 0:
            print(json.dumps({"sps": self.batches[self.warmup:].numel() / seconds}), flush=True)


def run_rank(rank: int, job: Job, namespaces: list[str], store: Path, finished: Any, backend: str = "gloo") -> None:
    with open(namespaces[rank]) as namespace:
        if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), f"cannot enter {namespaces[rank]}")
    os.environ["GLOO_SOCKET_IFNAME"] = "link0"
    distributed.init_process_group(backend, store.as_uri(), rank=rank, world_size=len(namespaces))
    job.model = nn.parallel.DistributedDataParallel(job.model, broadcast_buffers=False, gradient_as_bucket_view=True)
    job.train(rank, len(namespaces))
    finished.wait()  # exiting earlier would reset connections that still have data to retransmit


def configure() -> None:
    torch.set_num_threads(1)
    torch.set_flush_denormal(True)
    torch.manual_seed(1)
