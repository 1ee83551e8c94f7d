# SPDX-License-Identifier: MIT
"""Starts `serve` on loopback, and makes the model and requests that the benchmarks use."""
import contextlib
import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[3]
BIN = Path(os.environ.get("GRADWIRE_BIN", ROOT / "build/bin"))
COORDINATOR = BIN / "gradwire-coordinator"
INFER = "/v2/models/lenet/infer"


class Server(NamedTuple):
    socket: Path
    port: int
    pids: list[int]  # the coordinator's, then the nodes'


def output(*command: object) -> str:
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True)
    if done.returncode != 0:
        raise SystemExit(f"{command[0]} failed: {done.stderr}")
    return done.stdout


@contextlib.contextmanager
def serve(folder: Path, *options: object) -> Iterator[Server]:
    command = [COORDINATOR, "serve", "--json", "--socket", folder / "socket", "--http", ":0", *options]
    with subprocess.Popen(list(map(str, command)), stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
        try:
            assert process.stdout
            port = int(json.loads(process.stdout.readline())["http"].rpartition(":")[2])
            nodes = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split()
            yield Server(folder / "socket", port, [process.pid, *map(int, nodes)])
        finally:
            process.terminate()


def lenet(folder: Path) -> str:
    """Trains LeNet-5 briefly and returns the value of --model."""
    output(COORDINATOR, "train", ROOT / "examples/lenet5-fashion.json", "--standalone", 0, "--out", folder / "lenet",
           "--set", "train.epochs=1", "--set", "data.train_limit=512", "--set", "data.test_limit=64")
    return f"lenet={folder / 'lenet'}"


def request(image: bytes) -> tuple[bytes, dict[str, str]]:
    """The body and headers that tritonclient sends for one image."""
    head = json.dumps({"inputs": [{"name": "input", "shape": [1, 1, 28, 28], "datatype": "UINT8",
                                   "parameters": {"binary_data_size": len(image)}}],
                       "parameters": {"binary_data_output": True}}).encode()
    return head + image, {"Inference-Header-Content-Length": str(len(head)), "Content-Length": str(len(head + image))}
