# SPDX-License-Identifier: MIT
"""The configuration and the data that all sides of a case get, and how they are limited to AVX2."""

import json
import math
import random
import struct
from collections.abc import Callable
from pathlib import Path

import records
from cases import Case
from records import Record

AVX2 = {
    "GRADWIRE_ISA": "avx2",
    "ATEN_CPU_CAPABILITY": "avx2",
    "ONEDNN_MAX_CPU_ISA": "AVX2",
    "MKL_ENABLE_INSTRUCTIONS": "AVX2",
    "OPENBLAS_CORETYPE": "Haswell",
}
_EXAMPLES = {
    "mlp": "fashion-mlp",
    "wide": "fashion-mlp",
    "200x3": "mlp-200x3",
    "lenet": "lenet5-fashion",
    "cnn": "fashion-cnn",
    "resnet18": "resnet18",
    "resnet50": "resnet50",
}
_FASHION_SAMPLES, _PHOTOS, _PHOTO_SHAPE = 60_000, 64, (3, 224, 224)
_TABLE_ROWS, _NUMERIC_COLUMNS, _CATEGORICAL_COLUMNS, _CATEGORIES, _TABLE_CLASSES = 20_000, 16, 6, 8, 4
_TABLE_INPUTS = _NUMERIC_COLUMNS + _CATEGORICAL_COLUMNS * _CATEGORIES
_NPY_HEADER_LEN = 118  # The values then start at byte 128.


def has_avx512() -> bool:
    return "avx512f" in Path("/proc/cpuinfo").read_text()


def example(name: str) -> Record:
    lines = (records.ROOT / f"examples/{name}.json").read_text().splitlines()
    return json.loads("\n".join(line.partition("//")[0] for line in lines))


def _npy(element: str, shape: tuple[int, ...], values: bytes) -> bytes:
    header = str({"descr": element, "fortran_order": False, "shape": shape}).ljust(_NPY_HEADER_LEN - 1) + "\n"
    return b"\x93NUMPY\1\0" + struct.pack("<H", _NPY_HEADER_LEN) + header.encode() + values


def _photos() -> tuple[bytes, bytes]:
    pixels = random.Random(1).randbytes(_PHOTOS * math.prod(_PHOTO_SHAPE))
    return _npy("|u1", (_PHOTOS, *_PHOTO_SHAPE), pixels), bytes(i % 10 for i in range(_PHOTOS))


def _table() -> tuple[bytes, bytes]:
    """Returns standardized and one-hot columns, and labels that depend on both kinds and on noise."""
    rng = random.Random(1)
    rows, labels = bytearray(), bytearray()
    for _ in range(_TABLE_ROWS):
        numbers = [rng.gauss() for _ in range(_NUMERIC_COLUMNS)]
        categories = [rng.randrange(_CATEGORIES) for _ in range(_CATEGORICAL_COLUMNS)]
        one_hot = [category == place for category in categories for place in range(_CATEGORIES)]
        scores = [numbers[i] + numbers[-1 - i] * (categories[i] % 3 - 1) + rng.gauss() for i in range(_TABLE_CLASSES)]
        rows += struct.pack(f"<{_TABLE_INPUTS}f", *numbers, *one_hot)
        labels.append(scores.index(max(scores)))
    return _npy("<f4", (_TABLE_ROWS, _TABLE_INPUTS), bytes(rows)), bytes(labels)


def _invented_data(directory: Path, invent: Callable[[], tuple[bytes, bytes]], scale: float) -> Record:
    samples, labels = invent()
    (directory / "samples.npy").write_bytes(samples)
    (directory / "labels.npy").write_bytes(_npy("|u1", (len(labels),), labels))
    return {
        "train": {"images": str(directory / "samples.npy"), "labels": str(directory / "labels.npy")},
        "normalize": {"scale": scale, "mean": 0, "deviation": 1},
    }


def _data(model: str, directory: Path) -> tuple[Record, int]:
    """Returns the section "data", and the number of samples."""
    if model == "table":
        return _invented_data(directory, _table, 1), _TABLE_ROWS
    if model.startswith("resnet"):
        return _invented_data(directory, _photos, 1 / 255), _PHOTOS
    fashion = example("fashion-mlp")["data"]
    return {key: fashion[key] for key in ("train", "normalize")}, _FASHION_SAMPLES


def _two_hidden_layers(width: int, classes: int) -> list[Record | str]:
    return [{"dense": width}, "relu", {"dense": width}, "relu", {"dense": classes}]


def _model_and_training(model: str) -> tuple[Record, Record]:
    if model == "table":  # `gradwire init` writes these for a table of this size.
        layers = _two_hidden_layers(128, _TABLE_CLASSES)
        optimizer = {"name": "adamw", "lr": 0.005, "weight_decay": 0.1}
        return {"input": [_TABLE_INPUTS], "layers": layers, "loss": "cross_entropy"}, {"optimizer": optimizer}
    config = example(_EXAMPLES[model])
    if model == "wide":
        config["model"]["layers"] = _two_hidden_layers(2048, 10)
    return config["model"], config["train"]


def config_of(case: Case, directory: Path) -> Record:
    """Returns a run with whole batches that is long enough for the case.

    Data that it invents goes into `directory`.
    """
    model, train = _model_and_training(case.model)
    if case.task == "infer":
        return {"model": model, "data": {"train": {"folder": "unused"}}, "train": {"epochs": 1, "batch": case.batch}}
    data, samples = _data(case.model, directory)
    optimizer = train["optimizer"]
    # The peers have only the constant and the linear schedule.
    optimizer.pop("warmup", None)
    if optimizer.get("schedule") != "linear":
        optimizer["schedule"] = "constant"
    steps = case.settling_steps + case.warmup + case.rounds * case.per_round
    epochs = max(train.get("epochs", 1), math.ceil(steps / (samples // case.batch)))
    train |= {"strategy": "sync", "epochs": epochs, "batch": case.batch, "drop_last": True}
    return {"model": model, "data": data, "train": train}
