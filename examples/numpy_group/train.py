# SPDX-License-Identifier: MIT
"""Trains a network with three hidden layers of 200 units in plain NumPy, on one machine or several.

Each rank takes steps on its own samples, and after each round the ranks average how their weights have changed.
See docs/guide/numpy.md.
"""

import argparse
import gzip
import itertools
import time
from pathlib import Path
from typing import Any, TypeAlias

import numpy as np
from numpy.typing import NDArray

import gradwire

Array: TypeAlias = NDArray[Any]
HIDDEN = (200, 200, 200)
WEIGHT_DECAY, WARMUP_STEPS = 5e-4, 100


def read_idx(path: Path) -> Array:
    data = path.read_bytes() if path.exists() else gzip.decompress(path.with_suffix(".gz").read_bytes())
    return np.frombuffer(data, np.uint8, offset=4 + 4 * data[3]).reshape(int.from_bytes(data[4:8], "big"), -1)


def load(folder: Path) -> tuple[Array, Array, Array, Array]:
    """Returns the standardized images and the labels, for training and for the test."""
    x, test_x = (read_idx(folder / f"{name}-images-idx3-ubyte").astype(np.float32) for name in ("train", "t10k"))
    y, test_y = (read_idx(folder / f"{name}-labels-idx1-ubyte").ravel() for name in ("train", "t10k"))
    mean, deviation = x.mean(axis=0), x.std()
    return (x - mean) / deviation, y, (test_x - mean) / deviation, test_y


def forward(layers: list[Array], x: Array) -> list[Array]:
    """Returns the input, the hidden activations and the logits. A layer's last row is its bias."""
    values = [x]
    for layer in layers:
        z = values[-1] @ layer[:-1] + layer[-1]
        values.append(z if layer is layers[-1] else np.maximum(z, 0))
    return values


def step(layers: list[Array], x: Array, y: Array, rate: float) -> None:
    """Takes one step of plain SGD on the cross-entropy."""
    *inputs, logits = forward(layers, x)
    delta = np.exp(logits - logits.max(axis=1, keepdims=True))
    delta /= delta.sum(axis=1, keepdims=True)
    delta[np.arange(len(x)), y] -= 1
    delta *= rate / len(x)
    for i in reversed(range(len(layers))):
        gradient, bias_gradient = inputs[i].T @ delta, delta.sum(axis=0)
        if i > 0:
            delta = (delta @ layers[i][:-1].T) * (inputs[i] > 0)
        layers[i][:-1] -= gradient
        layers[i][-1] -= bias_gradient


def layers_of(weights: Array, shapes: list[tuple[int, int]]) -> list[Array]:
    """Returns views of one vector, which a single all-reduce can send."""
    ends = np.cumsum([rows * columns for rows, columns in shapes])
    return [part.reshape(shape) for part, shape in zip(np.split(weights, ends[:-1]), shapes, strict=True)]


def train(group: gradwire.Group, x: Array, y: Array, args: argparse.Namespace) -> list[Array]:
    rng = np.random.default_rng(args.seed)  # All ranks draw the same weights and the same order.
    shapes = [(rows + 1, columns) for rows, columns in itertools.pairwise((x.shape[1], *HIDDEN, int(y.max()) + 1))]
    draws = [rng.normal(0, (2 / (rows - 1)) ** 0.5, rows * columns) for rows, columns in shapes]
    weights = np.concatenate(draws, dtype=np.float32)
    layers = layers_of(weights, shapes)
    order = np.concatenate([rng.permutation(len(x)) for _ in range(args.epochs)])
    steps = len(order) // (group.world_size * args.batch)
    batches = order[: steps * group.world_size * args.batch].reshape(steps, group.world_size, -1)[:, group.rank]

    # A mean of N ranks moves only as far as one of them, but has less noise. More momentum makes use of that.
    momentum = 1 - 0.4 / group.world_size**0.5
    start, previous = weights.copy(), weights.copy()
    for number, batch in enumerate(batches, 1):
        rate = args.rate * min(1, number / WARMUP_STEPS) * min(1, 2 * (1 - (number - 1) / steps))
        step(layers, x[batch], y[batch], rate)
        if (steps - number) % args.round == 0:
            change = weights - start  # It is small, so 8 bits are precise enough. The weights would need more.
            group.all_reduce(change, "avg", codec="int8", compress_totals=True)
            mean = (start + change) * (1 - WEIGHT_DECAY * rate * args.round)
            start, previous = mean + momentum * (mean - previous), mean
            weights[:] = start
    return layers_of(previous, shapes)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--data", type=Path, default="/usr/share/datasets/fashion-mnist", help="has four IDX files")
    parser.add_argument("--epochs", type=int, default=10)
    parser.add_argument("--batch", type=int, default=128, help="samples in a step of one rank")
    parser.add_argument("--rate", type=float, default=0.25)
    parser.add_argument("--round", type=int, default=30, help="steps between two averages")
    parser.add_argument("--seed", type=int, default=1)
    args = parser.parse_args()
    x, y, test_x, test_y = load(args.data)
    with gradwire.Group() as group:
        start = time.monotonic()
        layers = train(group, x, y, args)
        seconds = time.monotonic() - start
    if group.rank == 0:
        accuracy = np.mean(forward(layers, test_x)[-1].argmax(axis=1) == test_y)
        print(f"ranks={group.world_size} accuracy={accuracy:.4f} seconds={seconds:.2f}")


if __name__ == "__main__":
    main()
