# SPDX-License-Identifier: MIT
"""Compares gradwire.matmul, average and nearest with NumPy and faiss, on arrays in memory and one thread.

Every answer is checked. The sides alternate, and the speed is the peer's CPU time divided by Gradwire's. The mean in
NumPy is a loop in float32, and the search is the faster of faiss and an argmin over a product.
If OpenBLAS does not recognize the CPU, set OPENBLAS_CORETYPE to its best kernel, which then applies to both sides.
Needs a release build, an idle machine, and: pip install -r tools/bench/matmul/requirements.txt
"""

import argparse
import functools
import statistics
import time
from collections.abc import Callable, Iterator
from typing import Any

import environment

# isort: split
import faiss
import gradwire
import numpy as np
import tables
from numpy.typing import NDArray

_ROUND_S = 0.01  # of one side
_Shape = tuple[int, ...]
_Case = tuple[str, Callable[[], Any], list[Callable[[], Any]]]  # its name, Gradwire and the peers

# None stands for the transpose of the other factor.
_PRODUCTS: dict[str, list[tuple[_Shape | None, _Shape]]] = {
    "square": [((n, n), (n, n)) for n in (64, 200, 1000, 2000)],
    "vector": [((4000, 4000), (4000,)), ((4000,), (4000, 4000)), ((200000, 64), (64,))],
    "thin": [
        ((200000, 64), (64, 64)),
        ((200000, 32), (32, 4)),
        ((64, 200000), (200000, 64)),
        ((4000, 4000), (4000, 8)),
        ((4000, 4000), (4000, 30)),
        ((128, 784), (784, 200)),
        ((500, 500), (500, 500)),
        ((2000, 32, 32), (2000, 32, 32)),
        ((100000, 3, 3), (100000, 3, 3)),
        ((96, 256, 64), (96, 64, 256)),
        (None, (50000, 300)),
        (None, (500000, 30)),
    ],
}
_rng = np.random.default_rng(1)


def _random(shape: _Shape) -> NDArray[Any]:
    return _rng.random(shape, np.float32) - 0.5


def _products(suite: str) -> Iterator[_Case]:
    for left, right in _PRODUCTS[suite]:
        b = _random(right)
        a = _random(left) if left else b.T
        yield (
            f"{left or 'X.T'} @ {right}",
            functools.partial(gradwire.matmul, a, b),
            [functools.partial(np.matmul, a, b)],
        )


def _numpy_mean(terms: list[NDArray[Any]], weights: list[float]) -> NDArray[Any]:
    total = terms[0] * weights[0]
    for term, weight in zip(terms[1:], weights[1:], strict=True):
        total += term * weight
    return total


def _averages() -> Iterator[_Case]:
    for size, count in (200_000, 2), (200_000, 8), (1_000_000, 8), (5_000_000, 2), (2_000_000, 16):
        arguments = [_random((size,)) for _ in range(count)], [1 / count] * count
        ours, theirs = functools.partial(gradwire.average, *arguments), functools.partial(_numpy_mean, *arguments)
        yield f"{count} x {size:,}", ours, [theirs]


def _search(rows: int, width: int) -> _Case:
    x, centres = _random((rows, width)), _random((16, width))
    peers = [
        lambda: faiss.knn(x, centres, 1)[1][:, 0],
        lambda: ((centres**2).sum(axis=1) - x @ (2 * centres.T)).argmin(axis=1),
    ]
    name = f"{rows:,} x {width} among 16"
    return name, lambda: gradwire.nearest(x, centres, top=1, metric="euclidean").indices[:, 0], peers


def _cases(suite: str) -> Iterator[_Case]:
    if suite == "nearest":
        return (_search(rows, width) for rows, width in ((500_000, 8), (100_000, 32), (50_000, 128)))
    return _averages() if suite == "average" else _products(suite)


def _seconds(call: Callable[[], Any], count: int) -> float:
    start = time.process_time()
    for _ in range(count):
        call()
    return (time.process_time() - start) / count


def _race(case: _Case, rounds: int) -> dict[str, object]:
    name, ours, peers = case
    found = ours()
    for expected in (peer() for peer in peers):
        if found.dtype.kind == "i":  # The peers round to float32, which may decide a near tie.
            assert np.mean(found != expected) < 1e-4, name
        else:
            assert np.abs(found - expected).max() <= 1e-4 * np.abs(expected).max(), name
    counts = {side: max(1, int(_ROUND_S / _seconds(side, 1))) for side in (ours, *peers)}
    times = [[_seconds(side, count) for side, count in counts.items()] for _ in range(rounds)]
    speeds = [min(theirs) / own for own, *theirs in times]
    return {
        "Case": name,
        "ms": f"{1e3 * statistics.median(t[0] for t in times):.3g}",
        "Speed": tables.spread(speeds, 2),
    }


def main() -> None:
    suites = [*_PRODUCTS, "average", "nearest"]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--suites", nargs="+", choices=suites, default=suites)
    parser.add_argument("--rounds", type=environment.count, default=5)
    options = parser.parse_args()
    for suite in options.suites:
        tables.show(suite, [_race(case, options.rounds) for case in _cases(suite)])


if __name__ == "__main__":
    environment.run(main)
