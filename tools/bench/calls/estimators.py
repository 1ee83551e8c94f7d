# SPDX-License-Identifier: MIT
"""Gradwire's estimators with their defaults, against scikit-learn's with the same hidden layers."""

from functools import partial
from typing import Any

import numpy as np
import pandas as pd
from racing import Array, Case, Race, Setup
from sklearn.datasets import make_classification
from sklearn.neural_network import MLPClassifier

from gradwire.sklearn import Classifier

_HIDDEN = (128, 128)
_TEST_ROWS = 20_000


def _table(setup: Setup, rows: int, columns: int) -> tuple[Array, Array, Array, Array]:
    """Returns the samples and classes for training, and for the test."""
    rows, seed = setup.size(rows, 300), setup.rng.integers(2**31)
    total = rows + setup.size(_TEST_ROWS)
    x, y = make_classification(total, columns, n_informative=columns // 2, n_classes=3, random_state=seed)
    return x[:rows].astype(np.float32), y[:rows], x[rows:].astype(np.float32), y[rows:]


def _margin(setup: Setup) -> float:
    """How far our score may be below the peer's."""
    return 0.2 if setup.is_trial else 0.01


def fit(setup: Setup, rows: int, columns: int, target: float = 1) -> Race:
    x, y, *test = _table(setup, rows, columns)
    peer = MLPClassifier(_HIDDEN, early_stopping=True, random_state=0)
    return Race(
        f"{len(x):,} x {columns}",
        lambda: Classifier().fit(x, y),
        {"MLPClassifier": lambda: peer.fit(x, y)},
        lambda ours, theirs: ours.score(*test) >= theirs.score(*test) - _margin(setup),
        target,
        lambda model: f"accuracy {model.score(*test):.3f}",
    )


def predict(setup: Setup, rows: int, columns: int, target: float = 1, as_frame: bool = False) -> Race:
    """Both models train only briefly, and must then classify most rows alike."""
    tables: list[Any] = list(_table(setup, 12_000, columns)[:3])
    x, y, test = tables
    if as_frame:
        x, test = (pd.DataFrame(part).add_prefix("x") for part in (x, test))
    ours, peer = Classifier(epochs=5).fit(x, y), MLPClassifier(_HIDDEN, max_iter=5, random_state=0).fit(x, y)
    classes, asked = ours.predict(test), test[:rows] if rows == 1 else test
    agreement = np.mean(classes == peer.predict(test))
    return Race(
        f"{len(asked):,} x {columns}",
        lambda: ours.predict(asked),
        {"MLPClassifier": lambda: peer.predict(asked)},
        lambda found, _: np.array_equal(found, classes[: len(asked)]) and (setup.is_trial or agreement > 0.7),
        target,
    )


CASES: dict[str, dict[str, Case]] = {
    "fit": {
        "20-columns": partial(fit, rows=5000, columns=20),
        "50-columns": partial(fit, rows=12_000, columns=50, target=3),
    },
    "predict": {
        "one-row": partial(predict, rows=1, columns=50),
        "20-columns": partial(predict, rows=_TEST_ROWS, columns=20),
        "50-columns": partial(predict, rows=_TEST_ROWS, columns=50, target=2),
        "data-frame": partial(predict, rows=_TEST_ROWS, columns=50, as_frame=True),
    },
}
