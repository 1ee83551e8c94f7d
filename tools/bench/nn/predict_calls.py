#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""The speed of `predict` in Python over that of scikit-learn's MLPClassifier, with the same hidden layers.

Both sides get float32, run on one core and take turns. With its default preprocessing, `Classifier` gives each of
these columns 17 inputs, so its network is larger than the peer's. Needs scikit-learn, pandas, and the package in
PYTHONPATH.
"""

import functools
import os
import pathlib
import sys
import time
import timeit
import warnings
from collections.abc import Callable
from typing import Any

import numpy as np
import pandas as pd
from sklearn.neural_network import MLPClassifier

import gradwire
from gradwire.layers import dense, relu
from gradwire.sklearn import Classifier

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parents[1] / "common"))
import tables

ROUNDS = 7
TRAINING_ROWS = 1000
CALLS = {1: 200, 20000: 2}  # in a round, by the number of rows


def cpu_seconds(predict: Callable[[Any], object], x: Any) -> float:
    return timeit.timeit(functools.partial(predict, x), timer=time.process_time, number=CALLS[len(x)])


def compare(ours: Any, x: Any, y: Any) -> dict[str, str]:
    peer = MLPClassifier((128, 128), max_iter=1).fit(x[:TRAINING_ROWS], y)
    ours.fit(x[:TRAINING_ROWS], y)
    speeds = {}
    for rows in CALLS:
        ours.predict(x[:rows])
        ratios = [cpu_seconds(peer.predict, x[:rows]) / cpu_seconds(ours.predict, x[:rows]) for _ in range(ROUNDS)]
        speeds[f"{rows:,} rows"] = tables.spread(ratios, 2)
    return speeds


def main() -> None:
    if os.environ.get("OMP_NUM_THREADS") != "1":
        sys.exit("set OMP_NUM_THREADS=1, so that NumPy starts no threads")
    warnings.simplefilter("ignore")  # Neither side trains to the end.
    x = np.random.default_rng(1).standard_normal((max(CALLS), 50), np.float32)
    y = x[:TRAINING_ROWS, :4].argmax(1)
    layers = [dense(128), relu(), dense(128), relu(), dense(4)]
    without_bins = {"model.layers": layers, "data.columns.binned": []}
    cases = {
        "Model": (gradwire.Model(50, layers), x),
        "Classifier without bins": (Classifier(epochs=1, settings=without_bins), x),
        "the same on a data frame": (Classifier(epochs=1, settings=without_bins), pd.DataFrame(x).add_prefix("x")),
        "Classifier": (Classifier(epochs=1, settings={"model.layers": layers}), x),
    }
    tables.show("Speed over MLPClassifier's", [{"case": name} | compare(*case, y) for name, case in cases.items()])


if __name__ == "__main__":
    main()
