# SPDX-License-Identifier: MIT
"""Shows how `nearest` and `matmul` scale to a thousand nodes.

  simulated  the production dispatcher among modelled nodes of 100 GFLOP/s on gigabit, in virtual time
  real       a small search on real local processes: its bytes beside the model's, and its result against one process

In the simulation, only the coordinator has the input. Links carry whole messages and are shared fairly, without loss,
congestion control or handshakes. Nodes answer the real messages after a modelled time. The times leave out joining,
and writing a search's final file. The program sim_matmul_model simulates other shapes, cached matrices and int8.

Needs a release build with the target sim_matmul_model, and NumPy. Each real node takes about 10 MiB.
"""

import argparse
import contextlib
import json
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

# The coordinator's CPU time outside the dispatcher, as measured over loopback on a Xeon at 2 GHz. The cost of a message
# is from `rdt-bench ping`, and that of a byte from the event loop of a product with a large result. The two stored
# costs are equal shares of the merging threads' time in the search of `real`. A real network card may cost more.
_COSTS = "message_ns 18000 byte_ns 3 stored_byte_ns 9 stored_row_ns 420 timed 1"
_JOBS = {
    "search-1m": "rows 1e6 values 384",
    "search-10m": "rows 1e7 values 384",
    "product": "rows 8192 columns 8192 values 8192 top 0",
    "large-product": "rows 5e4 columns 5e4 values 5e4 top 0",
}
_REAL_ROWS, _REAL_VALUES = 60000, 64
_LIMIT_S = 1800


def run_model(settings: str) -> dict[str, float]:
    """Returns the figures of its last line."""
    program = network.program("sim_matmul_model", "bin-tests")
    done = subprocess.run([program, *settings.split()], text=True, capture_output=True, check=False)
    if done.returncode:
        raise RunFailed(f"sim_matmul_model {settings}: {done.stderr}")
    return dict(json.loads(done.stdout.splitlines()[-1]))


def simulated(job: str, counts: list[int], threads: int) -> Iterator[tables.Row]:
    for nodes in counts:
        run = run_model(f"{_JOBS[job]} {_COSTS} nodes {nodes} threads {threads}")
        yield {
            "Nodes": nodes,
            "Seconds": f"{run['seconds']:.1f}",
            "Against one": f"{run['speedup']:.1f}",
            "Sent, MB": round(run["sent_mb"]),
            "Results, MB": round(run["result_mb"]),
            "Repeated tiles": run["repeated"],
            "Event loop busy": f"{run['loop_s'] / run['seconds']:.0%}",
            "Dispatcher, us a tile": round(1e6 * run["steps_s"] / run["tiles"]),
        }


def _address(coordinator: subprocess.Popen[bytes], log: Path) -> str:
    while not (found := re.search(r"listening.*?(127\.0\.0\.1:\d+)\D", log.read_text())):
        if coordinator.poll() is not None:
            raise RunFailed(f"the coordinator did not start: {log.read_text()[-400:]}")
        time.sleep(0.1)
    return found[1]


def _search(directory: Path, nodes: int) -> dict[str, int]:
    """Writes NODES.npz, and returns the command's summary."""
    where = f"--listen 127.0.0.1:0 --nodes {nodes} --wait {_LIMIT_S}" if nodes else "--standalone 0"
    arguments = f"nearest rows.npy --top 10 -o {nodes}.npz --json {where}"
    log = directory / f"{nodes}.log"
    with contextlib.ExitStack() as stack:
        errors = stack.enter_context(log.open("a"))

        def start(program: str, arguments: str, stdout: int) -> subprocess.Popen[bytes]:
            command = [network.program(program), *arguments.split()]
            process = stack.enter_context(subprocess.Popen(command, cwd=directory, stdout=stdout, stderr=errors))
            stack.callback(process.kill)
            return process

        coordinator = start("gradwire-coordinator", arguments, subprocess.PIPE)
        address = _address(coordinator, log) if nodes else ""
        for _ in range(nodes):
            start("gradwire-node", f"--join {address} --bind 127.0.0.1 --threads 1", subprocess.DEVNULL)
        summary = coordinator.communicate(timeout=_LIMIT_S)[0]
    if coordinator.returncode:
        raise RunFailed(f"{nodes} nodes: exit code {coordinator.returncode}: {log.read_text()[-400:]}")
    return dict(json.loads(summary))


def real(counts: list[int], directory: Path) -> Iterator[tables.Row]:
    np.save(directory / "rows.npy", np.random.default_rng(1).standard_normal((_REAL_ROWS, _REAL_VALUES), np.float32))
    os.environ["GRADWIRE_LOCAL_OPERANDS"] = "off"  # The nodes would otherwise read the file themselves.
    _search(directory, 0)
    for nodes in counts:
        summary = _search(directory, nodes)
        if (directory / f"{nodes}.npz").read_bytes() != (directory / "0.npz").read_bytes():
            raise RunFailed(f"the result on {nodes} nodes differs from that of one process")
        model = run_model(f"rows {_REAL_ROWS} values {_REAL_VALUES} nodes {nodes} threads 1")
        yield {
            "Nodes": nodes,
            "Coordinator's link, MB": round(summary["bytes_moved"] / 1e6),
            "Modelled link": round(model["sent_mb"] + model["result_mb"]),
            "Between nodes, MB": round(summary["bytes_between_nodes"] / 1e6),
            "Modelled between": round(model["peer_mb"]),
            "Repeated tiles": summary["blocks_again"],
        }


def main() -> None:
    default = "default: %(default)s"
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("part", choices=["simulated", "real"])
    parser.add_argument("--nodes", type=environment.count, nargs="+", default=[4, 16, 64, 256], help=default)
    parser.add_argument("--jobs", nargs="+", choices=_JOBS, default=list(_JOBS), help="to simulate; default: all")
    parser.add_argument("--threads", type=environment.count, default=4, help=f"of a modelled node; {default}")
    args = parser.parse_args()
    if args.part == "simulated":
        for job in args.jobs:
            tables.show(f"{job}, simulated", simulated(job, args.nodes, args.threads))
        return
    with tempfile.TemporaryDirectory(prefix="matmul-") as directory:
        tables.show("Real processes, all with the same result", real(sorted(set(args.nodes)), Path(directory)))


if __name__ == "__main__":
    environment.run(main)
