#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Measures what this machine's cores gain for a training, a product and a search.

  training  examples/cluster.json, which trains LeNet-5 on Fashion-MNIST
  product   two float32 matrices of order 6,000
  search    the 10 nearest other rows of 40,000 x 384 random values

Each job runs on 1, 2, 4 ... cores with its default number of threads, and on as many local nodes of one thread. A time
is that of the whole command, which may use only those cores. All runs of a job must give the same bytes.
Needs an idle machine, a release build, NumPy and dataset-fashion-mnist.
"""

import argparse
import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True
TOOLS = Path(__file__).resolve().parents[2]
sys.path[1:1] = [str(TOOLS / part) for part in ("bench/common", "netem")]
import network  # noqa: E402
import numpy as np  # noqa: E402
import tables  # noqa: E402

SHAPES = {"a.npy": (6000, 6000), "b.npy": (6000, 6000), "rows.npy": (40_000, 384)}


class Job(NamedTuple):
    words: list[str]
    result: str


class Setting(NamedTuple):
    cores: int
    has_nodes: bool


JOBS = {
    "training": Job(["train", str(TOOLS.parent / "examples/cluster.json"), "--out", "out"], "out/model.safetensors"),
    "product": Job(["matmul", "a.npy", "b.npy", "-o", "out/c.npy"], "out/c.npy"),
    "search": Job(["nearest", "rows.npy", "--top", "10", "-o", "out/top.npz"], "out/top.npz"),
}


def run(job: Job, setting: Setting, directory: Path) -> tuple[float, str]:
    """Returns the seconds, and a hash of the result."""
    cores = ",".join(map(str, sorted(os.sched_getaffinity(0))[: setting.cores]))
    where = ["--standalone", str(setting.cores), "--threads", "1"] if setting.has_nodes else ["--standalone", "0"]
    command = ["taskset", "-c", cores, network.program("gradwire-coordinator"), *job.words, *where]
    (directory / "out").mkdir()
    os.sync()
    start = time.monotonic()
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
    seconds = time.monotonic() - start
    if done.returncode:
        sys.exit(f"{job.words[0]} ended with exit code {done.returncode}:\n{done.stderr[-400:]}")
    digest = hashlib.sha256((directory / job.result).read_bytes()).hexdigest()
    shutil.rmtree(directory / "out")
    return seconds, digest


def compare(job: Job, rounds: int, directory: Path) -> Iterator[tables.Row]:
    counts = [2**power for power in range(1, len(os.sched_getaffinity(0)).bit_length())]
    alone = Setting(1, has_nodes=False)
    settings = [alone, *(Setting(count, has_nodes) for has_nodes in (False, True) for count in counts)]
    times: dict[Setting, list[float]] = {setting: [] for setting in settings}
    digests = set()
    for _ in range(rounds):
        for setting in settings:
            seconds, digest = run(job, setting, directory)
            times[setting].append(seconds)
            digests.add(digest)
    if len(digests) > 1:
        sys.exit(f"the results of {job.words[0]} differ between runs")
    for setting in settings:
        yield {
            "Cores": setting.cores,
            "Work in": "nodes" if setting.has_nodes else "threads",
            "Seconds": tables.spread(times[setting], 2),
            "Against one core": tables.spread(tables.ratios(times[alone], times[setting]), 2),
        }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--jobs", nargs="+", choices=JOBS, default=list(JOBS), help="default: all")
    parser.add_argument("--rounds", type=int, default=3, help="default: %(default)s")
    args = parser.parse_args()
    random = np.random.default_rng(1)
    with tempfile.TemporaryDirectory(prefix="cores-") as name:
        for file, shape in SHAPES.items():
            np.save(Path(name, file), random.standard_normal(shape, np.float32))
        for job in args.jobs:
            tables.show(job, compare(JOBS[job], args.rounds, Path(name)))


if __name__ == "__main__":
    main()
