#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""The recall of each class with train.strategy=auto, against one node, on imbalanced tables.

The tables are UCI data sets from the R package mlbench, and each run has the configuration of `init`. The planner is
told that it has equal nodes at 100 Mbit/s, so the results do not depend on the machine.

It needs Debian's r-cran-mlbench, the Python package rdata, and the build target assumed_cluster, with
which one process computes the workers of a whole cluster. It prints one JSON line for each run."""

import argparse
import csv
import importlib
import json
import os
import subprocess
import tempfile
import warnings
from dataclasses import dataclass, field
from pathlib import Path


@dataclass(frozen=True)
class Table:
    source: str
    label: str
    train_rows: int  # The others are for testing.
    thinned: dict[str, int] = field(default_factory=dict)  # These classes keep only so many training rows.
    positive: str = ""  # If it is set, all other classes become one.
    settings: tuple[str, ...] = ()


WEIGHTED = ("train.class_weights=balanced", "train.optimizer.clip=0.5")
TABLES = {
    "shuttle": Table("Shuttle", "Class", 43500),
    "letters": Table("LetterRecognition", "lettr", 10000, dict.fromkeys("AEIOU", 80), settings=("train.epochs=15",)),
    "dna": Table("DNA", "Class", 2000, {"ei": 70, "ie": 120}),
    "one-letter": Table("LetterRecognition", "lettr", 10000, {"H": 120}, "H", (*WEIGHTED, "train.epochs=15")),
}
SIDES = {
    "one node": {"ASSUMED_NODES": "1"},
    "no limit": {"ASSUMED_NODES": "16", "ASSUMED_BALANCED": "1"},
    "auto": {"ASSUMED_NODES": "16"},
}


def write_files(table: Table, data: Path, directory: Path) -> list[str]:
    """Writes train.csv and test.csv, and returns the labels of the latter."""
    with warnings.catch_warnings(action="ignore"):  # The files do not state their encoding.
        rows = importlib.import_module("rdata").read_rda(data / f"{table.source}.rda")[table.source]
    labels = rows[table.label].astype(str)
    rows[table.label] = labels.where(labels == table.positive, "other") if table.positive else labels
    train, test = rows.iloc[: table.train_rows], rows.iloc[table.train_rows :]
    for name, count in table.thinned.items():
        train = train.drop(train.index[train[table.label] == name][count:])
    train.to_csv(directory / "train.csv", index=False)
    test.to_csv(directory / "test.csv", index=False)
    return list(test[table.label])


def score(run: Path, truth: list[str]) -> dict[str, object]:
    with open(run / "predicted.csv") as file:
        predicted = [row["prediction"] for row in csv.DictReader(file)]
    found = [label for label, guess in zip(truth, predicted, strict=True) if label == guess]
    recall = {label: 100 * found.count(label) / truth.count(label) for label in sorted(set(truth))}
    with open(run / "run.jsonl") as file:
        workers = max(json.loads(line).get("workers", 0) for line in file)
    return {
        "workers": workers,
        "weights_xxh3": json.loads((run / "summary.json").read_text())["weights_xxh3"],
        "mean_recall": round(sum(recall.values()) / len(recall), 1),
        "recall": {label: round(value, 1) for label, value in recall.items()},
    }


def measure(name: str, args: argparse.Namespace, directory: Path) -> None:
    def coordinator(*words: str, side: str = "one node") -> None:
        command = [args.build.resolve() / "bin-tests/assumed_cluster", *words]
        done = subprocess.run(
            command, cwd=directory, env=os.environ | SIDES[side], capture_output=True, text=True, check=False
        )
        if done.returncode != 0:
            raise SystemExit(done.stderr)

    table = TABLES[name]
    truth = write_files(table, args.data, directory)
    coordinator("init", "train.csv", "--label", table.label, "-o", "run.json")
    for seed in args.seeds:
        settings = ("train.strategy=auto", f"train.seed={seed}", *table.settings)
        options = [word for setting in settings for word in ("--set", setting)]
        for side in args.sides:
            out = f"{side} {seed}"
            coordinator("train", "run.json", "--out", out, "--standalone", "0", "--threads", "1", *options, side=side)
            coordinator("predict", out, "test.csv", "-o", f"{out}/predicted.csv")
            print(json.dumps({"table": name, "seed": seed, "side": side, **score(directory / out, truth)}), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", type=Path, default=Path("build"))
    parser.add_argument("--data", type=Path, default=Path("/usr/lib/R/site-library/mlbench/data"))
    parser.add_argument("--tables", nargs="+", choices=TABLES, default=list(TABLES))
    parser.add_argument("--sides", nargs="+", choices=SIDES, default=list(SIDES))
    parser.add_argument("--seeds", nargs="+", type=int, default=[1, 2, 3])
    args = parser.parse_args()
    for name in args.tables:
        with tempfile.TemporaryDirectory() as directory:
            measure(name, args, Path(directory))


if __name__ == "__main__":
    main()
