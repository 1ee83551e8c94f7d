# SPDX-License-Identifier: MIT
"""One run of the slow-link benchmark. Its result has a "curve" of (seconds, test accuracy) points."""
import argparse
import json
import os
import re
from datetime import datetime
from pathlib import Path

import launch
import links
import network
import training
from records import Record
from slow_cases import Run

TIMEOUT_S = 600


def events(out: Path, pattern: str) -> list[tuple[float, str]]:
    """The time of each matching line of events.log, and the pattern's one group."""
    found = re.findall(rf"^(\S+) {pattern}", (out / "events.log").read_text(), re.MULTILINE)
    return [(datetime.fromisoformat(stamp).timestamp(), text) for stamp, text in found]


def read_result(run: Run, config: Path, coordinator: Path) -> Record:
    out = config.with_name("run")
    summary = json.loads((out / "summary.json").read_text())
    points = [(stamp, float(text)) for stamp, text in events(out, r"evaluated .* accuracy=(\S+)")]
    joined = events(out, "(joined) ")
    start = joined[run.nodes - 1][0] if joined else points[-1][0] - summary["seconds"]
    if summary["outcome"] == "stopped":
        score = json.loads(launch.run_together([[coordinator, "eval", out, config, "--json"]], out))
        points.append((events(out, "(end) ")[-1][0], score["test_accuracy"]))
    return {"curve": [(round(stamp - start, 3), accuracy) for stamp, accuracy in points],
            "bytes_sent": summary["bytes_sent"], "exchange_bytes": summary["exchange_bytes"]}


def run_gradwire(run: Run, net: network.Network | None, config: Path, build: Path) -> Record:
    coordinator = build / "bin/gradwire-coordinator"
    train: list[str | Path] = [coordinator, "train", config, "--out", config.with_name("run")]
    if run.train.get("strategy") != "auto":
        train += ["--set", "cluster.use_all_nodes=true"]
    if run.cap_s:
        train = ["sh", "-c", 'timeout --foreground --preserve-status "$@" || [ $? = 4 ]', "sh", str(run.cap_s), *train]
    if net:
        commands = launch.cluster_commands([*net.node(0), *train], (run.cpu_limit,) * run.nodes, net, build)
    else:
        commands = [[*train, "--standalone", str(run.nodes if run.nodes > 1 else 0), "--threads", "1"]]
    launch.run_together(commands, config.parent, timeout_s=TIMEOUT_S)
    return read_result(run, config, coordinator)


def run_torch(run: Run, net: network.Network, config: Path, python: str) -> Record:
    launch.use_bbr(net, config.parent)
    command = [*net.node(0), python, Path(__file__).with_name("slow_torch.py"), config, run.torch,
               str(run.cap_s or TIMEOUT_S), *net.state["nodes"]]
    output = launch.run_together([command], config.parent, training.TORCH_ENVIRONMENT, 2 * TIMEOUT_S)
    return json.loads(output.splitlines()[-1])


def measure(run: Run, seed: int, directory: Path, options: argparse.Namespace) -> Record:
    example, config = training.read_example(run.model), directory / "config.json"
    example["train"] |= run.train | {"seed": seed}
    config.write_text(json.dumps(example))
    if not run.link:
        return run_gradwire(run, None, config, options.build)
    net = network.up(f"slow-{os.getpid()}", max(run.nodes, 2), [f"{links.profiles()[run.link][0]},seed={seed}"],
                     "ours", stay=False, batching=False)
    try:
        if run.torch:
            return run_torch(run, net, config, options.python)
        return run_gradwire(run, net, config, options.build)
    finally:
        with network.locked():
            net.down()
