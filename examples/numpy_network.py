#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Trains a NumPy network with three hidden layers of 200 units through the matrix service.

Two replicas train on halves of the data. Every matrix product is computed by the service's nodes, and so is the
average of the replicas' weights after each round. See docs/guide/matmul.md.
"""
import argparse
import gzip
import itertools
import json
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, TypeAlias

import numpy as np
from numpy.typing import NDArray

import gradwire

Array: TypeAlias = NDArray[Any]
HIDDEN, REPLICAS, BATCH, STEPS_PER_ROUND = (200, 200, 200), 2, 250, 10
RATE, BETA1, BETA2 = 0.003, 0.9, 0.999


def read_idx(path: Path) -> Array:
    data = path.read_bytes() if path.exists() else gzip.decompress(path.with_suffix(".gz").read_bytes())
    return np.frombuffer(data, np.uint8, offset=4 + 4 * data[3]).reshape(int.from_bytes(data[4:8], "big"), -1)


def load(folder: Path, name: str) -> tuple[Array, Array]:
    images = read_idx(folder / f"{name}-images-idx3-ubyte").astype(np.float32) / 255
    return images, read_idx(folder / f"{name}-labels-idx1-ubyte").ravel()


class Replica:
    """A copy of the network with its own connection and Adam state. A layer's last row is its bias."""

    def __init__(self, socket: str, layers: list[Array]) -> None:
        self.cluster = gradwire.Cluster(socket, distribute=True)
        self.layers = layers
        self.moments = [np.zeros((2, *layer.shape), np.float32) for layer in layers]
        self.steps = 0
        self.traffic = np.zeros(3, np.int64)  # requests, blocks computed by nodes, bytes to and from nodes

    def counted(self, result: Array) -> Array:
        if report := self.cluster.last_report:
            self.traffic += (1, report.remote_blocks, report.bytes_sent + result.nbytes)
        return result

    def matmul(self, a: Array, b: Array) -> Array:
        return self.counted(self.cluster.matmul(a, b))

    def forward(self, x: Array) -> list[Array]:
        """The input, the hidden activations and the logits."""
        values = [x]
        for layer in self.layers:
            z = self.matmul(values[-1], layer[:-1]) + layer[-1]
            values.append(z if layer is self.layers[-1] else np.maximum(z, 0))
        return values

    def step(self, x: Array, labels: Array) -> None:
        *inputs, logits = self.forward(x)
        delta = np.exp(logits - logits.max(axis=1, keepdims=True))
        delta /= delta.sum(axis=1, keepdims=True)
        delta[np.arange(len(x)), labels] -= 1
        self.steps += 1
        rate = RATE * (1 - BETA2 ** self.steps) ** 0.5 / (1 - BETA1 ** self.steps)
        for i in reversed(range(len(self.layers))):
            gradient = np.vstack([self.matmul(inputs[i].T, delta), delta.sum(axis=0)]) / len(x)
            if i > 0:
                delta = self.matmul(delta, self.layers[i][:-1].T) * (inputs[i] > 0)
            mean, square = self.moments[i]
            mean += (1 - BETA1) * (gradient - mean)
            square += (1 - BETA2) * (gradient * gradient - square)
            self.layers[i] = self.layers[i] - rate * mean / (np.sqrt(square) + 1e-8)

    def train(self, x: Array, labels: Array) -> None:
        for first in range(0, len(x), BATCH):
            self.step(x[first:first + BATCH], labels[first:first + BATCH])


def train_round(replicas: list[Replica], x: Array, labels: Array) -> None:
    shares, first = np.array_split(x, REPLICAS), replicas[0]
    with ThreadPoolExecutor(REPLICAS) as pool:
        list(pool.map(Replica.train, replicas, shares, np.array_split(labels, REPLICAS)))
    layers = [first.counted(first.cluster.average(copies, [len(share) for share in shares]))
              for copies in zip(*(replica.layers for replica in replicas), strict=True)]
    for replica in replicas:
        replica.layers = list(layers)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("data", type=Path, help="a folder with MNIST's four IDX files")
    parser.add_argument("--socket", default="gradwire.sock")
    parser.add_argument("--accuracy", type=float, default=0.97, help="stop at this test accuracy")
    parser.add_argument("--epochs", type=int, default=20, help="or after this many epochs")
    args = parser.parse_args()
    (x, labels), (test_x, test_labels) = load(args.data, "train"), load(args.data, "t10k")
    rng = np.random.default_rng(1)
    layers = [rng.normal(0, (2 / inputs) ** 0.5, (inputs + 1, outputs)).astype(np.float32)
              for inputs, outputs in itertools.pairwise((x.shape[1], *HIDDEN, int(labels.max()) + 1))]
    replicas = [Replica(args.socket, list(layers)) for _ in range(REPLICAS)]
    started, size = time.monotonic(), REPLICAS * BATCH * STEPS_PER_ROUND
    for epoch in range(1, args.epochs + 1):
        for samples in np.split(rng.permutation(len(x)), range(size, len(x), size)):
            train_round(replicas, x[samples], labels[samples])
        accuracy = float(np.mean(replicas[0].forward(test_x)[-1].argmax(axis=1) == test_labels))
        requests, blocks, moved = np.sum([replica.traffic for replica in replicas], axis=0).tolist()
        print(json.dumps({"epoch": epoch, "accuracy": accuracy, "seconds": round(time.monotonic() - started, 2),
                          "requests": requests, "remote_blocks": blocks, "bytes": moved}), flush=True)
        if accuracy >= args.accuracy:
            break


if __name__ == "__main__":
    main()
