#!/usr/bin/python3
# SPDX-License-Identifier: MIT
"""In a written configuration, each strategy ends within two points of the accuracy of `sync`, also in a short run.

Each seed generates a table, a network and a length of the run. One process computes all workers, so a case always
gives the same result.
"""

import json
import random
import statistics

import numpy as np
from auto_quality import start as start_assumed_cluster

from gradwire import Place, finish, main

OPTIMIZERS = (
    *({"name": name} for name in ("adam", "sgd", "momentum", "nesterov", "adamw", "rmsprop")),
    {"name": "momentum", "lr": 0.01},
    {"name": "adam", "lr": 0.01},
)
STRATEGIES = (
    *({"strategy": name} for name in ("local", "async", "ssp", "switch", "auto")),
    {"strategy": "local", "sync_every": "auto"},
    {"strategy": "local", "overlap": True},
    {"strategy": "local", "codec": "topk"},
    {"strategy": "sync", "codec": "topk"},
)
FEATURES, CLASSES, TEST_ROWS = 12, 8, 3000
POINTS = 2
REPEATS = 5


def write_samples(place, rng, rows):
    """The classes are either clusters, or the choices of a random network."""
    numbers = np.random.default_rng(rng.getrandbits(32))
    x = numbers.normal(size=(rows + TEST_ROWS, FEATURES))
    if rng.random() < 0.5:
        clusters = numbers.integers(0, 60, len(x))
        x, labels = numbers.normal(size=(60, FEATURES))[clusters] + 0.6 * x, clusters % CLASSES
    else:
        labels = (np.tanh(x @ numbers.normal(size=(FEATURES, 16))) @ numbers.normal(size=(16, CLASSES))).argmax(1)
    for name, part in (("train", slice(rows)), ("test", slice(rows, None))):
        np.save(place.path / f"{name}-x.npy", x[part].astype("f4"))
        np.save(place.path / f"{name}-y.npy", labels[part].astype("u1"))


def start(place, **keys):
    out = f"run{len(place.running)}"
    config = place.config | {"train": place.config["train"] | keys}
    (place.path / "case.json").write_text(json.dumps(config))
    return out, start_assumed_cluster(place, "train", "case.json", "--out", out, "--standalone", 0, "--threads", 1)


def accuracy(place, **keys):
    out, run = start(place, **keys)
    finish(run)
    return 100 * place.summary(out)["test_accuracy"]


def check_close_to_sync(place, case, wanted, **keys):
    losses = [wanted - accuracy(place, **keys)]
    # With a constant rate, a single step can change the accuracy by a few points. A mean shows the strategy.
    if losses[0] > POINTS / 2:
        for run_seed in range(2, REPEATS + 1):
            losses.append(accuracy(place, seed=run_seed) - accuracy(place, seed=run_seed, **keys))
    case = f"{case}, {place.config['train'] | keys}"
    assert statistics.mean(losses) < POINTS, f"{case}: points below sync: {np.round(losses, 1)}"


def configure(place, hidden, **train):
    place.config = {
        "model": {"input": [FEATURES], "layers": [*hidden, {"dense": CLASSES}], "loss": "cross_entropy"},
        "data": {name: {"images": f"{name}-x.npy", "labels": f"{name}-y.npy"} for name in ("train", "test")},
        "train": train,
    }


def check_batch_norm(seed):
    """Workers that share a batch leave batch norm 16 samples each. More workers are refused."""
    rng = random.Random(seed)
    with Place(train=1, test=1) as place:
        write_samples(place, rng, 6400)
        batch = rng.choice((16, 32, 64, 128))
        hidden = [{"dense": 64}, "batch_norm", "relu", {"dense": 64}, "relu"]
        configure(place, hidden, epochs=3, batch=batch, optimizer=OPTIMIZERS[seed % 6])
        wanted, most = accuracy(place), batch // 16 if batch >= 64 else 1
        for keys in ({"strategy": "local"}, {"codec": "int8"}):
            said = finish(start(place, workers=batch // rng.choice((4, 8)), **keys)[1], 2)[1]
            assert f"--set train.workers={most}," in said, said
            for workers in ({}, {"workers": most}):
                check_close_to_sync(place, f"seed {seed}", wanted, **keys, **workers)


def check_seed(seed):
    rng = random.Random(seed)
    with Place(train=1, test=1) as place:
        rows = rng.choice((3200, 16000))
        write_samples(place, rng, rows)
        hidden = [layer for _ in range(rng.randint(1, 2)) for layer in ({"dense": rng.choice((32, 64))}, "relu")]
        configure(place, hidden, epochs=rng.choice((1, 2, 6)), optimizer=OPTIMIZERS[seed % len(OPTIMIZERS)])
        wanted = accuracy(place)
        for chosen in STRATEGIES:
            keys = chosen | ({} if chosen["strategy"] == "auto" else {"workers": rng.choice((2, 4, 4, 8))})
            check_close_to_sync(place, f"seed {seed}, {rows} rows", wanted, **keys)


def check_seeds(seeds, batch_norm_seeds=()):
    for seed in seeds:
        check_seed(seed)
    for seed in batch_norm_seeds:
        check_batch_norm(seed)


if __name__ == "__main__":
    main({"few": lambda: check_seeds(range(2)), "many": lambda: check_seeds(range(2, 42), range(12))})
