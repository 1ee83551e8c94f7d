#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""The CPU time of reading data: `init` on 100 MiB of CSV against pandas, and a folder of JPEG files against Pillow.

Each side is a whole process on one thread, and the best of a few rounds counts. pandas reads and describes the file.
A folder gets one epoch of a tiny model, whereas Pillow only decodes and resizes it, with `draft`. The files are
generated in DIRECTORY unless they are there. Needs pandas, pyarrow, Pillow, and the package in PYTHONPATH.
"""

import argparse
import json
import os
import resource
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow
import pyarrow.csv
from gradwire._native import program
from PIL import Image

sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "common"))
import tables

# Rows, columns of fractions, their decimals, and columns of categories.
TABLES = {
    "numeric": (700_000, 20, 4, 0),
    "mixed": (560_000, 20, 4, 6),
    "quoted": (800_000, 7, 2, 5),
    "long": (260_000, 20, 18, 0),
}
# Files, their width and height, and the side of the model's input.
FOLDERS = {"photos": (400, 1024, 768, 96), "camera": (24, 4032, 3024, 224)}
PANDAS = "import sys, pandas; pandas.read_csv(sys.argv[1]).describe(include='all')"
PILLOW = """import sys, pathlib, PIL.Image as Image
size = 2 * (int(sys.argv[2]),)
for path in pathlib.Path(sys.argv[1]).glob("*/*"):
    image = Image.open(path)
    image.draft("RGB", size)
    image.convert("RGB").resize(size, Image.BOX)
"""


def write_table(path: Path, name: str) -> None:
    rows, fractions, decimals, categories = TABLES[name]
    rng, is_quoted = np.random.default_rng(1), name == "quoted"
    columns: dict[str, Any] = {f"n{i}": rng.standard_normal(rows).round(decimals) for i in range(fractions)}
    for i in range(categories):
        words = [f"Town {j}, County {j % 7}" if is_quoted and i < 3 else f"kind{j}" for j in range(5 + 10 * i)]
        columns[f"c{i}"] = rng.choice(words, rows)
    is_positive = columns["n0"] * columns["n1"] + columns["n2"] > 0
    columns["y"] = np.where(is_positive, "yes", "no") if categories else is_positive.astype(int)
    options = pyarrow.csv.WriteOptions(quoting_style="all_valid" if is_quoted else "none")
    pyarrow.csv.write_csv(pyarrow.table(columns), path, options)


def write_folder(path: Path, name: str) -> None:
    count, width, height, _ = FOLDERS[name]
    rng = np.random.default_rng(1)
    for i in range(count):
        (path / str(i % 4)).mkdir(parents=True, exist_ok=True)
        coarse = Image.fromarray(rng.integers(0, 256, (height // 16, width // 16, 3), "u1"))
        coarse.resize((width, height), Image.Resampling.BICUBIC).save(path / f"{i % 4}/{i}.jpg", quality=90)


def seconds_of(command: list[Any]) -> float:
    environment = os.environ | {"OMP_NUM_THREADS": "1", "OPENBLAS_NUM_THREADS": "1", "GRADWIRE_CACHE": "off"}
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run(list(map(str, command)), env=environment, check=True, capture_output=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def measure(directory: Path, name: str, rounds: int) -> tables.Row:
    coordinator, config = program("coordinator"), directory / f"{name}.json"
    path = directory / (f"{name}.csv" if name in TABLES else name)
    if not path.exists():
        (write_table if name in TABLES else write_folder)(path, name)
    out, sides = directory / "out", dict[str, list[Any]]()
    if name in TABLES:
        sides["Gradwire"] = [coordinator, "init", path, "--label", "y", "-o", config]
        sides["Peer"] = [sys.executable, "-c", PANDAS, path]
    else:
        side = FOLDERS[name][-1]
        model = {"input": [3, side, side], "layers": ["global_pool", {"dense": 4}], "loss": "cross_entropy"}
        config.write_text(
            json.dumps({"model": model, "data": {"train": {"folder": str(path)}}, "train": {"epochs": 1, "batch": 8}})
        )
        sides["Gradwire"] = [coordinator, "train", config, "--standalone", 0, "--threads", 1, "--out", out]
        sides["Peer"] = [sys.executable, "-c", PILLOW, path, side]
    best = dict.fromkeys(sides, np.inf)
    for _ in range(rounds):
        shutil.rmtree(out, ignore_errors=True)
        if name in TABLES:
            config.unlink(missing_ok=True)
        for label, command in sides.items():
            best[label] = min(best[label], seconds_of(command))
    speed = best["Peer"] / best["Gradwire"]
    return {"Data": name, **{f"{label}, s": f"{own:.2f}" for label, own in best.items()}, "Speed": f"{speed:.2f}"}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path)
    parser.add_argument("--data", nargs="+", choices=[*TABLES, *FOLDERS], default=[*TABLES, *FOLDERS])
    parser.add_argument("--rounds", type=int, default=3, help="0 only generates the files")
    args = parser.parse_args()
    args.directory.mkdir(parents=True, exist_ok=True)
    tables.show("Reading data", (measure(args.directory.absolute(), name, args.rounds) for name in args.data))


if __name__ == "__main__":
    main()
