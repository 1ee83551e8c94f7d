# SPDX-License-Identifier: MIT
"""Times examples/numpy_group/train.py on several throttled machines and on one, to equal accuracy on Fashion-MNIST.

First it finds the group's mean test accuracy over the seeds, and the epochs in which one machine reaches that mean.
Those runs are not throttled, since their results do not depend on speed. The rate falls to 0 within a run, so each
number of epochs is a run of its own, and the two that enclose the accuracy are interpolated. One machine uses the
batch, the rate and the round that suit it, and the group those of the example.

Then it times one run of each side. A rank runs at a share of one core, which includes its network thread. The time
is that of the training, without loading the data and forming the group.
Needs root, two idle cores, a release build and dataset-fashion-mnist.
"""

import argparse
import itertools
import statistics
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

import environment

# isort: split
import links
import tables
from environment import count
from machines import Machines, RunFailed, emulate

_TIMEOUT_S = 900
_ALONE = ("--batch", 128, "--rate", 0.2, "--round", 30)


class Result(NamedTuple):
    accuracy: float
    seconds: float


def train(machines: Machines, ranks: int, epochs: int, seed: int, share: int = 100) -> Result:
    variables = (f"WORLD_SIZE={ranks}", f"MASTER_ADDR={machines.addresses[0]}", f"XDG_STATE_HOME={machines.directory}")
    command = (sys.executable, Path(__file__).with_name("numpy_group_rank.py"), share, "--epochs", epochs)
    options = ("--seed", seed, *(_ALONE if ranks == 1 else ()))
    programs = [machines.start(rank, "env", f"RANK={rank}", *variables, *command, *options) for rank in range(ranks)]
    accuracy, seconds = programs[0].wait_for(r"accuracy=\S+ seconds=\S+\n", _TIMEOUT_S).split()
    for program in programs:
        program.process.wait()
    return Result(float(accuracy.partition("=")[2]), float(seconds.partition("=")[2]))


def mean_accuracy(machines: Machines, ranks: int, epochs: int, seeds: int) -> float:
    accuracies = [train(machines, ranks, epochs, seed).accuracy for seed in range(1, seeds + 1)]
    print(f"machines={ranks} epochs={epochs} accuracies={accuracies}", flush=True)
    return statistics.mean(accuracies)


def equal_epochs(machines: Machines, args: argparse.Namespace) -> float:
    """Returns the epochs that one machine needs for the group's accuracy."""
    target = mean_accuracy(machines, args.machines, args.epochs, args.seeds)
    first = max(args.epochs // args.machines, 1)
    below = mean_accuracy(machines, 1, first, args.seeds)
    if below >= target:
        raise RunFailed(f"one machine passes the group's accuracy of {target:.4f} in only {first} epochs")
    for epochs in itertools.count(first + 1):
        accuracy = mean_accuracy(machines, 1, epochs, args.seeds)
        if accuracy >= target:
            return epochs - (accuracy - target) / (accuracy - below)
        if epochs >= 2 * args.epochs:
            break
        below = accuracy
    raise RunFailed(f"one machine has not reached the group's accuracy of {target:.4f} in {2 * args.epochs} epochs")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    default = "default %(default)s"
    parser.add_argument("--machines", type=count, default=4, help=default)
    parser.add_argument("--share", type=count, default=12, help=f"of a core for each machine, in percent; {default}")
    parser.add_argument("--mbit", type=count, default=100, help=f"each link's rate; {default}")
    parser.add_argument("--epochs", type=count, default=10, help=f"of the group; {default}")
    parser.add_argument("--seeds", type=count, default=3, help=default)
    parser.add_argument("--equal-epochs", type=float, help="of one machine, from an earlier run; skips the first part")
    args = parser.parse_args()

    link = links.texts(["lan"], [f"rate={args.mbit}mbit,loss=0%"])[0]
    with tempfile.TemporaryDirectory(prefix="group-") as name, emulate(args.machines - 1, link, Path(name)) as machines:
        epochs = args.equal_epochs or equal_epochs(machines, args)
        alone_s = epochs * train(machines, 1, 2, 1, args.share).seconds / 2  # All its epochs take the same time.
        group_s = train(machines, args.machines, args.epochs, 1, args.share).seconds
    rows = [
        {"machines": ranks, "epochs": f"{passes:.1f}", "seconds": f"{time:.1f}", "speed-up": f"{alone_s / time:.2f}"}
        for ranks, passes, time in ((1, epochs, alone_s), (args.machines, args.epochs, group_s))
    ]
    tables.show(f"Equal accuracy, at {args.share} % of a core for each machine and {args.mbit} Mbit/s", rows)


if __name__ == "__main__":
    environment.run(main)
