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

_WITH_DEFAULTS = SUITES["wired"]["gradwire-packed"]
_PEERS = {"Gloo": "gloo", "Gloo, SCHED_BATCH": "gloo-batch", "Open MPI": "mpi", "Open MPI, ring": "mpi-ring"}
_GLOO_ON_HOSTS = {"Gloo": "gloo", "Gloo, SCHED_BATCH": "gloo-batch"}
_MPI_ON_HOSTS = {"Open MPI": "mpi", "Open MPI, ring": "mpi-ring"}
_RANKS_PER_HOST, _HOST_MBIT = 4, 100


def compare(figures: Callable[[Side], list[Record]], is_trial: bool) -> Record:
    def seconds(side: Side, _round: int) -> float:
        return figures(side)[0]["ms"] / 1000

    peers = {name: partial(seconds, SUITES["sweep"][key]) for name, key in _PEERS.items()}
    return comparison.compare(partial(seconds, _WITH_DEFAULTS), peers, 1 if is_trial else 3)


def on_gigabit(is_trial: bool) -> Record:
    return compare(lambda side: all_reduce_runs.wired(side, "wired", 10000 if is_trial else 1000), is_trial)


def unlimited(is_trial: bool) -> Record:
    return compare(lambda side: all_reduce_runs.sweep(side, [4096 if is_trial else 25 << 20]), is_trial)


def on_two_hosts(peers: dict[str, str], is_trial: bool) -> Record:
    def seconds(side: Side, _round: int) -> float:
        length = 4096 if is_trial else all_reduce_runs.SHAPED_BYTES
        figures = all_reduce_runs.shaped(side, _RANKS_PER_HOST, [_HOST_MBIT], length)[0]
        print(f"{side.library}: a host sends {figures['vectors']:.2f} vectors")
        return figures["ms"] / 1000

    sides = {name: partial(seconds, SUITES["hosts"][key]) for name, key in peers.items()}
    return comparison.compare(partial(seconds, _WITH_DEFAULTS), sides, 1 if is_trial else 3)


if __name__ == "__main__":
    comparison.main(
        {
            "all-reduce": on_gigabit,
            "all-reduce-unlimited": unlimited,
            "two-hosts-gloo": partial(on_two_hosts, _GLOO_ON_HOSTS),
            "two-hosts-mpi": partial(on_two_hosts, _MPI_ON_HOSTS),
        }
    )
