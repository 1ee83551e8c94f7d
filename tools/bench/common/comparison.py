# SPDX-License-Identifier: MIT
"""What a suite's headline script gives to tools/bench/scoreboard: Gradwire's times beside those of the best peer."""

import argparse
import json
import statistics
import sys
from collections.abc import Callable, Mapping
from pathlib import Path

from records import Record

# A side takes the number of the round, and returns its seconds, or None if it did not reach the goal in its time.
Side = Callable[[int], float | None]


def _seconds(name: str, side: Side, number: int) -> float | None:
    seconds = side(number)
    print(f"round {number + 1}, {name}: {'did not finish' if seconds is None else f'{seconds:.4g} s'}", flush=True)
    return None if seconds is None else round(seconds, 6)


def _required_seconds(name: str, side: Side, number: int) -> float:
    seconds = _seconds(name, side, number)
    if seconds is None:
        sys.exit(f"{name} did not reach the goal in round {number + 1}")
    return seconds


def compare(gradwire: Side, peers: Mapping[str, Side], rounds: int, *, repeats_all: bool = False) -> Record:
    """The sides take turns. Unless `repeats_all`, only the first round's fastest peer runs in the later rounds."""
    ours = [_required_seconds("Gradwire", gradwire, 0)]
    tried = {name: [_seconds(name, side, 0)] for name, side in peers.items()}

    def median_s(name: str) -> float:
        return statistics.median(seconds or float("inf") for seconds in tried[name])

    remaining = list(peers) if repeats_all else [min(peers, key=median_s)]
    for number in range(1, rounds):
        ours.append(_required_seconds("Gradwire", gradwire, number))
        for name in remaining:
            tried[name].append(_seconds(name, peers[name], number))
    best = min(remaining, key=median_s)
    if not any(tried[best]):
        sys.exit(f"no peer reached the goal; tried {'; '.join(peers)}")
    return {"gradwire_s": ours, "peer": best, "peers_s": tried}


def quality(measure: str, ours: float, theirs: float, is_met: bool) -> Record:
    """Returns the entry of a training case. Its times are compared only if `is_met`."""
    return {"quality": {"measure": measure, "gradwire": round(ours, 4), "peer": round(theirs, 4), "is_met": is_met}}


def main(cases: Mapping[str, Callable[[bool], Record]]) -> None:
    """Measures the case that the command line names. Its function is told whether this is a trial."""
    parser = argparse.ArgumentParser(description="Measures one case for tools/bench/scoreboard.")
    parser.add_argument("case", choices=cases)
    parser.add_argument("out", type=Path, help="the file for the result")
    parser.add_argument("--trial", action="store_true", help="use tiny sizes")
    args = parser.parse_args()
    args.out.write_text(json.dumps(cases[args.case](args.trial), allow_nan=False))
