# SPDX-License-Identifier: MIT
"""Measures how well Elastic divides uneven chats among machines, with a sleep for each token in place of computing.

The coordinator and the members are real, and talk over the loopback interface. A speed-up is the sleep that one
machine of speed 1 would need, over the time from the group's first micro-batch to its last step.
"""
import argparse
import gc
import multiprocessing
import socket
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import NamedTuple

import numpy as np
import torch
from gradwire._native import program
from gradwire.torch import Elastic

sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "common"))
import tables  # noqa: E402

# As in Alpaca, padding these lengths in fours adds about 76 %, and equal counts of a batch of 8 give speed-ups of
# 1.7, 2.6 and 3.8 on 2, 4 and 8 machines.
_WEIBULL_SHAPE, _WEIBULL_TOKENS = 1.48, 200


class Case(NamedTuple):
    speeds: tuple[float, ...]
    step_s: float  # if the division were perfect; longer for more members, whose own work shares the cores


class Job(NamedTuple):
    lengths: list[int]
    batch: int
    has_costs: bool


CASES = {"four": Case((1,) * 4, 0.14), "eight": Case((1,) * 8, 0.22), "unequal": Case((1, 0.25), 0.14)}


def train(address: str, job: Job, token_s: float) -> tuple[float, float]:
    """Returns when this member began its first micro-batch, and when its loop ended."""
    model = torch.nn.Linear(1, 1, bias=False)
    torch.nn.init.zeros_(model.weight)
    optimizer = torch.optim.SGD(model.parameters(), 0.1)
    began = float("inf")
    with Elastic(model, optimizer, mode="sync", join=address, checkpoint=False, progress=False) as run:
        for lengths in run.batches(torch.tensor(job.lengths), batch=job.batch, micro_batch=1,
                                   costs=job.lengths if job.has_costs else None):
            began = min(began, time.monotonic())
            tokens = int(lengths.sum())
            time.sleep(tokens * token_s)
            model.weight.grad = torch.ones_like(model.weight)
            run.step(count=tokens)
        return began, time.monotonic()


def free_address() -> str:
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        probe.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{probe.getsockname()[1]}"


def measure_speed_up(case: Case, job: Job) -> float:
    alone_s = case.step_s * sum(case.speeds) * len(job.lengths) / job.batch
    token_s = alone_s / sum(job.lengths)
    address, count = free_address(), len(case.speeds)
    with tempfile.TemporaryDirectory() as directory:
        command = [str(program("coordinator")), "group", "--listen", address, "--nodes", str(count),
                   "--out", f"{directory}/run"]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as coordinator:
            try:
                with ProcessPoolExecutor(count, multiprocessing.get_context("fork")) as pool:
                    members = [pool.submit(train, address, job, token_s / speed) for speed in case.speeds]
                    spans = [member.result() for member in members]
            finally:
                coordinator.kill()
    return alone_s / (max(end for _, end in spans) - min(began for began, _ in spans))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--cases", nargs="+", choices=list(CASES), default=list(CASES))
    parser.add_argument("--records", type=int, default=5000)
    parser.add_argument("--batch", type=int, default=32)
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--stretch", type=float, default=1, help="a factor for all sleeps")
    args = parser.parse_args()
    drawn = np.random.RandomState(args.seed).weibull(_WEIBULL_SHAPE, args.records)
    lengths = [1 + int(_WEIBULL_TOKENS * value) for value in drawn]
    torch.set_num_threads(1)
    torch.optim.SGD([torch.zeros(1)]).step()  # imports, once for all members, what optimizers need on first use
    gc.freeze()
    rows = []
    for name in args.cases:
        case = CASES[name]._replace(step_s=args.stretch * CASES[name].step_s)
        speed_ups = {key: round(measure_speed_up(case, Job(lengths, args.batch, has_costs)), 3)
                     for key, has_costs in (("without_costs", False), ("with_costs", True))}
        rows.append({"case": name, **case._asdict(), **speed_ups})
    tables.show("Speed-up over one machine", rows)
    gc.unfreeze()


if __name__ == "__main__":
    main()
