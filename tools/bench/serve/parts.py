# SPDX-License-Identifier: MIT
"""The timed parts of the benchmark. Within a part the sides take turns, round by round."""
import contextlib
import functools
import json
import os
import signal
import subprocess
import sys
import threading
import time
import timeit
from collections import defaultdict
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import numpy as np
import tables
from server import COORDINATOR, INFER, ROOT, lenet, output, request, serve

import gradwire

HERE = Path(__file__).resolve().parent
TWO_NODES = ("--standalone", 2, "--threads", 1)
ROUNDS, RATE, SECONDS = 3, 2000, 1.5


def scalapack(folder: Path) -> None:
    output("cc", "-O2", HERE / "psgemm.c", "-o", folder / "psgemm", "-lscalapack-openmpi")

    def seconds(layout: tuple[int, int, int]) -> float:
        return float(output("mpirun", "--allow-run-as-root", "--oversubscribe", "--mca", "btl", "self,vader", "-n", 2,
                            folder / "psgemm", *layout))

    _, rows, block = min(((2000, rows, block) for rows in (1, 2) for block in (250, 1000)), key=seconds)
    matrices(folder, lambda n: seconds((n, rows, block)))


def matrices(folder: Path, scalapack_seconds: Callable[[int], float] | None = None) -> None:
    rows = []
    with serve(folder, *TWO_NODES) as server, gradwire.Cluster(server.socket) as cluster:
        for n, repeats in ((1000, 9), (2000, 2), (4000, 1)):
            a, b = np.random.default_rng(n).random((2, n, n), np.float32)
            sides = {"numpy": functools.partial(np.matmul, a, b), "new": functools.partial(cluster.matmul, a, b),
                     "cached": functools.partial(cluster.matmul, cluster.cache(a), cluster.cache(b))}
            assert all(np.allclose(sides[side]()[::97], a[::97] @ b, rtol=1e-4) for side in ("new", "cached"))
            seconds = defaultdict(list)
            change = functools.partial(np.add, a.base[:, 0], 1, out=a.base[:, 0])  # or the nodes would recognize them
            for _ in range(ROUNDS):
                for side, call in sides.items():
                    seconds[side].append(float(np.median(timeit.repeat(call, change, repeat=repeats, number=1))))
                if scalapack_seconds and n == 4000:
                    seconds["scalapack"].append(scalapack_seconds(n))
            numpy_s = seconds.pop("numpy")
            rows.append({"Order": n, "NumPy, ms": tables.spread([1000 * each for each in numpy_s]),
                         **{side: tables.spread(tables.ratios(numpy_s, own), 2) for side, own in seconds.items()}})
    tables.show("Matrix products with new and cached operands, as speed-ups over NumPy", rows)


@contextlib.contextmanager
def torch_server(folder: Path, mode: str) -> Iterator[int]:
    """Yields its port."""
    command = [os.environ.get("GRADWIRE_PYTHON", sys.executable), f"{HERE}/torch_server.py",
               f"{folder}/lenet/config.json", mode]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as peer:
        assert peer.stdout
        if not (port := peer.stdout.readline()):
            sys.exit(f"PyTorch's server did not start with {command[0]}; set GRADWIRE_PYTHON")
        yield int(port)


def show_inference(results: dict[str, list[dict[str, float]]]) -> None:
    rates = {case: [run["rate"] for run in runs] for case, runs in results.items()}
    peer = max("PyTorch, eager", "PyTorch, compiled", key=lambda case: float(np.median(rates[case])))
    rows = {case: {"Case": case, "Requests/s": tables.spread(rates[case]),
                   **{f"{key}, ms": tables.spread([run[key] for run in runs], 2) for key in ("p50", "p99", "max")},
                   "Failed": sum(run["failed"] for run in runs)} for case, runs in results.items()}
    rows["saturated"][f"Against {peer}"] = tables.spread(tables.ratios(rates["saturated"], rates[peer]), 2)
    tables.show("Inference over HTTP", rows.values())


def inference(folder: Path) -> None:
    output("cc", "-O2", HERE / "http_load.c", "-o", folder / "load")
    model, (body, headers) = lenet(folder), request(np.random.default_rng(1).bytes(784))
    lines = [f"POST {INFER} HTTP/1.1", "Host: localhost", *(f"{key}: {value}" for key, value in headers.items())]
    (folder / "request").write_bytes("\r\n".join([*lines, "", ""]).encode() + body)
    results: dict[str, Any] = defaultdict(list)

    def load(port: object, rate: int, victim: int = 0) -> dict[str, float]:
        output(folder / "load", port, folder / "request", rate, 0.3)
        if victim:
            threading.Timer(SECONDS / 2, os.kill, (victim, signal.SIGKILL)).start()
        status, ms = np.loadtxt(output(folder / "load", port, folder / "request", rate, SECONDS).splitlines()).T
        return {"rate": int(np.sum(status == 200)) / SECONDS, "failed": int(np.sum(status != 200)),
                "p50": np.median(ms), "p99": np.percentile(ms, 99), "max": ms.max()}

    with torch_server(folder, "eager") as eager, torch_server(folder, "compiled") as compiled:
        for _ in range(ROUNDS):
            results["PyTorch, eager"].append(load(eager, 0))
            results["PyTorch, compiled"].append(load(compiled, 0))
            with serve(folder, "--standalone", 2, "--model", model) as server:
                results["saturated"].append(load(server.port, 0))
                results["paced"].append(load(server.port, RATE))
            with serve(folder, *TWO_NODES, "--distribute", "--model", model) as server:
                results["paced, one of two nodes killed"].append(load(server.port, RATE, victim=server.pids[1]))
    show_inference(results)


def training(folder: Path) -> None:
    lossy = (*TWO_NODES, "--impair", "loss=5%")
    with serve(folder, *lossy) as server:
        lines = output("env", f"PYTHONPATH={ROOT}/python", sys.executable, ROOT / "examples/numpy_network.py",
                       ROOT / "data/mnist", "--socket", server.socket)
    offloaded = json.loads(lines.splitlines()[-1])
    settings = {"model.layers": [{"dense": 200}, "relu"] * 3 + [{"dense": 10}], "train.epochs": offloaded["epoch"],
                "train.batch": 500, "train.leaf": 125, "train.optimizer": {"name": "adam", "lr": 0.003},
                "data.normalize.mean": 0, "data.normalize.deviation": 1, "cluster.use_all_nodes": True}
    started = time.monotonic()
    output(COORDINATOR, "train", ROOT / "examples/mlp-200x3.json", "--out", folder / "run", *lossy,
           *(word for key, value in settings.items() for word in ("--set", f"{key}={json.dumps(value)}")))
    summary = json.loads((folder / "run/summary.json").read_text())
    tables.show("Offloaded training", [
        {"Method": "numpy_network.py", **offloaded},
        {"Method": "train", "seconds": round(time.monotonic() - started, 1), "accuracy": summary["test_accuracy"]}])
