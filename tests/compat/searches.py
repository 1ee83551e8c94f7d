# SPDX-License-Identifier: MIT
"""The cases of releases 0.6.0 to 0.9.0 on searches, whose results have the same bytes on every machine."""

import functools
import hashlib
import itertools
import lzma
import sys
import zipfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import numpy as np
import products
from cases import STABLE, shape
from commands import exit_code
from workspace import Workspace

OBJECT_IDS = "0.8.0/data/object-ids.npy.xz"
SAME_VECTORS = {"named.csv": "a.npy", "shards": "b.npy", "objects.npz": "b.npy"}
SAME_VECTORS |= {"suspect.parquet": "suspect.npy", "numbered.csv": "numbered.npy"}
SUSPECT_TABLE = "0.8.0/data/suspect.parquet"
ROWS_AT_ONCE = 16
SEARCHES = {
    "top": "a.npy b.npy --top 2 --metric dot",
    "top_of_one": "b.npy --top 1 --metric euclidean --check",
    "within": "a.npy b.npy --within 0.62",
    "within_of_one": "b.npy --within 16 --metric euclidean",
}
SEARCHES_0_7_0 = {
    "text_ids": "named.csv b.npy --id-a name --top 2 --metric dot",
    "folder_with_ids": "shards --id id --within 16 --metric euclidean",
    "top_within": "b.npy --top 1 --within 18 --metric euclidean --check",
    "groups_of_equal_rows": "copies.npy --within 16 --metric euclidean --groups",
}
# Release 0.6.0 cut these into more tiles than later releases do, and stored no plan.
OLD_TILINGS = {
    "old_tiling": "tall.npy wide.npy --top 1 --metric dot",
    "old_tiling_of_one": "tall.npy --within 9 --metric euclidean",
}
# The release chose the ids of the first two by itself.
SEARCHES_0_8_0 = {
    "guessed_ids": "named.csv b.npy --top 2 --metric dot",
    "object_ids": "objects.npz --top 1 --within 18 --metric euclidean --check",
    **{name: SEARCHES_0_7_0[name] for name in ("folder_with_ids", "groups_of_equal_rows")},
    "old_tiling_of_one": OLD_TILINGS["old_tiling_of_one"],  # which it continued, and stopped again
}
SEARCHES_0_9_0 = ("guessed_ids", "within", "folder_with_ids", "top_within", "groups_of_equal_rows")
# Release 0.8.0 only warned of these, and today's refuses them as new jobs.
DOUBTFUL = {
    "suspect_column": "suspect.parquet --top 1 --metric euclidean",
    "header_of_numbers": "numbered.csv --top 1 --metric euclidean",
    "default_metric": "points.npy --within 0.99999",
}


def command(name: str) -> str:
    searches = SEARCHES | SEARCHES_0_7_0 | OLD_TILINGS | SEARCHES_0_8_0 | DOUBTFUL
    return f"nearest {searches[name]} -o {name}.npz --threads 1"


def use_python_readers(work: Workspace) -> None:
    """The Python package reads tables, and chooses and unpickles the ids, as under the `gradwire` command."""
    work.environment |= {
        "GRADWIRE_RECORDS_PYTHON": sys.executable,
        "PYTHONPATH": str(work.source / "python"),
        "PYTHONDONTWRITEBYTECODE": "1",
    }


def write_inputs(work: Workspace) -> None:
    for name, rows in (("a.npy", 3000), ("b.npy", 6000)):
        np.save(work.path / name, np.random.RandomState(rows).randint(-4, 5, (rows, 48)).astype("i1"))


def write_table(path: Path, id_name: str, ids: Sequence[object], vectors: np.ndarray) -> None:
    header = [id_name, *(f"x{column}" for column in range(vectors.shape[1]))]
    rows = ([row_id, *vector] for row_id, vector in zip(ids, vectors.tolist(), strict=True))
    path.write_text("".join(",".join(map(str, row)) + "\n" for row in (header, *rows)))


def write_records(work: Workspace) -> None:
    write_inputs(work)
    a, b = np.load(work.path / "a.npy"), np.load(work.path / "b.npy")
    write_table(work.path / "named.csv", "name", [f"doc-{row}" for row in range(len(a))], a)
    (work.path / "shards").mkdir()
    for index, rows in enumerate(np.split(np.arange(len(b)), 2)):
        write_table(work.path / f"shards/part-{index}.csv", "id", (10**12 - 7 * rows).tolist(), b[rows])
    np.save(work.path / "copies.npy", np.concatenate([b, b[::2]]))


def write_long_inputs(work: Workspace) -> None:
    for name, rows in (("tall.npy", 12400), ("wide.npy", 6200)):
        np.save(work.path / name, np.random.RandomState(rows).randint(-4, 5, (rows, 20)).astype("i1"))


def write_inputs_0_8_0(work: Workspace) -> None:
    """The bytes of objects.npz would depend on NumPy's version, so the pickled ids are a fixture."""
    write_records(work)
    write_long_inputs(work)
    members = {
        "vectors.npy": (work.path / "b.npy").read_bytes(),
        "ids.npy": lzma.decompress((work.path / OBJECT_IDS).read_bytes()),
    }
    with zipfile.ZipFile(work.path / "objects.npz", "w") as archive:
        for name, content in members.items():
            archive.writestr(zipfile.ZipInfo(name), content)


def write_doubtful_inputs(work: Workspace) -> None:
    """The Parquet file has the columns of suspect.npy.  Its bytes depend on PyArrow's version, so it is a fixture."""
    values = np.random.RandomState(1).randint(-4, 5, (6000, 20))
    np.save(work.path / "suspect.npy", np.c_[np.arange(len(values)), values[:, :7]])
    numbered = np.r_[[np.arange(1, 21)], values + 0.5]
    np.save(work.path / "numbered.npy", numbered)
    np.savetxt(work.path / "numbered.csv", numbered, "%g", ",")
    np.save(work.path / "points.npy", np.random.RandomState(2).randint(-999, 1000, (6000, 3)).astype("i2"))
    use_python_readers(work)


def unpack(work: Workspace, name: str, release: str) -> Path:
    directory = work.path / f"{name}.npz.partial"
    directory.mkdir()
    for packed in (work.path / release / "searches" / name).iterdir():
        (directory / packed.stem).write_bytes(lzma.decompress(packed.read_bytes()))
    return directory


def scores_by_numpy(work: Workspace, words: list[str]) -> Iterator[np.ndarray]:
    """Yields bands of rows.  A higher score is better, and a row does not match itself."""
    names = [word for word in words[1:3] if not word.startswith("-")]
    a, b = (np.load(work.path / SAME_VECTORS.get(name, name)).astype("f8") for name in (names[0], names[-1]))
    b_squares = (b * b).sum(1)
    for first in range(0, len(a), ROWS_AT_ONCE):
        band = a[first : first + ROWS_AT_ONCE]
        scores, squares = band @ b.T, (band * band).sum(1, keepdims=True)
        if "euclidean" in words:
            scores = -np.sqrt(squares + b_squares - 2 * scores)
        elif "dot" not in words:
            scores /= np.sqrt(squares * b_squares)
        if len(names) == 1:
            np.fill_diagonal(scores[:, first:], -np.inf)
        yield scores


@functools.cache
def matches_by_numpy(work: Workspace, name: str) -> tuple[np.ndarray, np.ndarray, np.ndarray]:
    """Returns the rows, the indices and the scores that a user sees, in the order of a result."""
    words = command(name).split()
    options = dict(itertools.pairwise(words))
    sign = -1 if "euclidean" in words else 1
    least = sign * float(options["--within"]) if "--within" in options else -np.inf
    parts = []
    for band, scores in enumerate(scores_by_numpy(work, words)):
        if "--top" in options:
            left, places = scores.copy(), []
            for _ in range(int(options["--top"])):
                places.append(left.argmax(1))  # Of equal scores, the first wins.
                left[range(len(left)), places[-1]] = -np.inf
            rows, indices = np.repeat(range(len(scores)), len(places)), np.column_stack(places).ravel()
        else:
            rows, indices = np.nonzero(scores >= least)
        found = scores[rows, indices]
        parts.append([part[found >= least] for part in (rows + band * ROWS_AT_ONCE, indices, sign * found)])
    rows, indices, found = map(np.concatenate, zip(*parts, strict=True))
    return rows, indices, found


def compare_with_numpy(work: Workspace, name: str) -> None:
    rows, indices, scores = matches_by_numpy(work, name)
    with np.load(work.path / f"{name}.npz") as result:
        if "--groups" in command(name):
            first_rows = np.arange(len(result["groups"]))
            while (first_rows[rows] != first_rows[indices]).any():
                np.minimum.at(first_rows, rows, first_rows[indices])
            assert np.array_equal(result["groups"], first_rows), name
            return
        if "indptr" in result:
            counts = np.diff(result["indptr"])
            found = np.repeat(range(len(counts)), counts), result["indices"], result["data"]
        else:
            is_used = result["indices"] >= 0
            found = np.nonzero(is_used)[0], result["indices"][is_used], result["scores"][is_used]
    assert np.array_equal(found[0], rows) and np.array_equal(found[1], indices), f"{name}: wrong matches"
    assert np.allclose(found[2], scores), f"{name}: wrong scores"


def complete(work: Workspace, name: str, nodes: int, directory: Path) -> dict[str, Any]:
    recorded, _ = products.blocks_of(directory)
    summary = work.result(f"{command(name)} --standalone {nodes}")
    assert summary["blocks_resumed"] == recorded, f"{name}: the journal records {recorded} tiles, but {summary}"
    assert not directory.exists(), f"{name}: {directory.name} remains"
    compare_with_numpy(work, name)
    return summary


def resume(work: Workspace, name: str, nodes: int, release: str = "0.6.0") -> dict[str, Any]:
    directory = unpack(work, name, release)
    status = work.result(f"status {name}.npz")
    summary = complete(work, name, nodes, directory)
    result = work.path / f"{name}.npz"
    digest = hashlib.sha256(result.read_bytes()).hexdigest()
    result.unlink()
    return {"status": status | shape({"advice": status["advice"]}), "matches": summary["matches"], "sha256": digest}


def unfinished_searches(work: Workspace) -> dict[str, Any]:
    write_inputs(work)
    return {f"{name} --standalone {nodes}": resume(work, name, nodes) for name in SEARCHES for nodes in (0, 2)}


def unfinished_searches_0_7_0(work: Workspace) -> dict[str, Any]:
    write_records(work)
    runs = ((name, nodes) for name in SEARCHES_0_7_0 for nodes in (0, 2))
    return {f"{name} --standalone {nodes}": resume(work, name, nodes, "0.7.0") for name, nodes in runs}


def found_matches(work: Workspace, name: str, nodes: int, release: str) -> dict[str, Any]:
    """Resumes a search.  Of its result, neither the file's bytes nor the scores' last bits count."""
    directory = unpack(work, name, release)
    status = work.result(f"status {name}.npz")
    seen = {key: status[key] for key in ("state", "step", "steps")}
    seen["matches"] = complete(work, name, nodes, directory)["matches"]
    with np.load(work.path / f"{name}.npz") as result:
        for key, array in result.items():
            if array.dtype.kind == "f":
                seen[key] = f"{array[np.isfinite(array)].sum(dtype='f8'):.4g}"
            else:
                seen[key] = hashlib.sha256(repr(array.tolist()).encode()).hexdigest()[:16]
    (work.path / f"{name}.npz").unlink()
    return seen


def old_tilings(work: Workspace) -> dict[str, Any]:
    write_long_inputs(work)
    return {name: found_matches(work, name, 2 * index, "0.6.0") for index, name in enumerate(OLD_TILINGS)}


def unfinished_searches_0_8_0(work: Workspace) -> dict[str, Any]:
    use_python_readers(work)
    write_inputs_0_8_0(work)
    return {name: found_matches(work, name, 2 * (index % 2), "0.8.0") for index, name in enumerate(SEARCHES_0_8_0)}


def unfinished_searches_0_9_0(work: Workspace) -> dict[str, Any]:
    use_python_readers(work)
    write_records(work)
    return {name: found_matches(work, name, 2 * (index % 2), "0.9.0") for index, name in enumerate(SEARCHES_0_9_0)}


def nearest(work: Workspace) -> dict[str, Any]:
    a = products.operand((6, 4), 7, "f4")
    np.save(work.path / "a.npy", a)
    np.savetxt(work.path / "a.csv", a, "%d", ",")
    seen = {}
    for line in (
        "a.npy --top 2",
        "a.npy --within 4 --metric euclidean",
        "a.npy a.csv --header-b yes --top 1 --metric dot --check",
        "a.npy a.npy --transpose-a --transpose-b --within 0.9 --metric cosine",
    ):
        summary = work.result(f"nearest {line} -o out.csv --standalone 0")
        seen[line] = shape(summary, {*STABLE, "dtype", "metric", "matches"}) | {"csv": work.text("out.csv")}
    for line in ("", "--top 6", "--within 2", "--top 1 --metric other"):
        seen[f"a.npy {line}"] = exit_code(work.coordinator(f"nearest a.npy {line} -o out.npz --standalone 0"))
    return seen


def search_service(work: Workspace) -> dict[str, Any]:
    return products.matrix_service(work, "search_client")
