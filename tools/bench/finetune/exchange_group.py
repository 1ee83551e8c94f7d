# SPDX-License-Identifier: MIT
"""Runs a function on each machine of an emulated network. The machines are forked, so they import and load nothing."""
import contextlib
import gc
import json
import multiprocessing
import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence
from multiprocessing.process import BaseProcess
from pathlib import Path
from typing import Any, NamedTuple, NoReturn

import links
import network
import torch
from launch import RunFailed
from namespaces import COORDINATOR, become_machine, tune_tcp

_POLL_S = 0.2

Result = dict[str, Any]
Report = Callable[[Result], NoReturn]  # ends the run with this result
Member = Callable[[int, Report], None]  # gets its rank


class Group(NamedTuple):
    members: int
    link: str  # a profile's name, or settings
    timeout_s: float
    coordinator_options: Sequence[str] | None  # None for a side that needs no coordinator
    batches_packets: bool = False  # which is cheaper, but less like a real link


def _remove_network(net: network.Network) -> None:
    with network.locked():
        net.down()


def _wait_for_kill() -> NoReturn:
    """The others may still need this machine's sockets."""
    while True:
        signal.pause()


def _machine_main(member: Member, rank: int, namespace: str, directory: Path) -> None:
    def report(result: Result) -> NoReturn:
        partial = directory / f"result-{rank}"
        partial.write_text(json.dumps(result))
        partial.rename(directory / "result")
        _wait_for_kill()

    become_machine(namespace, directory / f"rank-{rank}.log")
    os.chdir(directory)
    if rank == 0:
        os.environ["GRADWIRE_IS_HOST"] = "1"
    member(rank, report)
    _wait_for_kill()


def _wait(machines: Sequence[BaseProcess], directory: Path, timeout_s: float) -> Result:
    for _ in range(int(timeout_s / _POLL_S)):  # Counting polls leaves out the time for which a run is suspended.
        if (directory / "result").exists():
            return json.loads((directory / "result").read_text())
        for rank, machine in enumerate(machines):
            if machine.exitcode is not None:
                raise RunFailed(f"rank {rank} exited with code {machine.exitcode}; see {directory}")
        time.sleep(_POLL_S)
    raise RunFailed(f"not finished after {timeout_s:.0f} s; see {directory}")


def run(group: Group, member: Member, keeps_logs: bool) -> Result:
    """Returns the first result that a member reports, and ends all members. A run that fails keeps its logs."""
    directory = Path(tempfile.mkdtemp(prefix="exchange-"))
    link = links.with_seed(group.link if "=" in group.link else links.profiles()[group.link][0], 0)
    with contextlib.ExitStack() as cleanup:
        net = network.up(f"exchange-{os.getpid()}", max(2, group.members), [link], "ours", stay=False,
                         batching=group.batches_packets)
        cleanup.callback(_remove_network, net)
        if group.coordinator_options is None:
            tune_tcp(net, directory)
        else:
            command = [*net.node(0), network.program("gradwire-coordinator"), "group", "--listen", COORDINATOR,
                       "--nodes", str(group.members), "--out", directory / "run", *group.coordinator_options]
            log = cleanup.enter_context((directory / "coordinator.log").open("w"))
            coordinator = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
            cleanup.callback(coordinator.wait)
            cleanup.callback(coordinator.kill)
        torch.optim.SGD([torch.zeros(1)]).step()  # imports, once for all members, what optimizers need on first use
        gc.freeze()  # Otherwise a child that walks the objects copies the whole inherited heap.
        cleanup.callback(gc.unfreeze)
        machines = []
        for rank in range(group.members):
            arguments = (member, rank, net.state["nodes"][rank], directory)
            machine = multiprocessing.get_context("fork").Process(target=_machine_main, args=arguments)
            machine.start()
            cleanup.callback(machine.join)
            cleanup.callback(machine.kill)
            machines.append(machine)
        result = _wait(machines, directory, group.timeout_s)
    if keeps_logs:
        return result | {"logs": str(directory)}
    shutil.rmtree(directory)
    return result
