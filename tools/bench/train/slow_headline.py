# SPDX-License-Identifier: MIT
"""The scoreboard's case of weight averaging. `slow-links --help` gives the method.

DDP is left out, because it takes several times as long as post-local SGD on this link.
"""

import sys
import tempfile
from pathlib import Path

sys.path[1:1] = [str(Path(__file__).resolve().parents[2] / folder) for folder in ("bench/common", "netem")]
import comparison  # noqa: E402
import slow_measure  # noqa: E402
from records import Record  # noqa: E402
from slow_cases import CPU_PERCENT, NETWORKS, Cell  # noqa: E402
from slow_results import Outcome, Results  # noqa: E402

_NETWORK, _NODES, _MBIT = "mlp-200x3", 8, "100"


def measure(results: Results, cell: Cell) -> Outcome:
    while missing := [run for run in results.runs(cell) if run.name not in results.stored]:
        with tempfile.TemporaryDirectory() as directory:
            results.add(missing[0], slow_measure.measure(missing[0], CPU_PERCENT, Path(directory)))
        print(results.stored[missing[0].name], flush=True)
    outcome = results.outcome(cell)
    assert outcome
    return outcome


def averaging(is_trial: bool) -> Record:
    if is_trial:
        whole = NETWORKS[_NETWORK]
        NETWORKS[_NETWORK] = whole._replace(epochs=(1,), post_local=whole.post_local[:1])
    with tempfile.TemporaryDirectory() as directory:
        results = Results(Path(directory, "runs.jsonl"))
        ours, theirs = (measure(results, Cell(side, _NETWORK, _NODES, _MBIT)) for side in ("auto", "post-local"))
    times = comparison.compare(lambda _: ours.seconds, {"post-local SGD, extrapolated": lambda _: theirs.seconds}, 1)
    quality = comparison.quality("accuracy", ours.accuracy, theirs.accuracy, ours.is_reached and theirs.is_reached)
    details = {
        "goal": results.goal(_NETWORK),
        "epochs": [ours.epochs, theirs.epochs],
        "peer_setting": str(theirs.setting),
        "is_saturated": any(record["is_saturated"] for record in ours.timings + theirs.timings),
    }
    return times | quality | {"details": details}


if __name__ == "__main__":
    comparison.main({"averaging": averaging})
