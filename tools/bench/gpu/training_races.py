# SPDX-License-Identifier: MIT
"""Built-in training against PyTorch, on random images."""

import json
import sys
from pathlib import Path
from typing import NamedTuple

import numpy as np
import training
import training_peer
import workloads
from peer_job import Job
from racing import Race, run_python
from records import Record

_HASHED_STEPS = 2
_TRIAL_BATCH, _TRIAL_STEPS, _TRIAL_WIDTH, _TRIAL_PHOTO = 4, 4, 32, [3, 64, 64]


class _Network(NamedTuple):
    example: str  # It gives the optimizer, and the layers unless `_model` replaces them.
    epoch_steps: int
    epochs: int


_NETWORKS = {
    "mlp": _Network("fashion-mlp", 235, 16),
    "200x3": _Network("mlp-200x3", 469, 8),
    "lenet": _Network("lenet5-fashion", 938, 4),
    "wide": _Network("fashion-mlp", 60, 3),
    "cifar": _Network("lenet5-fashion", 400, 1),
    "resnet18": _Network("resnet18", 20, 3),
}


def _model(race: Race, name: str, example: Record) -> Record:
    if name == "wide":
        hidden = [{"dense": _TRIAL_WIDTH if race.is_trial else 2048}, "relu"]
        return example | {"layers": [*hidden * 3, {"dense": 10}]}
    if name == "cifar":
        layers: list[Record | str] = []
        for width in (4, 8) if race.is_trial else (64, 128, 256):
            convolution = {"conv": width, "kernel": 3, "pad": 1, "bias": False}
            layers += [convolution, "batch_norm", "relu", convolution, "batch_norm", "relu", {"max_pool": 2}]
        return example | {"input": [3, 32, 32], "layers": [*layers, {"dense": 10}]}
    return example | {"input": _TRIAL_PHOTO} if name == "resnet18" and race.is_trial else example


def write_config(race: Race, name: str, batch: int, epochs: int | None = None) -> Record:
    """Writes the samples. The rate is constant, because a CUDA graph fixes the peer's."""
    network = _NETWORKS[name]
    example = workloads.example(network.example)
    model = _model(race, name, example["model"])
    epochs = epochs or network.epochs
    batch, steps, epochs = (_TRIAL_BATCH, _TRIAL_STEPS, 1) if race.is_trial else (batch, network.epoch_steps, epochs)
    files = {part: str(race.directory / f"{part}.npy") for part in ("images", "labels")}
    random = np.random.default_rng(1)
    np.save(files["images"], random.integers(0, 256, (steps * batch, *model["input"]), np.uint8))
    np.save(files["labels"], (np.arange(steps * batch) % 10).astype(np.uint8))
    optimizer = example["train"]["optimizer"] | {"schedule": "constant"}
    return {
        "model": model,
        "data": {"train": files, "normalize": {"scale": 1 / 255, "mean": 0.5, "deviation": 0.29}},
        "train": example["train"] | {"epochs": epochs, "batch": batch, "optimizer": optimizer},
    }


def write_quickstart(race: Race) -> Record:
    return write_config(race, "mlp", 256, epochs=4)


def _train(race: Race, config: Record, device: str, name: str) -> tuple[Path, float]:
    """Returns the run's directory, and the seconds of the command."""
    path, out = race.directory / f"{name}.json", race.directory / name
    path.write_text(json.dumps(config))
    return out, run_python("-m", "gradwire", "train", path, "--out", out, "--standalone", 0, "--device", device)


def _compare_hashes(race: Race, config: Record) -> str:
    """Returns a note, or exits if the hashes differ. A CPU would take too long for the whole run."""
    short = config | {
        "data": config["data"] | {"train_limit": _HASHED_STEPS * config["train"]["batch"]},
        "train": config["train"] | {"epochs": 1},
    }
    runs = [_train(race, short, device, name)[0] for device, name in ((race.device, "card"), ("cpu", "cpu"))]
    found, expected = (json.loads((run / "summary.json").read_text())["weights_xxh3"] for run in runs)
    note = f"hash {found} on {race.device}, {expected} on cpu"
    if found != expected:
        sys.exit(note)
    return note


def steps(race: Race, name: str, batch: int, target: float) -> None:
    config = write_config(race, name, batch)
    note = _compare_hashes(race, config)
    run, _ = _train(race, config, race.device, "timed")
    warmup = json.loads((run / "summary.json").read_text())["steps"] // 4
    own_s = config["train"]["batch"] / training.samples_per_second(run, warmup)
    job = Job(name, config, Path())
    for compiles in (False, True) if race.compiles else (False,):
        for precision in training_peer.PRECISIONS:
            peer_s = race.seconds(training_peer.Trainer(job, race.torch_device, precision, compiles).step)
            peer = f"{'torch.compile' if compiles else 'PyTorch'}, {precision}"
            race.report(own_s, peer, peer_s, target if precision == "float32" else None, note)
            note = "-"


def command(race: Race) -> None:
    """The quickstart's four epochs, from the command to the saved model."""
    config = write_quickstart(race)
    note = _compare_hashes(race, config)  # This also fills the driver's cache.
    _, own_s = _train(race, config, race.device, "timed")
    script, files = training_peer.__file__, race.directory
    peer_s = run_python(script, files / "timed.json", race.torch_device, files / "peer.pt")
    race.report(own_s, "PyTorch, float32", peer_s, 5, note)
