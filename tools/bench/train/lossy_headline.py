# SPDX-License-Identifier: MIT
"""The scoreboard's short exchanges on a long and lossy link. transport.md and training.md give the methods."""

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path

_TOOLS = Path(__file__).resolve().parents[2]
sys.path[1:1] = [str(_TOOLS / folder) for folder in ("bench/common", "netem", "bench/transport")]
import all_reduce_runs  # noqa: E402
import comparison  # noqa: E402
import launch  # noqa: E402
import lossy_ddp  # noqa: E402
import network  # noqa: E402
import training  # noqa: E402
from all_reduce_sides import PACKED, TCP, Side  # noqa: E402
from records import Record  # noqa: E402

_LINK, _LOSS_PERCENT = "rate=100mbit,delay=20ms", 5
_RANKS, _VECTOR_BYTES, _PAUSE_S = 4, 100_000, 0.01
_ROUNDS, _WARMUP, _CALLS = 2, 10, 30
_NODES, _HIDDEN_UNITS, _SAMPLES, _EPOCHS = 3, 32, 2048, 24
_ACCURACY_TOLERANCE = 0.01  # The sides have different initial weights, and seeds differ by about this much.


def all_reduce(loss_percent: int, is_trial: bool) -> Record:
    def seconds(side: Side, number: int) -> float:
        warmup, calls = (1, 2) if is_trial else (_WARMUP, _CALLS)
        link = f"{_LINK},loss={loss_percent}%,seed={number + 1}"
        figures = all_reduce_runs.loss(side, link, _RANKS, _VECTOR_BYTES, calls, warmup=warmup, pause_s=_PAUSE_S)
        print(f"{side.library}, in ms: {figures}")
        return figures["median"] / 1000

    peers = {"Gloo, tuned BBR": partial(seconds, Side("gloo", TCP["tuned"], is_batch=True))}
    with_defaults = Side("libgradwire", variables=PACKED)
    return comparison.compare(partial(seconds, with_defaults), peers, 1 if is_trial else _ROUNDS)


def _gradwire(config: Record, net: network.Network, directory: Path) -> Record:
    """The test follows the training, as it does for DDP."""
    build, out = network.build_directory(), directory / "run"
    coordinator, with_test, without_test = build / "bin/gradwire-coordinator", directory / "test", directory / "train"
    with_test.write_text(json.dumps(config))
    without_test.write_text(json.dumps(config | {"data": {k: v for k, v in config["data"].items() if k != "test"}}))
    address = f"{net.address(_NODES)}:7171"
    train = [coordinator, "train", without_test, "--out", out, "--listen", address, "--nodes", str(_NODES)]
    commands = [[*net.node(_NODES), *train, "--set", "cluster.use_all_nodes=true"]]
    commands += [[*net.node(node), *launch.node_command(build, address, 100)] for node in range(_NODES)]
    launch.run_together(commands, directory)
    if " standby " in (out / "events.log").read_text():
        sys.exit("a node stood by, so not all links were measured")
    test = json.loads(subprocess.check_output([coordinator, "eval", out, with_test, "--json"]))
    return {"seconds": json.loads((out / "summary.json").read_text())["seconds"], "accuracy": test["test_accuracy"]}


def _on_link(side: Callable[[Record, network.Network, Path], Record], config: Record, machines: int) -> Record:
    link = f"{_LINK},loss={_LOSS_PERCENT}%,seed=1"
    net = network.up(f"lossy-{os.getpid()}", machines, [link], "ours", stay=False, batching=False)
    try:
        with tempfile.TemporaryDirectory() as directory:
            return side(config, net, Path(directory))
    finally:
        with network.locked():
            net.down()


def train(is_trial: bool) -> Record:
    config = training.read_example("mlp")
    config["model"]["layers"] = [{"dense": _HIDDEN_UNITS}, "relu", {"dense": 10}]
    config["data"]["train_limit"] = _SAMPLES
    config["train"]["epochs"] = 1 if is_trial else _EPOCHS
    ours, theirs = _on_link(_gradwire, config, _NODES + 1), _on_link(lossy_ddp.train, config, _NODES)
    times = comparison.compare(lambda _: ours["seconds"], {"DDP, Gloo with tuned BBR": lambda _: theirs["seconds"]}, 1)
    is_met = ours["accuracy"] >= theirs["accuracy"] - _ACCURACY_TOLERANCE
    return times | comparison.quality("accuracy", ours["accuracy"], theirs["accuracy"], is_met)


if __name__ == "__main__":
    sweep = {f"all-reduce-loss-{percent}": partial(all_reduce, percent) for percent in (0, 1, 5, 10)}
    comparison.main(sweep | {"lossy-training": train})
