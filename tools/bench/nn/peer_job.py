# SPDX-License-Identifier: MIT
"""What a configuration from workloads.py means for a peer: its samples, their order and the learning rates."""

import gzip
import math
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
from records import Record

Array = npt.NDArray[Any]


def _read_array(path: str) -> Array:
    """Reads a .npy file, or the bytes of a gzipped IDX file."""
    if path.endswith(".npy"):
        return np.load(path)
    content = gzip.decompress(Path(path).read_bytes())
    rank = content[3]
    return np.frombuffer(content, np.uint8, offset=4 + 4 * rank)


class Job(NamedTuple):
    model: str
    config: Record
    exported: Path  # For inference, this directory has model.onnx and values.f32.

    def sample_shape(self) -> tuple[int, ...]:
        shape = self.config["model"]["input"]
        return (1, *shape) if len(shape) == 2 else tuple(shape)

    def batch_shape(self) -> tuple[int, ...]:
        return (self.config["train"]["batch"], *self.sample_shape())

    def training_data(self) -> tuple[Array, Array]:
        """Returns the samples and labels. A peer normalizes them only here, although Gradwire does so in each step."""
        files, normalize = self.config["data"]["train"], self.config["data"]["normalize"]
        samples = _read_array(files["images"]).astype(np.float32).reshape(-1, *self.sample_shape())
        samples *= normalize["scale"] / normalize["deviation"]
        samples -= normalize["mean"] / normalize["deviation"]
        return samples, _read_array(files["labels"]).astype(np.int64)

    def steps(self, samples: int) -> Iterator[tuple[Array, float]]:
        """Yields the numbers of each step's samples, and its learning rate."""
        train = self.config["train"]
        rng, batches = np.random.default_rng(1), samples // train["batch"]
        rate, total = train["optimizer"]["lr"], batches * train["epochs"]
        is_linear = train["optimizer"]["schedule"] == "linear"
        for first in range(0, total, batches):
            order = rng.permutation(samples)[: batches * train["batch"]].reshape(batches, -1)
            for step, ids in enumerate(order, first):
                yield ids, rate * (1 - step / total) if is_linear else rate

    def inference_samples(self) -> Array:
        values = np.fromfile(self.exported / "values.f32", np.float32)
        return values[-math.prod(self.batch_shape()) :].reshape(self.batch_shape()).copy()
