# SPDX-License-Identifier: MIT
"""Small matrix jobs and their checks, for the tests of the ways to start nodes."""

import json
import subprocess
import sys

import numpy as np
from brute_force import BruteForce
from gradwire import ROOT, finish, wait_until

PRODUCT = ("matmul", "a.npy", "a.npy", "--transpose-b", "-o", "c.npy")
SEARCH = ("nearest", "rows.npy", "--top", 10, "-o", "top.npz")
SERVICE = ("serve", "--distribute", "--out", "service")
CLIENT = f"""
import sys
sys.path.insert(0, {str(ROOT / "python")!r})
import gradwire, numpy as np
with gradwire.Cluster("gradwire.sock") as cluster:
    np.save("c.npy", cluster.matmul(np.load("a.npy"), np.load("a.npy").T))
"""


def write_inputs(place, rows=300):
    random = np.random.default_rng(1)
    np.save(place.path / "a.npy", random.integers(-9, 10, (rows, 8)).astype("f4"))  # Its sums are exact.
    np.save(place.path / "rows.npy", random.standard_normal((200, 8), "f4"))


def check_product(place):
    a = np.load(place.path / "a.npy")
    assert np.array_equal(np.load(place.path / "c.npy"), a @ a.T)
    (place.path / "c.npy").unlink()


def check_search(place):
    with np.load(place.path / "top.npz") as result:
        BruteForce("cosine", np.load(place.path / "rows.npy")).check_top(result, 10)
    (place.path / "top.npz").unlink()


def use_service(place, process, nodes):
    """Checks a product of SERVICE, which `process` runs, and stops that."""
    ready = process.stdout.readline().decode()
    assert ready.startswith(f"ready nodes={nodes} "), ready + process.log.read_text()
    subprocess.run([sys.executable, "-B", "-c", CLIENT], cwd=place.path, check=True)
    check_product(place)
    finish(place.coordinator("stop", "service"))


def json_lines(path):
    lines = path.read_text().splitlines() if path.exists() else []
    return [json.loads(line) for line in lines if line.startswith("{") and line.endswith("}")]


def wait_for_tile(log):
    wait_until(lambda: any(line.get("blocks_done") for line in json_lines(log)), "a finished tile")
