# SPDX-License-Identifier: MIT
"""`matmul` and `nearest` from files to a file, against a script with PyArrow and NumPy or faiss."""

import json
import os
from collections.abc import Callable
from functools import partial

import faiss
import numpy as np
import pyarrow
import pyarrow.csv
import pyarrow.json
import pyarrow.parquet
from racing import Array, Case, Race, Setup, are_close, coordinator, gradwire_command

_WIDTH = 384

pyarrow.set_cpu_count(1)


def _command(words: str, out: str) -> str:
    coordinator(f"{words} -o {out} --standalone 0 --threads 1")
    return out


def read_csv(path: str, has_header: bool = True) -> Array:
    options = pyarrow.csv.ReadOptions(use_threads=False, autogenerate_column_names=not has_header)
    return np.column_stack(pyarrow.csv.read_csv(path, options).columns)


def write_csv(path: str, columns: list[Array], names: list[str] | None = None) -> str:
    table = pyarrow.table(columns, names or [str(i) for i in range(len(columns))])
    pyarrow.csv.write_csv(table, path, pyarrow.csv.WriteOptions(include_header=bool(names)))
    return path


def product(setup: Setup, rows: int, source: str, suffix: str, target: float = 1) -> Race:
    a = setup.rng.random((setup.size(rows), setup.size(200)), np.float32)
    if source == "a.csv":
        np.savetxt(source, a, "%.6f", ",")
    else:
        np.save(source, a)

    def read(path: str) -> Array:
        return read_csv(path, has_header=False) if path.endswith(".csv") else np.load(path)

    def peer() -> str:
        factor = read(source)
        if suffix == "csv":
            return write_csv("peer.csv", list(factor @ factor.T))  # It is symmetric, so its rows are its columns.
        np.save("peer.npy", factor @ factor.T)
        return "peer.npy"

    return Race(
        f"A A' of {a.shape} in {source}",
        lambda: _command(f"matmul {source} {source} --transpose-b", f"ours.{suffix}"),
        {"NumPy and PyArrow" if suffix == "csv" else "NumPy": peer},
        lambda ours, theirs: are_close(read(ours), read(theirs)),
        target,
    )


def neighbours(setup: Setup, rows: int, top: int, target: float = 1) -> Race:
    rows = max(setup.size(rows), top + 1)
    np.save("rows.npy", setup.normal(rows, 64))

    def peer() -> str:
        corpus = np.load("rows.npy")
        faiss.normalize_L2(corpus)
        scores, indices = faiss.knn(corpus, corpus, top + 1, faiss.METRIC_INNER_PRODUCT)
        columns = [np.arange(rows).repeat(top), indices[:, 1:].ravel(), scores[:, 1:].ravel()]
        return write_csv("peer.csv", columns, ["row", "index", "score"])

    def agree(*paths: str) -> bool:
        """The peer's rounding may swap the indices of a near tie."""
        ours, theirs = map(read_csv, paths)
        return are_close(ours[:, 2], theirs[:, 2]) and np.mean(ours[:, :2] == theirs[:, :2]) > 0.99

    ours = partial(_command, f"nearest rows.npy --top {top}", "ours.csv")
    return Race(f"top {top} among {rows:,} x 64", ours, {"faiss and PyArrow": peer}, agree, target)


def _vectors(table: pyarrow.Table) -> Array:
    return np.asarray(table["embedding"].combine_chunks().flatten()).reshape(-1, _WIDTH)


def _write_corpus(path: str, rows: Array) -> Callable[[], Array]:
    """Returns the peer's reader."""
    if path.endswith(".jsonl"):
        with open(path, "w") as file:
            for i, row in enumerate(rows.tolist()):
                print(json.dumps({"id": f"doc-{i}", "embedding": row}), file=file)
        return lambda: _vectors(pyarrow.json.read_json(path, pyarrow.json.ReadOptions(use_threads=False)))
    if path.endswith(".csv"):
        write_csv(path, list(rows.T), [f"x{i}" for i in range(_WIDTH)])
        return lambda: read_csv(path)
    if path.endswith(".parquet"):
        column = pyarrow.FixedSizeListArray.from_arrays(rows.ravel(), _WIDTH)
        pyarrow.parquet.write_table(pyarrow.table({"embedding": column}), path)
        return lambda: _vectors(pyarrow.parquet.read_table(path, use_threads=False))
    np.save(path, rows)
    return lambda: np.load(path, mmap_mode="r")


def corpus(setup: Setup, rows: int, suffix: str, target: float = 1) -> Race:
    """With one query, reading decides. The command is Python's, which reads more formats than the coordinator."""
    path, values = f"rows.{suffix}", setup.normal(setup.size(rows), _WIDTH)
    np.save("query.npy", values[-2:-1] + 0.1)
    read = _write_corpus(path, values)

    def ours() -> int:
        gradwire_command(f"nearest query.npy {path} --top 1 -o best.npz")
        return int(np.load("best.npz")["indices"].item())

    def peer() -> int:
        vectors, query = read(), np.load("query.npy")[0]
        return int(np.argmax(vectors @ query / np.sqrt(np.einsum("ij,ij->i", vectors, vectors))))

    size = f"{len(values):,} x {_WIDTH} in {os.path.getsize(path) / 2**20:.0f} MiB"
    return Race(size, ours, {"NumPy" if suffix == "npy" else "PyArrow": peer}, int.__eq__, target)


CASES: dict[str, dict[str, Case]] = {
    "write": {
        "product": partial(product, rows=1000, source="a.npy", suffix="csv", target=1.5),
        "product-of-csv": partial(product, rows=1000, source="a.csv", suffix="csv", target=1.5),
        "npy-product": partial(product, rows=4000, source="a.npy", suffix="npy"),
        "neighbours": partial(neighbours, rows=10_000, top=50, target=1.5),
    },
    "corpus": {
        "jsonl": partial(corpus, rows=8000, suffix="jsonl", target=0.8),
        "csv": partial(corpus, rows=8000, suffix="csv"),
        "parquet": partial(corpus, rows=40_000, suffix="parquet", target=0.9),
        "npy": partial(corpus, rows=100_000, suffix="npy"),
    },
}
