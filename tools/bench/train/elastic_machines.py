# SPDX-License-Identifier: MIT
"""Carries out runs of the elastic benchmark. Machines are forked, so imports and data are loaded only once."""

import contextlib
import functools
import gc
import json
import multiprocessing
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import elastic_peers
import elastic_rank
import launch
import links
import network
import torch
from elastic_runs import ALONE, DOWN_S, KILL_AT_S, Run
from elastic_tasks import TASKS, Task
from namespaces import COORDINATOR, become_machine, tune_tcp

SIDES: dict[str, Callable[[elastic_rank.Machine], None]] = {
    "plain": elastic_rank.alone,
    "muon": elastic_rank.alone,
    "elastic": elastic_rank.elastic,
    "post-local": elastic_peers.post_local,
    "torchft": elastic_peers.with_torchft,
}
TIMEOUT_FACTOR = 10  # times the estimate; on a slow link, one of eight machines may do all the work
POLL_S = 0.1


@functools.cache
def load_task(name: str, seed: int) -> Task:
    """This process never trains it, so every machine starts from the same weights."""
    torch.set_num_threads(1)
    torch.manual_seed(seed)
    return TASKS[name](max(run.samples for run in ALONE[name]))


class Machines:
    """The network and processes of one run."""

    def __init__(self, run: Run, directory: Path, cleanup: contextlib.ExitStack) -> None:
        self._run, self._directory, self._cleanup = run, directory, cleanup
        self._task = load_task(run.task, run.seed)
        link = run.link if "=" in run.link else links.profiles()[run.link or "lan"][0]
        name = f"elastic-{os.getpid()}-{directory.name[-8:]}"
        self._net = network.up(
            name, max(2, run.machines), [f"{link},seed={run.seed + 1}"], "ours", stay=False, batching=False
        )
        cleanup.callback(self._remove_network)
        if run.is_peer:
            tune_tcp(self._net, directory)
        if run.side == "elastic":
            self._start_coordinator()
        self._deadline = time.monotonic() + TIMEOUT_FACTOR * run.estimate_s()
        self._ranks = [self._start_rank(rank) for rank in range(run.machines)]

    def _remove_network(self) -> None:
        with network.locked():
            self._net.down()

    def _start_coordinator(self) -> None:
        options = ["--listen", COORDINATOR, "--nodes", str(self._run.machines), "--out", str(self._directory / "run")]
        with (self._directory / "coordinator.log").open("w") as log:
            command = [*self._net.node(0), network.program("gradwire-coordinator"), "group", *options]
            process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
            )
        self._cleanup.callback(launch.stop, process)

    def _rank_main(self, rank: int) -> None:
        become_machine(self._net.state["nodes"][rank], self._directory / f"rank-{rank}.log")
        if rank == 0:  # It measures the curve, so it should keep a share and must end with the final weights.
            os.environ["GRADWIRE_IS_HOST"] = "1"
        machine = elastic_rank.Machine(self._run, rank, self._task, self._directory)
        machine.warm_caches()
        SIDES[self._run.side](machine)
        if rank == 0:
            (self._directory / "result").write_text(json.dumps(machine.result()))
            os._exit(0)  # without waiting for the threads of a peer that has reached the time limit
        time.sleep(max(0, self._deadline - time.monotonic()))  # rank 0 may still need this machine's sockets

    def _start_rank(self, rank: int) -> multiprocessing.process.BaseProcess:
        gc.freeze()  # Otherwise a child that walks the objects copies the whole inherited heap.
        process = multiprocessing.get_context("fork").Process(target=self._rank_main, args=(rank,))
        process.start()
        self._cleanup.callback(process.join)
        self._cleanup.callback(process.kill)
        return process

    def _wait_until(self, is_done: Callable[[], bool]) -> None:
        while not is_done():
            for rank, process in enumerate(self._ranks):
                if process.exitcode and not is_done():
                    lines = (self._directory / f"rank-{rank}.log").read_text().strip().splitlines()
                    raise launch.RunFailed(f"rank {rank}: {lines[-1][:300] if lines else process.exitcode}")
            if time.monotonic() > self._deadline:
                raise launch.RunFailed(f"not finished after {TIMEOUT_FACTOR * self._run.estimate_s():.0f} s")
            time.sleep(POLL_S)

    def _restart_last(self) -> None:
        last = self._run.machines - 1
        self._wait_until((self._directory / f"started-{last}").exists)
        time.sleep(KILL_AT_S)
        self._ranks[last].kill()
        time.sleep(DOWN_S)
        self._ranks[last] = self._start_rank(last)

    def _views(self) -> list[dict[str, str]]:
        lines = re.findall(r"\bview=\d+ step=.*", (self._directory / "coordinator.log").read_text())
        return [dict(re.findall(r"(\w+)=(\S+)", line)) for line in lines]

    def wait(self) -> dict[str, Any]:
        """Returns the result of rank 0, or the error."""
        try:
            if self._run.variant == "restart":
                self._restart_last()
            self._wait_until(lambda: self._ranks[0].exitcode == 0)
        except launch.RunFailed as error:
            return {"error": str(error)}
        result: dict[str, Any] = json.loads((self._directory / "result").read_text())
        return result | ({"views": self._views()} if self._run.side == "elastic" else {})


def measure(runs: Sequence[Run], keep: Path | None) -> list[dict[str, Any]]:
    """Carries out the runs at the same time."""
    with contextlib.ExitStack() as cleanup:
        started = []
        for run in runs:
            prefix = re.sub(r"\W+", "-", f"{run} ")
            name = tempfile.mkdtemp("", prefix, keep) if keep else cleanup.enter_context(tempfile.TemporaryDirectory())
            started.append(Machines(run, Path(name).resolve(), cleanup))
        return [machines.wait() for machines in started]
