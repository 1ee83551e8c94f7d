#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Measure the time and peak memory of loading a CSV file, for each coordinator given."""
import argparse
import json
import os
import pathlib
import random
import subprocess
import sys
import tempfile
import time

COLUMNS = 100
REPEATS = 3


def write_table(megabytes: int) -> None:
    rng = random.Random(1)
    block = "".join("".join(f"{rng.gauss(0, 1):.4f}," for _ in range(COLUMNS)) + f"{i % 2}\n"
                    for i in range(1000))
    with open("t.csv", "w") as file:
        for _ in range(round(megabytes * 1e6 / len(block))):
            file.write(block)
        file.flush()
        os.fsync(file.fileno())


def measure(command: list[str]) -> tuple[float, float]:
    """Returns seconds and megabytes."""
    start = time.monotonic()
    process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    _, status, usage = os.wait4(process.pid, 0)
    if status != 0:
        sys.exit(f"failed: {command}")
    return time.monotonic() - start, usage.ru_maxrss * 1024 / 1e6


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("coordinator", nargs="+", type=lambda path: os.path.abspath(str(path)))
    programs = parser.parse_args().coordinator
    with tempfile.TemporaryDirectory() as directory:
        os.chdir(directory)
        pathlib.Path("run.json").write_text(json.dumps({
            "model": {"input": [COLUMNS], "layers": [{"dense": 2}], "loss": "cross_entropy"},
            "data": {"train": {"table": "t.csv"}}, "train": {"batch": 4096}}))
        for size in (44, 176):
            write_table(size)
            for name in programs:
                seconds, megabytes = min(measure(
                    [name, "train", "run.json", "--standalone", "0", "--threads", "1",
                     "--out", tempfile.mkdtemp(dir=".")]) for _ in range(REPEATS))
                print(f"{size} MB, {name}: {seconds:.2f} s, {megabytes:.0f} MB", flush=True)


if __name__ == "__main__":
    main()
