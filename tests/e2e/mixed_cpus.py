#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Clusters of different CPUs, emulated with qemu-user.

The CPUs are two old x86-64 models, or an ARM one if tools/test-aarch64 sets GRADWIRE_AARCH64_BIN.
"""
import json
import math
import os
import shutil
import struct
import sys

from gradwire import ALL_NODES, BIN, CLASSES, SIDE, Place, check, finish, free_port, main, workers
from matrices import Bench, read_npy, write_npy

HERE = os.path.dirname(os.path.abspath(__file__))

if "GRADWIRE_AARCH64_BIN" in os.environ:
    QEMU, CPUS, PROGRAMS = "qemu-aarch64", ["cortex-a72"], os.environ["GRADWIRE_AARCH64_BIN"]
else:
    QEMU, CPUS, PROGRAMS = "qemu-x86_64", ["qemu64", "IvyBridge"], str(BIN)


def emulate(place, cpu, program, *words):
    return place.start(QEMU, "-cpu", cpu, f"{PROGRAMS}/gradwire-{program}", *words, "--threads", 1)


def run_cluster(place, *words, native_nodes=0):
    """Runs a native coordinator with one node per emulated CPU."""
    port = free_port()
    address = f"127.0.0.1:{port}"
    run = place.coordinator(*words, "--listen", address, "--nodes", len(CPUS) + native_nodes)
    nodes = [emulate(place, cpu, "node", "--join", address, "--name", cpu) for cpu in CPUS]
    nodes += [place.node(port) for _ in range(native_nodes)]
    for node in nodes:
        finish(node)
    return finish(run)


def small_cnn():
    place = Place(train=128, test=16, optimizer={"name": "adam", "lr": 0.01}, checkpoint_every=2)
    place.config["model"].update(input=[1, SIDE, SIDE], layers=[
        {"conv": 4, "kernel": 3}, "batch_norm", "gelu", {"max_pool": 2}, {"dense": CLASSES}])
    place.write()
    place.train("native", "--standalone", 0)
    return place


def training():
    with small_cnn() as place:
        run_cluster(place, "train", "run.json", "--out", "mixed", *ALL_NODES, native_nodes=1)
        check(len(workers(place, "mixed")) == len(CPUS) + 1, place.events("mixed"))
        finish(place.coordinator("verify", "native", "mixed"))


def resume():
    """A checkpoint moves to a different CPU."""
    with small_cnn() as place:
        for cpu in CPUS:
            shutil.copytree(place.path / "native", place.path / cpu,
                            ignore=shutil.ignore_patterns("summary.json", "model.safetensors"))
            _, error = finish(emulate(place, cpu, "coordinator", "resume", cpu, "--standalone", 0))
            check("resumed step=2 " in error, error)
            finish(place.coordinator("verify", "native", cpu))


def rounds_place():
    place = Place(train=256, test=16, batch=8, epochs=1, strategy="auto", codec="int8")
    place.config["model"].update(input=[1, SIDE, SIDE], layers=[
        {"conv": 4, "kernel": 3}, "relu", {"max_pool": 2}, {"dense": 40}, "relu", {"dense": CLASSES}])
    place.write()
    return place


def replay():
    """The equalized rounds of `auto` in a stored log have the same bits on every CPU."""
    with rounds_place() as place:
        words = ("train", "run.json", "--standalone", 0, "--replay", os.path.join(HERE, "equalized_rounds"))
        runs = [emulate(place, cpu, "coordinator", *words, "--out", cpu) for cpu in CPUS]
        for run in (*runs, place.coordinator(*words, "--out", "native")):
            _, error = finish(run)
            check("the weights match the log" in error, error)


def matmul():
    """The product is right, different bits come with a warning, and --check blames no node."""
    with Bench() as place:
        a = write_npy(place.path / "a.npy", 200, 70, 1)
        b = write_npy(place.path / "b.npy", 70, 20, 2)
        place.matmul("a.npy", "b.npy", "--standalone", 0, out="native.npy")
        for cpu in CPUS:
            finish(emulate(place, cpu, "coordinator", "matmul", "a.npy", "b.npy",
                           "-o", f"{cpu}.npy", "--standalone", 0))
        # A NaN fails the Freivalds test, so its block is compared with a native recomputation.
        (place.path / "a.npy").write_bytes(place.bytes("a.npy")[:-4] + struct.pack("<f", math.nan))
        out, error = run_cluster(place, "matmul", "a.npy", "b.npy", "-o", "mixed.npy",
                                 "--check", "--json")
        result = json.loads(out)
        check(result["nodes"] == len(CPUS) and result["nodes_wrong"] == 0, out + error)
        for cpu in CPUS:
            if place.bytes(f"{cpu}.npy") != place.bytes("native.npy"):
                check(f"warning node={cpu} " in error and "rounds differently" in error, error)
        check(all(map(math.isnan, read_npy(place.path / "mixed.npy")[-1])), "the NaN was lost")
        for name in ("mixed", *CPUS):
            for r, row in enumerate(read_npy(place.path / f"{name}.npy")[:-1]):
                for c, value in enumerate(row):
                    exact = math.fsum(a[r][k] * b[k][c] for k in range(len(b)))
                    check(abs(value - exact) < 1e-4, f"{name}[{r}, {c}] is {value}, not {exact}")


if __name__ == "__main__":
    if not shutil.which(QEMU):
        print(f"{QEMU} is not installed: skipped")
        sys.exit(77)
    main({function.__name__: function for function in (training, resume, replay, matmul)})
