# SPDX-License-Identifier: MIT
"""The scoreboard's all-reduces. `all_reduce.py --help` gives the method."""

import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path

_TOOLS = Path(__file__).resolve().parents[2]
sys.path[1:1] = [str(_TOOLS / folder) for folder in ("bench/common", "netem", "bench/transport")]
import all_reduce_runs  # noqa: E402
import comparison  # noqa: E402
from all_reduce_sides import SUITES, Side  # noqa: E402
from records import Record  # noqa: E402

_PEERS = {"Gloo": "gloo", "Gloo, SCHED_BATCH": "gloo-batch", "Open MPI": "mpi", "Open MPI, ring": "mpi-ring"}


def compare(figures: Callable[[Side], list[Record]], is_trial: bool) -> Record:
    def seconds(side: Side, _round: int) -> float:
        return figures(side)[0]["ms"] / 1000

    with_defaults = SUITES["wired"]["gradwire-packed"]
    peers = {name: partial(seconds, SUITES["sweep"][key]) for name, key in _PEERS.items()}
    return comparison.compare(partial(seconds, with_defaults), peers, 1 if is_trial else 3)


def on_gigabit(is_trial: bool) -> Record:
    return compare(lambda side: all_reduce_runs.wired(side, "wired", 10000 if is_trial else 1000), is_trial)


def unlimited(is_trial: bool) -> Record:
    return compare(lambda side: all_reduce_runs.sweep(side, [4096 if is_trial else 25 << 20]), is_trial)


if __name__ == "__main__":
    comparison.main({"all-reduce": on_gigabit, "all-reduce-unlimited": unlimited})
