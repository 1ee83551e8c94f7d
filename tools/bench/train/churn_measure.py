# SPDX-License-Identifier: MIT
"""One run of the churn benchmark: real processes on an emulated network, disturbed on a schedule."""
import contextlib
import json
import os
import random
import signal
import subprocess
import time
from pathlib import Path

import launch
import links
import network
from churn_cases import BASELINE_S, CPU_LIMIT, LAPTOP_OUTAGES, WARMUP_S, Action, Cluster
from churn_timeline import Timeline
from records import Record

POLL_S, START_S, LAST_STEPS_S = 0.01, 60, 1
FEATURES, CLASSES, SAMPLES = 32, 4, 6144


def write_config(directory: Path, batch: int) -> Path:
    draw = random.Random(1).random
    (directory / "data.csv").write_text("".join(
        "".join(f"{draw() + (j % CLASSES == i % CLASSES) / 4:.3f}," for j in range(FEATURES)) + f"{i % CLASSES}\n"
        for i in range(SAMPLES)))
    config = directory / "config.json"
    config.write_text(json.dumps({
        "model": {"input": [FEATURES], "layers": [{"dense": 512}, "relu", {"dense": 512}, "relu", {"dense": CLASSES}],
                  "loss": "cross_entropy"},
        "data": {"train": {"table": "data.csv"}, "standardize": False},
        "train": {"epochs": 1000000, "batch": batch, "leaf": 64, "optimizer": {"name": "adam"}}}))
    return config


class Run:
    """Machine 0 has the coordinator, and machine i has node i."""

    def __init__(self, net: network.Network, directory: Path, build: Path, cleanup: contextlib.ExitStack) -> None:
        self.net, self.directory, self.build, self.cleanup = net, directory, build, cleanup
        self.address = f"{net.address(0)}:7171"
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.live: set[int] = set()
        self.timeline = Timeline()
        self.steps = self.log_size = 0

    def start(self, machine: int, command: launch.Command) -> None:
        with open(self.directory / f"{machine}.log", "ab") as log:
            self.processes[machine] = subprocess.Popen([*self.net.node(machine), *command], stdin=subprocess.DEVNULL,
                                                       stdout=log, stderr=log, start_new_session=True)
        self.cleanup.callback(launch.stop, self.processes[machine])

    def act(self, action: Action, node: int) -> None:
        if action in ("start", "start-laptop"):
            self.start(node, [*launch.node_command(self.build, self.address, CPU_LIMIT), "--name", f"n{node}"])
        elif action == "kill":
            launch.stop(self.processes[node])
        elif action in ("suspend", "continue"):
            self.processes[node].send_signal(signal.SIGSTOP if action == "suspend" else signal.SIGCONT)
        else:
            self.net.outage(node, "0s:3600s" if action == "disconnect" else "none")
        if action == "start-laptop":  # too slow to help, so it does not count as capacity
            self.net.outage(node, LAPTOP_OUTAGES)
        elif action in ("start", "continue", "reconnect"):
            self.live.add(node)
        else:
            self.live.remove(node)
        self.timeline.live.append((time.monotonic(), len(self.live)))

    def watch(self, until: float) -> float:
        """Records new steps until that time, and returns it. Steps that are repeated do not count."""
        log = self.directory / "run/run.jsonl"
        while time.monotonic() < until:
            time.sleep(POLL_S)
            if self.processes[0].poll() is not None:
                raise launch.RunFailed(f"the coordinator exited: {(self.directory / '0.log').read_text()[-600:]}")
            if log.exists() and (size := log.stat().st_size) != self.log_size:
                self.log_size = size
                if (steps := log.read_bytes().count(b"\n")) > self.steps:
                    self.steps = steps
                    self.timeline.progress.append((time.monotonic(), steps))
        return until

    def begin(self, cluster: Cluster) -> None:
        self.start(0, [self.build / "bin/gradwire-coordinator", "train", write_config(self.directory, cluster.batch),
                       "--out", self.directory / "run", "--listen", self.address, "--nodes", str(cluster.nodes)])
        for node in range(1, cluster.nodes + 1):
            self.act("start", node)
        limit = time.monotonic() + START_S
        while not self.steps:
            if self.watch(time.monotonic() + POLL_S) > limit:
                raise launch.RunFailed(f"no step within {START_S} s")

    def play(self, cluster: Cluster, scale: float) -> dict[str, Record]:
        self.begin(cluster)
        start = self.watch(time.monotonic() + WARMUP_S)
        borders = [self.watch(start + scale * BASELINE_S)]
        for case in cluster.cases.values():
            for when, action, node in case.actions:
                self.watch(borders[-1] + scale * when)
                self.act(action, node)
            borders.append(self.watch(borders[-1] + scale * case.seconds))
        end = self.watch(borders[-1] + LAST_STEPS_S)
        timeline = self.timeline
        timeline.progress.append((max(end, time.monotonic()), self.steps))  # ends a pause that is still going on
        if not (usual := timeline.rate(start, borders[0])):
            raise launch.RunFailed("no step in the undisturbed period")
        return {name: {"useful": timeline.rate(since, until) / usual,
                       "pause_s": timeline.longest_pause(since, until, usual),
                       "baseline_sps": usual * cluster.nodes * cluster.batch}
                for name, since, until in zip(cluster.cases, borders, borders[1:], strict=False)}


def measure(cluster: Cluster, build: Path, directory: Path, scale: float) -> dict[str, Record]:
    """The figures of each case."""
    lan = links.profiles()["lan"][0]
    texts = [links.with_seed(text, 0) for text in [lan] * (cluster.nodes + 1) + [cluster.spare_link or lan]]
    net = network.up(f"churn-{os.getpid()}", len(texts), texts, "ours", stay=False)
    try:
        with contextlib.ExitStack() as cleanup:
            return Run(net, directory, build, cleanup).play(cluster, scale)
    finally:
        with network.locked():
            net.down()
