# SPDX-License-Identifier: MIT
"""The calls of a `Cluster` on this machine, against NumPy and faiss's flat index. The service's time counts too."""

import itertools
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import faiss
import numpy as np
from arrays import TOP, are_same_neighbours, clustered, numpy_mean, with_faiss_kernels
from racing import Array, Case, Race, Setup, are_close

import gradwire

_WIDTH = 384
_BUILDING_CALLS = 12  # They build the 8-bit copy of a cached corpus.
_BATCHES = 16
_HALVES = np.array([0.5, 0.5], np.float32)


def _cluster(setup: Setup) -> gradwire.Cluster:
    return setup.enter_context(gradwire.Cluster.start(threads=1, progress=False))


def two_squares(setup: Setup, order: int, ours: Callable[..., Any], peer: Callable[[Array, Array], Array]) -> Race:
    order = setup.size(order)
    a, b = setup.normal(order, order), setup.normal(order, order)
    return Race(f"order {order:,}", partial(ours, _cluster(setup), a, b), {"NumPy": partial(peer, a, b)}, are_close)


def future_product(setup: Setup) -> Race:
    thread = setup.enter_context(ThreadPoolExecutor(1))
    return two_squares(
        setup,
        300,
        lambda cluster, a, b: cluster.matmul_async(a, b).result(),
        lambda a, b: thread.submit(np.matmul, a, b).result(),
    )


def store(setup: Setup) -> Race:
    cluster, a = _cluster(setup), setup.normal(setup.size(100_000), _WIDTH)
    x = setup.normal(_WIDTH)

    def ours() -> Array:
        cached = cluster.cache(a)
        product = cached.matvec(x)
        cached.release()
        return np.asarray(product)

    return Race(f"a copy of {a.shape}, and A x", ours, {"NumPy": lambda: a.copy() @ x}, are_close)


def cached_product(setup: Setup, order: int, columns: int, is_transposed: bool = False) -> Race:
    order = setup.size(order)
    a, x = setup.normal(order, order), setup.normal(order, columns).squeeze()
    cached = _cluster(setup).cache(a)
    factors = (cached.T, a.T) if is_transposed else (cached, a)
    return Race(f"{a.shape} @ {x.shape}", lambda: factors[0].dot(x), {"NumPy": lambda: factors[1] @ x}, are_close)


def cached_search(setup: Setup, rows: int, queries: int, metric: str = "euclidean", dtype: str = "float32") -> Race:
    """Successive calls have different queries. faiss always gets float32, and for the cosine rows of length 1."""
    asked, corpus = clustered(setup, _WIDTH, queries * _BATCHES, setup.size(rows))
    batches, cluster = np.split(asked, _BATCHES), _cluster(setup)
    cached = cluster.cache(corpus)
    if metric == "cosine":
        faiss.normalize_L2(corpus)
    index = faiss.IndexFlatIP(_WIDTH) if metric == "cosine" else faiss.IndexFlatL2(_WIDTH)
    index.add(corpus)

    def ours(batch: Array) -> Array:
        return np.asarray(cluster.nearest(batch.astype(dtype), cached, top=TOP, metric=metric).indices)

    def in_turn(search: Callable[[Array], Array]) -> Callable[[], Array]:
        upcoming = itertools.cycle(batches)
        return lambda: search(next(upcoming))

    for batch in batches[-_BUILDING_CALLS:]:
        ours(batch)
    peers = with_faiss_kernels(lambda batch: index.search(batch, TOP), queries)
    return Race(
        f"top {TOP} of {len(corpus):,} x {_WIDTH} for {queries}, {metric}",
        in_turn(ours),
        {name: in_turn(search) for name, search in peers.items()},
        partial(are_same_neighbours, batches[0], corpus, metric),
    )


CASES: dict[str, dict[str, Case]] = {
    "cluster": {
        "small-product": partial(two_squares, order=100, ours=gradwire.Cluster.matmul, peer=np.matmul),
        "large-product": partial(two_squares, order=1500, ours=gradwire.Cluster.matmul, peer=np.matmul),
        "future-product": future_product,
        "small-sum": partial(two_squares, order=100, ours=gradwire.Cluster.add, peer=np.add),
        "large-sum": partial(two_squares, order=3000, ours=gradwire.Cluster.add, peer=np.add),
        "difference": partial(two_squares, order=1000, ours=gradwire.Cluster.sub, peer=np.subtract),
        "mean": partial(
            two_squares,
            order=2000,
            ours=lambda cluster, *terms: cluster.average(terms),
            peer=lambda *terms: numpy_mean(list(terms), _HALVES),
        ),
    },
    "cached": {
        "store": store,
        "small-vector": partial(cached_product, order=500, columns=1),
        "vector": partial(cached_product, order=5000, columns=1),
        "transposed": partial(cached_product, order=5000, columns=1, is_transposed=True),
        "30-vectors": partial(cached_product, order=5000, columns=30),
        "small-corpus": partial(cached_search, rows=2000, queries=1, metric="cosine"),
        "1-query": partial(cached_search, rows=100_000, queries=1, metric="cosine"),
        "float64-query": partial(cached_search, rows=100_000, queries=1, dtype="float64"),
        "10-queries": partial(cached_search, rows=100_000, queries=10),
        "200-queries": partial(cached_search, rows=100_000, queries=200),
    },
}
