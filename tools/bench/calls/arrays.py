# SPDX-License-Identifier: MIT
"""Products, means and searches on arrays in memory, against NumPy, faiss and SciPy's k-d tree."""

from collections.abc import Callable
from functools import partial
from typing import Any

import faiss
import numpy as np
from racing import Array, Case, Race, Setup, Side, are_close
from scipy.spatial import KDTree

import gradwire

TOP = 10
_CLUSTERS = 50
_FEW_QUERIES = 32
_TREE_WIDTH_MAX = 8


def _product(a: Array, b: Array, target: float = 1) -> Race:
    return Race(f"{a.shape} @ {b.shape}", lambda: gradwire.matmul(a, b), {"NumPy": lambda: a @ b}, are_close, target)


def square(setup: Setup, order: int, target: float = 1, dtype: str = "float32") -> Race:
    order = setup.size(order)
    return _product(setup.normal(order, order, dtype=dtype), setup.normal(order, order, dtype=dtype), target)


def shapes(setup: Setup, left: tuple[int, ...], right: tuple[int, ...]) -> Race:
    """Lengths up to 8 stay as they are."""
    sizes = {usual: setup.size(usual) if usual > 8 else usual for usual in sorted({*left, *right})}
    return _product(setup.normal(*map(sizes.__getitem__, left)), setup.normal(*map(sizes.__getitem__, right)))


def gram(setup: Setup, rows: int, columns: int) -> Race:
    x = setup.normal(setup.size(rows), setup.size(columns))
    return _product(x.T, x)


def gradient(setup: Setup) -> Race:
    batch = setup.size(128)
    return _product(setup.normal(batch, setup.size(784)).T, setup.normal(batch, setup.size(200)))


def slices(setup: Setup) -> Race:
    order = setup.size(64)
    return _product(setup.normal(200, 200)[:order, :order], setup.normal(200, 200)[:order, :order])


def numpy_mean(terms: list[Array], shares: Array) -> Array:
    """It sums in float32, whereas Gradwire sums in float64."""
    total: Array = terms[0] * shares[0]
    for term, share in zip(terms[1:], shares[1:], strict=True):
        total += term * share
    return total


def mean_of_arrays(setup: Setup, count: int, size: int) -> Race:
    size = setup.size(size)
    terms, shares = [setup.normal(size) for _ in range(count)], setup.rng.dirichlet(np.ones(count)).astype(np.float32)
    peers = {"NumPy": lambda: numpy_mean(terms, shares)}
    return Race(f"{count} arrays of {size:,}", lambda: gradwire.average(terms, shares), peers, are_close)


def mean_of_models(setup: Setup, count: int, entries: int, size: int, target: float = 1) -> Race:
    size = setup.size(size)
    models = [{f"layer{i}": setup.normal(size) for i in range(entries)} for _ in range(count)]
    shares = setup.rng.dirichlet(np.ones(count)).astype(np.float32)
    return Race(
        f"{count} models of {entries} x {size:,}",
        lambda: gradwire.average(models, shares),
        {"NumPy": lambda: {name: numpy_mean([model[name] for model in models], shares) for name in models[0]}},
        lambda ours, theirs: all(are_close(ours[name], theirs[name]) for name in theirs),
        target,
    )


def clustered(setup: Setup, width: int, *counts: int) -> list[Array]:
    centres = setup.normal(_CLUSTERS, width)
    return [centres[setup.rng.integers(_CLUSTERS, size=count)] + setup.normal(count, width) for count in counts]


def are_same_neighbours(a: Array, b: Array, metric: str, ours: Array, theirs: Array) -> bool:
    """A peer's rounding may decide a near tie, so this compares the scores of both choices in float64."""

    def scores(indices: Array) -> Array:
        queries, found = a[rows, None].astype(float), b[indices[rows]].astype(float)
        if metric == "cosine":
            return np.sort((queries * found).sum(axis=2) / np.linalg.norm(found, axis=2))
        return np.sort(((queries - found) ** 2).sum(axis=2))

    if ours.shape != theirs.shape:
        return False
    rows = (np.sort(ours) != np.sort(theirs)).any(axis=1)
    return not rows.any() or are_close(scores(ours), scores(theirs))


def with_faiss_kernels(search: Callable[[Array], Any], queries: int) -> dict[str, Callable[[Array], Array]]:
    """By default, a threshold chooses between these two. Without BLAS, many queries would take very long."""

    def with_threshold(threshold: int, batch: Array) -> Array:
        faiss.cvar.distance_compute_blas_threshold = threshold
        return np.asarray(search(batch)[1])

    without_blas = {"faiss": partial(with_threshold, 2**31 - 1)} if queries <= _FEW_QUERIES else {}
    return {"faiss with BLAS": partial(with_threshold, 0), **without_blas}


def search(
    setup: Setup, shape: tuple[int, int, int], top: int = TOP, metric: str = "cosine", target: float = 1
) -> Race:
    """`shape` has the queries, the rows and their width. For the cosine, the peers may assume rows of length 1."""
    queries, rows, width = shape
    queries = queries if queries <= _FEW_QUERIES else setup.size(queries)
    a, b = clustered(setup, width, queries, max(setup.size(rows), top + 1))
    if metric == "cosine":
        faiss.normalize_L2(b)
    kind = faiss.METRIC_INNER_PRODUCT if metric == "cosine" else faiss.METRIC_L2
    kernels = with_faiss_kernels(lambda batch: faiss.knn(batch, b, top, kind), queries)
    peers: dict[str, Side] = {name: partial(kernel, a) for name, kernel in kernels.items()}
    if metric == "cosine":
        peers["NumPy"] = lambda: np.argpartition(a @ b.T, -top)[:, -top:]
    elif top == 1:
        peers["NumPy"] = lambda: ((b**2).sum(axis=1) - a @ (2 * b.T)).argmin(axis=1, keepdims=True)
    if width <= _TREE_WIDTH_MAX and top > 1:
        peers["SciPy's k-d tree"] = lambda: KDTree(b).query(a, top)[1]
    return Race(
        f"top {top} of {len(b):,} x {width} for {queries:,}, {metric}",
        lambda: gradwire.nearest(a, b, top=top, metric=metric).indices,
        peers,
        partial(are_same_neighbours, a, b, metric),
        target,
    )


def pairs_within(setup: Setup, rows: int, width: int) -> Race:
    """All pairs of a matrix's own rows whose cosine is at least 0.9. A tenth of the rows are near copies."""
    (a,) = clustered(setup, width, setup.size(rows))
    copies = len(a) // 10
    a[:copies] = a[-copies:] + 0.1 * setup.normal(copies, width)
    faiss.normalize_L2(a)
    index = faiss.IndexFlatIP(width)
    index.add(a)

    def agree(ours: Any, theirs: tuple[Array, Array, Array]) -> bool:
        """The peer also finds each row itself."""
        starts, _, indices = theirs
        rows_of = np.arange(len(a)).repeat(np.diff(starts.astype(int)))
        expected = {(row, index) for row, index in zip(rows_of, indices, strict=True) if row != index}
        return set(zip(*ours.nonzero(), strict=True)) == expected

    peers = {"faiss": lambda: index.range_search(a, 0.9)}
    return Race(f"pairs among {len(a):,} x {width}", lambda: gradwire.nearest(a, within=0.9), peers, agree)


CASES: dict[str, dict[str, Case]] = {
    "matmul": {
        "order-100": partial(square, order=100, target=0.7),
        "order-300": partial(square, order=300),
        "order-700": partial(square, order=700, target=0.95),
        "order-1500": partial(square, order=1500, target=0.95),
        "float64": partial(square, order=700, target=0.95, dtype="float64"),
        "layer": partial(shapes, left=(128, 784), right=(784, 200)),
        "gradient": gradient,
        "slices": slices,
        "two-vectors": partial(shapes, left=(1_000_000,), right=(1_000_000,)),
        "matrix-vector": partial(shapes, left=(4000, 4000), right=(4000,)),
        "vector-matrix": partial(shapes, left=(4000,), right=(4000, 4000)),
        "tall-vector": partial(shapes, left=(200_000, 64), right=(64,)),
        "tall": partial(shapes, left=(200_000, 64), right=(64, 64)),
        "tall-thin": partial(shapes, left=(200_000, 32), right=(32, 4)),
        "long-inner": partial(shapes, left=(64, 200_000), right=(200_000, 64)),
        "few-columns": partial(shapes, left=(4000, 4000), right=(4000, 8)),
        "stack-3": partial(shapes, left=(100_000, 3, 3), right=(100_000, 3, 3)),
        "stack-32": partial(shapes, left=(2000, 32, 32), right=(2000, 32, 32)),
        "stack-256": partial(shapes, left=(96, 256, 64), right=(96, 64, 256)),
        "gram-30": partial(gram, rows=500_000, columns=30),
        "gram-300": partial(gram, rows=50_000, columns=300),
    },
    "average": {
        "small-arrays": partial(mean_of_arrays, count=2, size=200_000),
        "large-arrays": partial(mean_of_arrays, count=8, size=2_000_000),
        "small-model": partial(mean_of_models, count=4, entries=8, size=30_000),
        "many-entries": partial(mean_of_models, count=10, entries=160, size=2000),
        "many-models": partial(mean_of_models, count=100, entries=8, size=5000),
        "large-entries": partial(mean_of_models, count=4, entries=20, size=200_000, target=2),
    },
    "nearest": {
        "small": partial(search, shape=(1, 1000, 384)),
        "1-query": partial(search, shape=(1, 60_000, 384)),
        "4-queries": partial(search, shape=(4, 60_000, 384), target=1.2),
        "32-queries": partial(search, shape=(32, 30_000, 384), target=1.3),
        "wide": partial(search, shape=(300, 10_000, 1536), target=2),
        "within-small": partial(pairs_within, rows=500, width=128),
        "within-large": partial(pairs_within, rows=10_000, width=128),
        "3-values": partial(search, shape=(2000, 30_000, 3), metric="euclidean"),
        "8-values": partial(search, shape=(2000, 30_000, 8), metric="euclidean"),
        "top-91": partial(search, shape=(3000, 8000, 50), top=91, metric="euclidean"),
        "codebook": partial(search, shape=(20_000, 1024, 128), top=1, metric="euclidean"),
        "centres-8": partial(search, shape=(500_000, 16, 8), top=1, metric="euclidean"),
        "centres-128": partial(search, shape=(50_000, 16, 128), top=1, metric="euclidean"),
    },
}
