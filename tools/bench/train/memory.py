#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Measures how much a rank's resident memory grows, over loopback. Needs PyTorch and the gradwire package.

Each case runs in new processes. Rank 1 enters the all-reduce and the receive late. DiLoCo wraps plain SGD, which has no
state; Gloo cannot run it, so DDP stands beside it. Growth is that of the worst rank, at the peak and afterwards.
"""
import argparse
import multiprocessing
import os
import re
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

import torch
from gradwire.torch import DiLoCo
from torch import distributed as dist
from torch import nn

sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "common"))
import tables  # noqa: E402

FLOATS_PER_MIB = 1 << 18
LATE_S = 3


def resident_mib(field: str) -> float:
    return int(re.findall(rf"{field}:\s*(\d+)", Path("/proc/self/status").read_text())[0]) / 1024


def growth(action: Callable[[], object]) -> tuple[float, float]:
    dist.barrier()
    Path("/proc/self/clear_refs").write_text("5")  # resets the peak
    before = resident_mib("VmRSS")
    kept = action()
    dist.barrier()
    result = resident_mib("VmHWM") - before, resident_mib("VmRSS") - before
    del kept
    return result


def transfer(case: str, mib: int) -> tuple[float, float]:
    rank, data = dist.get_rank(), torch.ones(mib * FLOATS_PER_MIB)

    def action() -> None:
        time.sleep(LATE_S if rank == 1 and "late" in case else 0)
        if "all-reduce" in case:
            dist.all_reduce(data)
        elif rank == 0:
            dist.send(data, 1)
        elif rank == 1:
            dist.recv(data, 0)

    return growth(action)


def training(mib: int) -> tuple[float, float]:
    torch.manual_seed(dist.get_rank())
    model = nn.Sequential(*(nn.Linear(512, 512, bias=False) for _ in range(mib)))  # 1 MiB each
    inner = torch.optim.SGD(model.parameters(), 0.01)

    def train(module: nn.Module, optimizer: torch.optim.Optimizer) -> object:
        for _ in range(4):
            optimizer.zero_grad(set_to_none=False)
            module(torch.ones(1, 512)).sum().backward()
            optimizer.step()
        return module, optimizer

    train(model, inner)  # the gradients are not extra
    if dist.get_backend() == "gloo":
        return growth(lambda: train(nn.parallel.DistributedDataParallel(model), inner))
    return growth(lambda: train(model, DiLoCo(inner, sync_every=2)))


def run_rank(case: str, backend: str, folder: str, rank: int, options: argparse.Namespace) -> tuple[float, float]:
    dist.init_process_group(backend, f"file://{folder}/store", world_size=options.ranks, rank=rank)
    result = training(options.mib) if "DiLoCo" in case else transfer(case, options.mib)
    dist.destroy_process_group()
    return result


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--mib", type=int, default=475, help="size of the tensor and of the parameters")
    parser.add_argument("--ranks", type=int, default=2)
    options = parser.parse_args()
    os.environ.update(GRADWIRE_BIND="127.0.0.1:0", GLOO_SOCKET_IFNAME="lo")
    torch.set_num_threads(1)
    rows = []
    for case in ("all-reduce", "late all-reduce", "late receive", "DiLoCo or DDP"):
        for backend in ("gradwire", "gloo"):
            with (tempfile.TemporaryDirectory() as folder,
                  ProcessPoolExecutor(options.ranks, multiprocessing.get_context("fork")) as pool):
                ranks = [pool.submit(run_rank, case, backend, folder, rank, options) for rank in range(options.ranks)]
                peak, kept = map(max, zip(*(rank.result() for rank in ranks), strict=True))
            rows.append({"Case": case, "Backend": backend, "Peak": round(peak), "Afterwards": round(kept),
                         "Peak / size": f"{peak / options.mib:.2f}"})
    tables.show("Resident MiB", rows)


if __name__ == "__main__":
    main()
