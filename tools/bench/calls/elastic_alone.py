# SPDX-License-Identifier: MIT
"""A step of NumPy's `Elastic` without peers, against a plain loop that adds up the same parts in place.

The networks are those of examples/numpy_elastic/train.py. Both sides see the same rows, so their weights must agree.
"""

import itertools
import runpy
import time
from collections.abc import Callable
from functools import partial
from typing import Any

import numpy as np
from racing import ROOT, Array, Case, Race, Setup, Timed

import gradwire

_EXAMPLE = runpy.run_path(str(ROOT / "examples/numpy_elastic/train.py"))
_flat = itertools.chain.from_iterable


class _Training:
    def __init__(self, sizes: tuple[int, ...]) -> None:
        self.layers = _EXAMPLE["new_layers"](sizes, 1)
        self.velocities = [[np.zeros_like(array) for array in layer] for layer in self.layers]
        self.backpropagate: Callable[[Array, Array], Any] = partial(_EXAMPLE["backpropagate"], self.layers)
        self._ends_s: list[float] = []

    def update(self, gradient: Any, _step: int = 0) -> None:
        _EXAMPLE["descend"](self.layers, self.velocities, gradient, 1e-3)
        self._ends_s.append(time.process_time())

    def timed(self) -> Timed:
        """The median step of the second half, and the first layer's weights."""
        return Timed(float(np.median(np.diff(self._ends_s[len(self._ends_s) // 2 :]))), self.layers[0][0])


def step(setup: Setup, sizes: tuple[int, ...], part: int, parts: int, steps: int) -> Race:
    sizes = (*map(setup.size, sizes[:-1]), sizes[-1])
    batch, steps = part * parts, 4 if setup.is_trial else steps
    x = setup.rng.random((batch * steps, sizes[0]), np.float32)
    y = setup.rng.integers(sizes[-1], size=len(x))

    def elastic() -> Timed:
        own = _Training(sizes)
        with gradwire.Elastic(own.layers, own.update, state=own.velocities, checkpoint=False, progress=False) as run:
            for samples, labels in run.batches((x, y), batch=batch, micro_batch=part, shuffle=False):
                run.step(*own.backpropagate(samples, labels))
        return own.timed()

    def plain() -> Timed:
        own = _Training(sizes)
        for first, *others in np.arange(len(x)).reshape(steps, parts, part):
            total = own.backpropagate(x[first], y[first])[1]
            for rows in others:
                for array, term in zip(_flat(total), _flat(own.backpropagate(x[rows], y[rows])[1]), strict=True):
                    array += term
            if others:
                for array in _flat(total):
                    array /= parts
            own.update(total)
        return own.timed()

    size = f"{'-'.join(map(str, sizes))}, {parts} x {part} samples"
    return Race(size, elastic, {"a plain loop": plain}, partial(np.allclose, atol=1e-3), 0.95)


CASES: dict[str, dict[str, Case]] = {
    "elastic": {
        "tiny": partial(step, sizes=(784, 30, 10), part=10, parts=1, steps=500),
        "one-part": partial(step, sizes=(784, 200, 200, 200, 10), part=32, parts=1, steps=100),
        "small-parts": partial(step, sizes=(784, 200, 200, 200, 10), part=32, parts=4, steps=60),
        "large-parts": partial(step, sizes=(784, 200, 200, 200, 10), part=128, parts=4, steps=24),
        "wide": partial(step, sizes=(784, 2048, 2048, 10), part=32, parts=4, steps=6),
    },
}
