# SPDX-License-Identifier: MIT
"""The emulated machines of one run, and the programs on them."""
import contextlib
import os
import re
import resource
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import links
import network

_POLL_S = 0.05


class RunFailed(Exception):
    pass


class TimedOut(RunFailed):
    pass


class Program(NamedTuple):
    process: subprocess.Popen[bytes]
    log: Path

    def wait_until(self, condition: Callable[[], object], timeout_s: float) -> None:
        """Fails as soon as the program has ended without meeting the condition."""
        deadline = time.monotonic() + timeout_s
        while True:
            code = self.process.poll()
            if condition():
                return
            if code is not None:
                last_words = " ".join(self.log.read_text(errors="replace").split())[-400:]
                raise RunFailed(f"exit code {code}: {last_words}")
            if time.monotonic() > deadline:
                raise TimedOut(f"stopped after {timeout_s:.0f} s")
            time.sleep(_POLL_S)

    def wait_for(self, pattern: str, timeout_s: float) -> str:
        """Returns the first match in the program's output."""
        def matches() -> list[str]:
            return re.findall(pattern, self.log.read_text(errors="replace"))

        self.wait_until(matches, timeout_s)
        return matches()[0]

    def traffic(self) -> tuple[int, int]:
        """The bytes that this running program's machine has sent and received, with their IP headers."""
        counters = Path(f"/proc/{self.process.pid}/net/dev").read_text().split("link0:")[1].split()
        return int(counters[8]), int(counters[0])


class Machines:
    """Machine 0 has the matrices, and the others are the nodes. All programs run in `directory`."""

    def __init__(self, net: network.Network, directory: Path, cleanup: contextlib.ExitStack) -> None:
        self.directory = directory
        self.cleanup = cleanup
        self.namespaces: list[str] = net.state["nodes"]
        self.addresses: list[str] = [net.address(i) for i in range(len(self.namespaces))]
        self._net = net
        self._started = 0
        self._observer = self.start(0, "sh", "-c", "echo ready; exec sleep infinity")
        self._observer.wait_for("ready", 10)

    def start(self, machine: int, *words: object) -> Program:
        self._started += 1
        log = self.directory / f"{self._started}-on-{machine}.log"
        command = [*self._net.node(machine), "setpriv", "--pdeathsig", "KILL", *map(str, words)]
        with log.open("w") as file:
            process = subprocess.Popen(command, cwd=self.directory, stdin=subprocess.DEVNULL, stdout=file, stderr=file)
        self.cleanup.callback(process.wait)
        self.cleanup.callback(process.kill)
        return Program(process, log)

    def use_congestion_control(self, name: str) -> None:
        route = ["ip", "route", "change", "10.77.0.0/24", "dev", "link0", "congctl", name]
        for machine in range(len(self.namespaces)):
            if subprocess.call([*self._net.node(machine), *route]):
                raise RunFailed(f"cannot select the congestion control {name}")

    def traffic(self) -> tuple[int, int]:
        """The bytes that machine 0 has sent and received."""
        return self._observer.traffic()


def _cpu_s() -> float:
    """The CPU time of this thread, and of the child processes that have ended."""
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.thread_time() + children.ru_utime + children.ru_stime


@contextlib.contextmanager
def cpu_limit(share: int) -> Iterator[None]:
    """Stretches a block to its CPU time divided by `share` percent, as a node's --cpu-limit does."""
    start, cpu_start = time.monotonic(), _cpu_s()
    yield
    end = start + (_cpu_s() - cpu_start) * 100 / share
    time.sleep(max(0, end - time.monotonic()))


@contextlib.contextmanager
def emulate(nodes: int, link: str, directory: Path) -> Iterator[Machines]:
    link = links.with_seed(link, 0)
    net = network.up(f"matmul-{os.getpid()}", nodes + 1, [link], "ours", stay=False, batching=False)
    try:
        with contextlib.ExitStack() as cleanup:
            yield Machines(net, directory, cleanup)
    finally:
        with network.locked():
            net.down()
