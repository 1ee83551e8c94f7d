#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Arrays stay mapped through the split, the transposition and the standardization.

A compressed copy of the same array is rewritten in memory, so its weights are the oracle.
"""

import csv
import gzip
import json
import pathlib
import resource
import subprocess

import numpy as np
from gradwire import ALL_NODES, COORDINATOR, PATIENCE, main
from user_files import in_new_directory, run

RNG = np.random.default_rng(5)
BOTH = {"validation": 0.25, "standardize": True}
MEMORY_BYTES = 72 << 20
CLUSTER_MEMORY_BYTES = 104 << 20  # The transport counts too. A copy of the floats would take 117 MiB.


def configure(samples, data, shape, loss="cross_entropy", outputs=3, **train):
    answers = {"targets" if loss == "mse" else "labels": "y.npy"}
    files = {"train": {"images": samples, **answers}}
    if "test_limit" in data:
        files["test"] = files["train"]
    pathlib.Path("run.json").write_text(
        json.dumps(
            {
                "model": {"input": shape, "layers": [{"dense": outputs}], "loss": loss},
                "data": files | data,
                "train": {"epochs": 1, "batch": 44, "leaf": 11, "optimizer": {"name": "adam"}, **train},
            }
        )
    )


def training(out, nodes):
    return ["train", "run.json", "--out", out, "--standalone", str(nodes), "--threads", "1", *ALL_NODES]


def results(out, samples, nodes):
    """The weights, the run's test loss, and what eval and predict print."""
    run(*training(out, nodes))
    summary = json.loads(pathlib.Path(out, "summary.json").read_text())
    return (
        summary["weights_xxh3"],
        summary["test_loss"],
        run("eval", out, "run.json", "--json").stdout,
        run("predict", out, samples).stdout,
    )


def compare_with_copies(nodes):
    pixels = RNG.integers(0, 256, (90, 21, 19, 3), "u1")  # more than one piece of a checksum, and no multiple of 8
    floats = RNG.normal(5, 3, (90, 301)).astype("f4")
    labels, targets = np.arange(90) % 3, RNG.normal(7, 2, (90, 3))
    scaled = {"normalize": {"scale": 0.5, "mean": 0.1, "deviation": 3}}
    cases = (
        (floats, labels, BOTH, [301], {}),
        (floats, targets, BOTH | scaled | {"train_limit": 70}, [301], {"loss": "mse"}),
        (
            pixels,
            np.array(["cat", "dog"])[labels % 2],
            {"validation": 0.25},
            [3, 21, 19],
            {"loss": "bce", "outputs": 1},
        ),
        (pixels, labels, BOTH, [3, 21, 19], {}),
        (pixels.astype("f4"), labels, {"standardize": True, "test_limit": 30}, [3, 21, 19], {}),
        # The preprocessing of these weights was fitted to different values.
        (floats + 1, labels, BOTH, [301], {"init": "mapped0/model.safetensors"}),
    )
    for idx, (x, y, data, shape, keys) in enumerate(cases):
        np.save("x.npy", x)
        np.save("y.npy", y)
        pathlib.Path("x.npy.gz").write_bytes(gzip.compress(pathlib.Path("x.npy").read_bytes(), 1))
        configure("x.npy.gz", data, shape, **keys)
        expected = results(f"copied{idx}", "x.npy.gz", 0)
        configure("x.npy", data, shape, **keys)
        assert results(f"mapped{idx}", "x.npy", nodes) == expected, idx
        if nodes > 0:
            rows = list(csv.DictReader(pathlib.Path(f"mapped{idx}/nodes.csv").read_text().splitlines()))
            assert [row["samples_sent"] for row in rows] == ["0"] * nodes, (idx, rows)


def same_results():
    compare_with_copies(0)


def nodes_map_the_file():
    compare_with_copies(2)


def with_little_memory(*words, code=0, limit=MEMORY_BYTES):
    done = subprocess.run(
        [COORDINATOR, *words],
        capture_output=True,
        text=True,
        timeout=PATIENCE,
        check=False,
        preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_DATA, (limit, limit)),
    )
    assert done.returncode == code, f"{words}: exit {done.returncode}\n{done.stderr}"
    return done.stderr


def larger_than_memory():
    x = np.tile(RNG.integers(0, 256, (100, 32, 32, 3), "u1"), (100, 1, 1, 1))  # 123 MB as floats
    np.save("y.npy", np.arange(len(x)) % 3)
    for idx, (dtype, nodes) in enumerate((("u1", 0), ("f4", 0), ("f4", 2))):
        np.save("x.npy", x.astype(dtype))
        configure("x.npy", BOTH, [3, 32, 32], batch=1000, leaf=32)
        with_little_memory(*training(f"run{idx}", nodes), limit=CLUSTER_MEMORY_BYTES if nodes else MEMORY_BYTES)
    with_little_memory("eval", "run1", "run.json", "--threads", "1")
    with_little_memory("predict", "run1", "x.npy", "--threads", "1")

    np.save("int8.npy", x.view("i1"))
    np.savez("bytes.npz", x)
    np.savez("floats.npz", x.astype("f4"))
    for samples, cause in (
        ("int8.npy", "from the type int8"),
        ("bytes.npz", "for data.standardize"),
        ("floats.npz", "out of a .npz archive"),
    ):
        configure(samples, BOTH, [3, 32, 32])
        assert cause in with_little_memory(*training("refused", 0), code=2), cause


if __name__ == "__main__":
    main({case.__name__: in_new_directory(case) for case in (same_results, nodes_map_the_file, larger_than_memory)})
