# SPDX-License-Identifier: MIT
"""Times examples/numpy_elastic/train.py on several throttled machines and on one, to equal accuracy on Fashion-MNIST.

Each seed is one run of the group, whose machines each have a share of one core, including the network thread. The
kernel enforces it, since a sleep in the script would make the network's work look like computing to the planner. The
time is that of the training, without loading the data and forming the group.

One machine computes whole batches, and its result does not depend on its speed, so only one of its runs is throttled.
The rate falls to 0 within a run, so each number of epochs is a run of its own, and the two that enclose the group's
mean accuracy are interpolated.
Needs root, the cpu controller of cgroups, two idle cores, a release build and dataset-fashion-mnist.
"""

import argparse
import functools
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import environment

# isort: split
import links
import tables
from environment import count
from machines import Machines, emulate

_TIMEOUT_S = 900
_PERIOD_US = 10_000  # of a quota
_ALONE = ("--micro-batch", 512)


class Result(NamedTuple):
    accuracy: float
    seconds: float


def remove_when_empty(cgroup: Path) -> None:
    while (cgroup / "cgroup.procs").read_text():
        time.sleep(0.05)
    cgroup.rmdir()


def new_cgroup(machines: Machines, share: int) -> Path:
    """Its processes together get that percentage of a core."""
    quota_us, version_1 = _PERIOD_US * share // 100, Path("/sys/fs/cgroup/cpu")
    cgroup = Path(tempfile.mkdtemp(prefix="gradwire-", dir=version_1 if version_1.is_dir() else version_1.parent))
    machines.cleanup.callback(remove_when_empty, cgroup)
    if version_1.is_dir():
        (cgroup / "cpu.cfs_period_us").write_text(str(_PERIOD_US))
        (cgroup / "cpu.cfs_quota_us").write_text(str(quota_us))
    else:
        (cgroup / "cpu.max").write_text(f"{quota_us} {_PERIOD_US}")
    return cgroup


def train(machines: Machines, ranks: int, share: int, *options: object) -> Result:
    variables = (f"WORLD_SIZE={ranks}", f"MASTER_ADDR={machines.addresses[0]}", f"XDG_STATE_HOME={machines.directory}")
    member = (sys.executable, Path(__file__).with_name("numpy_member.py"))
    directory = tempfile.mkdtemp(dir=machines.directory)
    programs = []
    for rank in range(ranks):
        command = (*member, new_cgroup(machines, share), *options)
        programs.append(machines.start(rank, "env", "-C", directory, f"RANK={rank}", *variables, *command))
    accuracy, seconds = programs[0].wait_for(r"accuracy=\S+ seconds=\S+\n", _TIMEOUT_S).split()
    for program in programs:
        program.process.wait()
    print(f"machines={ranks} share={share} {' '.join(map(str, options))}: {accuracy} {seconds}", flush=True)
    return Result(float(accuracy.partition("=")[2]), float(seconds.partition("=")[2]))


def equal_epochs(accuracy_alone: Callable[[int], float], target: float, start: int) -> float | None:
    """Returns the epochs that one machine needs for that accuracy, or None if twice `start` are too few."""
    epochs = start
    while epochs > 1 and accuracy_alone(epochs) >= target:
        epochs -= 1
    while accuracy_alone(epochs + 1) < target:
        if (epochs := epochs + 1) >= 2 * start:
            return None
    below, above = accuracy_alone(epochs), accuracy_alone(epochs + 1)
    return epochs + max(0, (target - below) / (above - below))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    default = "default %(default)s"
    parser.add_argument("--machines", type=count, default=4, help=default)
    parser.add_argument("--share", type=count, default=12, help=f"percent of a core for each, from 10; {default}")
    parser.add_argument("--mbit", type=count, default=100, help=f"each link's rate; {default}")
    parser.add_argument("--epochs", type=count, default=10, help=f"of the group; {default}")
    parser.add_argument("--seeds", type=count, default=3, help=default)
    args = parser.parse_args()

    link, seeds, rows = links.texts(["lan"], [f"rate={args.mbit}mbit,loss=0%"])[0], range(1, args.seeds + 1), []
    with tempfile.TemporaryDirectory(prefix="group-") as name, emulate(args.machines - 1, link, Path(name)) as machines:

        @functools.cache
        def accuracy_alone(epochs: int) -> float:
            runs = (train(machines, 1, 100, *_ALONE, "--epochs", epochs, "--seed", seed) for seed in seeds)
            return statistics.mean(run.accuracy for run in runs)

        epoch_s = train(machines, 1, args.share, *_ALONE, "--epochs", 2).seconds / 2
        for mode in ("auto", "local"):
            options = ("--mode", mode, "--epochs", args.epochs)
            runs = [train(machines, args.machines, args.share, *options, "--seed", seed) for seed in seeds]
            accuracy, seconds = map(statistics.mean, zip(*runs, strict=True))
            epochs = equal_epochs(accuracy_alone, accuracy, args.epochs)
            row = {"mode": mode, "accuracy": f"{accuracy:.4f}", "seconds": f"{seconds:.1f}"}
            if epochs is None:
                row |= {"epochs alone": "not reached", "seconds alone": "", "speed-up": ""}
            else:
                row |= {"epochs alone": f"{epochs:.1f}", "seconds alone": f"{epochs * epoch_s:.1f}"}
                row["speed-up"] = f"{epochs * epoch_s / seconds:.2f}"
            rows.append(row)
    tables.show(f"Equal accuracy, at {args.share} % of a core for each machine and {args.mbit} Mbit/s", rows)


if __name__ == "__main__":
    environment.run(main)
