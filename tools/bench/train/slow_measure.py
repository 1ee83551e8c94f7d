# SPDX-License-Identifier: MIT
"""Takes one measurement of slow-links. Its times are those of machines with a full core."""

import json
import re
from datetime import datetime
from pathlib import Path

import launch
import network
import slow_machines
from records import Record
from slow_cases import Run, read_config

TIMEOUT_S = 600
# These defaults are slowed with the machines. Otherwise a node behind a full queue would count as lost.
TIMERS = (("cluster", "dead_ms", 2500), ("cluster", "stuck_s", 60), ("train", "checkpoint_every_s", 30))


def events(out: Path, pattern: str) -> list[tuple[float, str]]:
    """The time of each matching line of events.log, and the pattern's one group."""
    found = re.findall(rf"^(\S+) {pattern}", (out / "events.log").read_text(), re.MULTILINE)
    return [(datetime.fromisoformat(stamp).timestamp(), text) for stamp, text in found]


def write_config(run: Run, percent: int, path: Path) -> None:
    config = read_config(run.network)
    for part in ("train", "test"):
        config["data"][part] = {key: launch.unpacked(file) for key, file in config["data"][part].items()}
    strategy = "auto" if run.kind == "auto" else "sync"
    config["train"] |= {"strategy": strategy, "epochs": run.epochs, "seed": run.seeds[0]}
    for section, key, default in TIMERS:
        config.setdefault(section, {})[key] = default * 100 // percent
    path.write_text(json.dumps(config))


def run_gradwire(run: Run, net: network.Network, percent: int, directory: Path) -> Record:
    build, config, out = network.build_directory(), directory / "config.json", directory / "run"
    write_config(run, percent, config)
    train = [*net.node(0), build / "bin/gradwire-coordinator", "train", config, "--out", out]
    for override in run.overrides:
        train += ["--set", override]
    launch.run_together(
        launch.cluster_commands(train, [percent] * run.nodes, net, build), directory, timeout_s=TIMEOUT_S
    )
    start = events(out, "(joined) ")[run.nodes - 1][0]
    points = events(out, r"evaluated .* accuracy=(\S+)")
    if len(points) != run.epochs:
        raise launch.RunFailed(f"events.log has {len(points)} evaluations; expected {run.epochs}")
    return {
        "accuracy": [float(text) for _, text in points],
        "seconds": [round((stamp - start) * percent / 100, 4) for stamp, _ in points],
        "exchange_bytes": json.loads((out / "summary.json").read_text())["exchange_bytes"],
        "window": (start, points[-1][0]),
    }


def measure(run: Run, total_percent: int, directory: Path) -> Record:
    percent = slow_machines.core_percent(run, total_percent)
    with slow_machines.emulate(run, percent) as net, slow_machines.LoadMeter() as meter:
        if run.kind in ("goal", "sync", "auto"):
            record = run_gradwire(run, net, percent, directory)
        else:
            import slow_torch  # Gradwire's sides and the table do not need PyTorch.

            record = slow_torch.measure(run, net, percent, directory)
    window = record.pop("window", None)
    return record | {"percent": percent} | (meter.between(*window) if run.is_timed else {})
