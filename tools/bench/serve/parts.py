# SPDX-License-Identifier: MIT
"""The timed parts of the benchmark. Within a part the sides take turns, round by round."""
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
from pathlib import Path
from typing import Any

import numpy as np
from server import COORDINATOR, INFER, ROOT, lenet, output, request, serve

import gradwire

HERE = Path(__file__).resolve().parent
TWO_NODES = ("--standalone", 2, "--threads", 1)
ROUNDS, RATE, SECONDS = 3, 2000, 1.5


def matrices(folder: Path) -> dict[str, Any]:
    output("cc", "-O2", HERE / "psgemm.c", "-o", folder / "psgemm", "-lscalapack-openmpi")

    def scalapack(layout: tuple[int, int, int]) -> float:
        return float(output("mpirun", "--allow-run-as-root", "--oversubscribe", "--mca", "btl", "self,vader", "-n", 2,
                            folder / "psgemm", *layout))

    _, rows, block = min(((2000, rows, block) for rows in (1, 2) for block in (250, 1000)), key=scalapack)
    results: dict[str, Any] = {}
    with serve(folder, *TWO_NODES) as server, gradwire.Cluster(server.socket) as cluster:
        for n, repeats in ((1000, 9), (2000, 2), (4000, 1)):
            a, b = np.random.default_rng(n).random((2, n, n), np.float32)
            sides = {"numpy": functools.partial(np.matmul, a, b), "new": functools.partial(cluster.matmul, a, b),
                     "cached": functools.partial(cluster.matmul, cluster.cache(a), cluster.cache(b))}
            assert all(np.allclose(sides[side]()[::97], a[::97] @ b, rtol=1e-4) for side in ("new", "cached"))
            seconds = results[str(n)] = defaultdict(list)
            change = functools.partial(np.add, a.base[:, 0], 1, out=a.base[:, 0])  # or the nodes would recognize them
            for _ in range(ROUNDS):
                for side, call in sides.items():
                    seconds[side].append(float(np.median(timeit.repeat(call, change, repeat=repeats, number=1))))
                if n == 4000:
                    seconds["scalapack"].append(scalapack((n, rows, block)))
                print(n, {side: round(values[-1], 4) for side, values in seconds.items()}, flush=True)
    return results


def inference(folder: Path) -> dict[str, Any]:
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

    command = [os.environ.get("GRADWIRE_PYTHON", sys.executable), f"{HERE}/torch_server.py",
               f"{folder}/lenet/config.json"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as peer:
        assert peer.stdout
        port, results["version"] = peer.stdout.readline().split()
        for _ in range(ROUNDS):
            results["torch"].append(load(port, 0))
            with serve(folder, "--standalone", 2, "--model", model) as server:
                results["saturated"].append(load(server.port, 0))
                results["paced"].append(load(server.port, RATE))
            with serve(folder, *TWO_NODES, "--distribute", "--model", model) as server:
                results["killed"].append(load(server.port, RATE, victim=server.pids[1]))
    return results


def training(folder: Path) -> dict[str, Any]:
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
    return {"offloaded": offloaded,
            "parallel": {"seconds": time.monotonic() - started, "accuracy": summary["test_accuracy"]}}
