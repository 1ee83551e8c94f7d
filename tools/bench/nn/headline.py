# SPDX-License-Identifier: MIT
"""The scoreboard's cases of training and inference on one core. `run --help` gives the method."""

import sys
from functools import partial
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "common"))
import cases  # noqa: E402
import comparison  # noqa: E402
import sides  # noqa: E402
from records import Record  # noqa: E402

# The sides draw different weights and batches, which moves the loss of a round by a few percent.
_LOSS_TOLERANCE = 0.1


def _time_round(process: sides.Process, _round: int) -> float:
    return process.time_round()


def measure(name: str, is_trial: bool) -> Record:
    case = cases.shortened(cases.CASES[name]) if is_trial else cases.CASES[name]
    peers = {side.label: side for side in case.sides if side.peer}
    with sides.started(case._replace(sides=(cases.GRADWIRE, *peers.values())), sys.executable) as processes:
        timers = {side: partial(_time_round, process) for side, process in processes.items()}
        peer_timers = {label: timers[side] for label, side in peers.items()}
        times = comparison.compare(timers[cases.GRADWIRE], peer_timers, case.rounds, repeats_all=True)
    if case.task == "infer":
        return times
    ours, theirs = (processes[side].answer["loss"] for side in (cases.GRADWIRE, peers[times["peer"]]))
    return times | comparison.quality("loss", ours, theirs, ours <= theirs * (1 + _LOSS_TOLERANCE))


if __name__ == "__main__":
    comparison.main({"mlp-step": partial(measure, "mlp"), "resnet50-image": partial(measure, "resnet50-image")})
