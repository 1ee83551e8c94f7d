# SPDX-License-Identifier: MIT
"""Measures the time from `gradwire matmul --pool` until its work begins with all waiting machines, on loopback."""

import argparse
import contextlib
import os
import random
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

import numpy as np

PACKAGE = Path(__file__).resolve().parents[3] / "python"
PRODUCT = ("matmul", "a.npy", "a.npy", "-o", "c.npy", "--pool", "bench", "--threads", "1")


def start(home: Path, *words: str, output: int = subprocess.PIPE) -> subprocess.Popen[str]:
    home.mkdir(exist_ok=True)
    own = {"PYTHONPATH": str(PACKAGE), "XDG_STATE_HOME": str(home), "GRADWIRE_CACHE": str(home / "cache")}
    command = [sys.executable, "-m", "gradwire", *words]
    return subprocess.Popen(command, cwd=home, env=os.environ | own, stdout=output, stderr=subprocess.STDOUT, text=True)


def copy(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(1 << 16):
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)


def forward(entrance: socket.socket, port: int) -> None:
    """Like `ssh -L`, it accepts every connection, and closes it if nothing listens at the port."""
    while True:
        near, _ = entrance.accept()
        try:
            far = socket.create_connection(("127.0.0.1", port))
        except OSError:
            near.close()
            continue
        for pair in ((near, far), (far, near)):
            threading.Thread(target=copy, args=pair, daemon=True).start()


def seconds_to_begin(home: Path, nodes: int) -> float:
    started = time.monotonic()
    with start(home, *PRODUCT, "--nodes", str(nodes)) as job:
        assert job.stdout
        lines = [(line, time.monotonic() - started) for line in job.stdout]
    if job.returncode:
        sys.exit("".join(line for line, _ in lines))
    return next(seconds for line, seconds in lines if line.startswith("begin "))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--machines", type=int, default=3, help="waiting machines (default 3)")
    parser.add_argument("--repeats", type=int, default=7, help="measured jobs (default 7)")
    parser.add_argument("--tunnel", action="store_true", help="let the machines reach only a forwarded TCP port")
    args = parser.parse_args()
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as stack:
        home = Path(name)
        np.save(home / "a.npy", np.ones((500, 500), "f4"))
        printed, _ = start(home, *PRODUCT, "--listen", f"127.0.0.1:{port}").communicate()
        join = ["join", "--stay", "--threads", "1", next(word for word in printed.split() if word.startswith("gw1"))]
        if args.tunnel:
            entrance = socket.create_server(("127.0.0.1", 0))
            threading.Thread(target=forward, args=(entrance, port), daemon=True).start()
            join += ["--address", f"127.0.0.1:{entrance.getsockname()[1]}"]
        for index in range(args.machines):
            stack.callback(stack.enter_context(start(home / str(index), *join, output=subprocess.DEVNULL)).terminate)
        seconds_to_begin(home, args.machines + 1)  # After this, all machines are waiting.
        times = []
        for _ in range(args.repeats):
            time.sleep(random.uniform(1, 3))  # A command may come at any point of their attempts.
            times.append(seconds_to_begin(home, args.machines + 1))
    print(f"median {statistics.median(times):.2f} s, from {min(times):.2f} to {max(times):.2f} s in {len(times)} jobs")


if __name__ == "__main__":
    main()
