# SPDX-License-Identifier: MIT
"""Measures the memory that a small job commits, and the coordinator's memory for each idle node.

Committed memory is the peak of a process's writable private mappings, which vm.overcommit_memory=2 counts whether or
not they are touched. Each process has one thread. Idle nodes join a service that has huge pages for all its anonymous
memory. Unless the machine's setting is `always`, a preloaded library asks for them. No result is a time, so the machine
may be busy. Needs a release build, NumPy and cc.
"""

import argparse
import contextlib
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import environment

# isort: split
import network
import numpy as np
import tables
from machines import RunFailed

_JOBS = {"nearest": "nearest a.npy --top 3 -o best.npz", "matmul": "matmul a.npy b.npy -o c.npy"}
_PATIENCE_S = 120


def status_mib(process: subprocess.Popen[bytes], *keys: str) -> float:
    """Returns the sum of these lines of its status, which an ended process lacks."""
    status = Path(f"/proc/{process.pid}/status").read_text()
    return sum(int(kib) for kib in re.findall(rf"^(?:{'|'.join(keys)}):\s*(\d+)", status, re.MULTILINE)) / 1024


class Cluster(contextlib.ExitStack):
    """A coordinator on the loopback interface, and its nodes."""

    def __init__(self, folder: Path, command: str, variables: dict[str, str]) -> None:
        super().__init__()
        self.folder = folder
        self.log = folder / "coordinator.log"
        words = [*command.split(), "--listen", "127.0.0.1:0"]
        self.coordinator = self._start("gradwire-coordinator", words, self.log, variables)

    def _start(self, program: str, words: list[str], log: Path, variables: dict[str, str]) -> subprocess.Popen[bytes]:
        command = [network.program(program), *words, "--threads", "1"]
        with log.open("w") as output:
            process = subprocess.Popen(
                command, cwd=self.folder, env=os.environ | variables, stdout=output, stderr=output
            )
        self.enter_context(process)
        self.callback(process.kill)
        return process

    def wait_for(self, pattern: str, count: int = 1) -> str:
        end = time.monotonic() + _PATIENCE_S
        while len(found := re.findall(pattern, self.log.read_text())) < count:
            if self.coordinator.poll() is not None or time.monotonic() > end:
                raise RunFailed(f"the coordinator did not print {pattern!r}: {self.log.read_text()[-400:]}")
            time.sleep(0.02)
        return str(found[0])

    def add_node(self) -> subprocess.Popen[bytes]:
        address = self.wait_for(r"listening.*?(127\.0\.0\.1:\d+)\D")
        return self._start("gradwire-node", ["--join", address], self.folder / "node.log", {"GRADWIRE_CACHE": "off"})


def committed(folder: Path) -> Iterator[tables.Row]:
    matrix = np.random.default_rng(1).standard_normal((2000, 64), np.float32)
    np.save(folder / "a.npy", matrix)
    np.save(folder / "b.npy", matrix.T.copy())
    for job, command in _JOBS.items():
        with Cluster(folder, f"{command} --nodes 1", {}) as cluster:
            peaks = {cluster.coordinator: 0.0, cluster.add_node(): 0.0}
            while cluster.coordinator.poll() is None:
                peaks = {process: max(mib, status_mib(process, "VmData", "VmStk")) for process, mib in peaks.items()}
            if cluster.coordinator.returncode:
                raise RunFailed(f"{job} failed: {cluster.log.read_text()[-400:]}")
            coordinator_mib, node_mib = peaks.values()
            yield {"Job": job, "Coordinator, MiB": round(coordinator_mib), "Node, MiB": round(node_mib)}


def idle(folder: Path, count: int) -> Iterator[tables.Row]:
    setting = Path("/sys/kernel/mm/transparent_hugepage/enabled")
    if not setting.exists() or "[never]" in setting.read_text():
        raise RunFailed("this machine has no transparent huge pages")
    library = folder / "huge_pages.so"
    subprocess.run(["cc", "-shared", "-fPIC", environment.ROOT / "tests/e2e/huge_pages.c", "-o", library], check=True)
    variables = {"LD_PRELOAD": str(library), "GLIBC_TUNABLES": "glibc.malloc.hugetlb=1"}
    with Cluster(folder, "serve --socket socket", variables) as cluster:
        cluster.add_node()
        cluster.wait_for("joined")
        first_mib = status_mib(cluster.coordinator, "RssAnon")
        for _ in range(count):
            cluster.add_node()
        cluster.wait_for("joined", 1 + count)
        time.sleep(3)  # The nodes are measured after they have joined.
        added_mib = status_mib(cluster.coordinator, "RssAnon") - first_mib
        yield {"Further nodes": count, "With one, MiB": f"{first_mib:.1f}", "For each, MiB": f"{added_mib / count:.3f}"}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=environment.count, default=100, help="the idle nodes (default: %(default)s)")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="gradwire-footprint-") as folder:
        tables.show("Committed memory", committed(Path(folder)))
        tables.show("The coordinator's resident memory with huge pages", idle(Path(folder), args.nodes))


if __name__ == "__main__":
    environment.run(main)
