# SPDX-License-Identifier: MIT
"""The worst gaps of `run`, for tools/bench/scoreboard. Their sizes are those of seed 0, and their times CPU time."""

import functools
import sys
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "common"))
import cases  # noqa: E402
import comparison  # noqa: E402
from records import Record  # noqa: E402

_RACES = {
    "call-small-search": "nearest/small",
    "call-save": "model/save-small",
    "call-parquet": "corpus/parquet",
    "call-3-values": "nearest/3-values",
}


def measure(race: str, is_trial: bool) -> Record:
    outcome = cases.measure(race, seed=0, rounds=None, is_trial=is_trial)
    if not outcome.is_right:
        sys.exit(f"{race}: {outcome.note}")
    return {"gradwire_s": outcome.our_rounds_s, "peer": outcome.peer, "peers_s": {outcome.peer: outcome.peer_rounds_s}}


if __name__ == "__main__":
    cases.isolate()
    comparison.main({name: functools.partial(measure, race) for name, race in _RACES.items()})
