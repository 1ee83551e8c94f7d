# SPDX-License-Identifier: MIT
"""`init` on a CSV file, against pandas, which reads and describes it."""

import os
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pyarrow
import pyarrow.csv
from racing import Case, Race, Setup, coordinator

pyarrow.set_cpu_count(1)


def table(setup: Setup, rows: int, fractions: int, decimals: int, categories: int = 0, is_quoted: bool = False) -> Race:
    rows = setup.size(rows, 300)
    columns: dict[str, Any] = {f"n{i}": setup.rng.standard_normal(rows).round(decimals) for i in range(fractions)}
    for i in range(categories):
        words = [f"Town {j}, County {j % 7}" if is_quoted and i < 3 else f"kind{j}" for j in range(5 + 10 * i)]
        columns[f"c{i}"] = setup.rng.choice(words, rows)
    is_positive = columns["n0"] * columns["n1"] + columns["n2"] > 0
    columns["y"] = np.where(is_positive, "yes", "no") if categories else is_positive.astype(int)
    options = pyarrow.csv.WriteOptions(quoting_style="all_valid" if is_quoted else "none")
    pyarrow.csv.write_csv(pyarrow.table(columns), "table.csv", options)

    def ours() -> str:
        Path("run.json").unlink(missing_ok=True)
        return coordinator("init table.csv --label y -o run.json")

    def peer(engine: str) -> Any:
        return pd.read_csv("table.csv", engine=engine).describe(include="all")

    def agree(report: str, description: Any) -> bool:
        counts = [f"c{i} ({description[f'c{i}']['unique']})" for i in range(categories)]
        shape = f"{description['y']['count']:.0f} rows, {description.shape[1]} columns"
        return all(text in report for text in (shape, *counts))

    peers = {"pandas": partial(peer, "c"), "pandas with PyArrow": partial(peer, "pyarrow")}
    return Race(f"{rows:,} x {len(columns)} in {os.path.getsize('table.csv') / 2**20:.1f} MiB", ours, peers, agree)


CASES: dict[str, dict[str, Case]] = {
    "init": {
        "small": partial(table, rows=2000, fractions=20, decimals=4, categories=6),
        "numeric": partial(table, rows=200_000, fractions=20, decimals=4),
        "mixed": partial(table, rows=160_000, fractions=20, decimals=4, categories=6),
        "quoted": partial(table, rows=240_000, fractions=7, decimals=2, categories=5, is_quoted=True),
        "17-digits": partial(table, rows=80_000, fractions=20, decimals=18),
    },
}
