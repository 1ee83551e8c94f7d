# SPDX-License-Identifier: MIT
"""Inputs for the built-in jobs, and their results according to NumPy. Small integers make all sums exact."""

import json

import numpy as np
from join_case import JoinCase

TOP = 5
MATMUL = ("matmul", "a.npy", "b.npy", "--transpose-b", "-o", "c.npy")
NEAREST = ("nearest", "a.npy", "b.npy", "--metric", "dot", "--top", TOP, "-o", "best.npz")
DATA = {"images": "train.npz", "labels": "train.npz"}
CONFIG = {
    "model": {"input": [8], "layers": [{"dense": 16}, "relu", {"dense": 3}], "loss": "cross_entropy"},
    "data": {"train": DATA, "test": DATA},
    "train": {"epochs": 2, "batch": 32, "leaf": 4, "seed": 1, "optimizer": {"name": "sgd", "lr": 0.01}},
    "cluster": {"use_all_nodes": True},
}


class BuiltinCase(JoinCase):
    def setUp(self):
        super().setUp()
        self.write({"run.json": json.dumps(CONFIG)})
        self.home = self.root / "host"
        random = np.random.default_rng(0)
        a, b = random.integers(-9, 9, (2, 400, 60))
        self.product = a @ b.T
        np.save(self.home / "a.npy", a.astype("f4"))
        np.save(self.home / "b.npy", b.astype("f4"))
        np.savez(self.home / "train.npz", x=random.normal(size=(96, 8)), y=np.arange(96) % 3)

    def check_product(self):
        np.testing.assert_array_equal(np.load(self.home / "c.npy"), self.product)

    def check_neighbours(self):
        with np.load(self.home / "best.npz") as found:
            np.testing.assert_array_equal(found["indices"], np.argsort(-self.product, axis=1, kind="stable")[:, :TOP])

    def check_weights(self, out, *settings):
        """Compares them with those of a run in one process."""
        self.start("host", "train", "run.json", "--out", "alone", *settings).expect(0)
        own, alone = (json.loads((self.home / run / "summary.json").read_text()) for run in (out, "alone"))
        self.assertEqual(own["weights_xxh3"], alone["weights_xxh3"])
