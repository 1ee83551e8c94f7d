# SPDX-License-Identifier: MIT
"""Gradwire's estimators with their defaults, against scikit-learn's with the same hidden layers."""

from functools import partial
from typing import Any

import numpy as np
import pandas as pd
from racing import Array, Case, Race, Setup, are_close
from sklearn import neighbors
from sklearn.datasets import make_classification, make_friedman1
from sklearn.neural_network import MLPClassifier, MLPRegressor

from gradwire.sklearn import Classifier, KNeighborsTransformer, Regressor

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


def _regression(setup: Setup) -> tuple[Array, Array, Array, Array]:
    """The targets are standardized, as the peer needs."""
    rows = setup.size(5000, 300)
    x, y = make_friedman1(rows + setup.size(_TEST_ROWS), 20, noise=1, random_state=setup.rng.integers(2**31))
    x, y = ((x - 0.5) * 12**0.5).astype(np.float32), ((y - y.mean()) / y.std()).astype(np.float32)
    return x[:rows], y[:rows], x[rows:], y[rows:]


def fit_regressor(setup: Setup) -> Race:
    x, y, *test = _regression(setup)
    peer = MLPRegressor(hidden_layer_sizes=_HIDDEN, early_stopping=True, random_state=0)
    return Race(
        f"{len(x):,} x {x.shape[1]}",
        lambda: Regressor().fit(x, y),
        {"MLPRegressor": lambda: peer.fit(x, y)},
        lambda ours, theirs: ours.score(*test) >= theirs.score(*test) - _margin(setup),
        describe=lambda model: f"R2 {model.score(*test):.3f}",
    )


def predict_regressor(setup: Setup) -> Race:
    x, y, test, expected = _regression(setup)
    ours = Regressor().fit(x, y)
    peer = MLPRegressor(hidden_layer_sizes=_HIDDEN, early_stopping=True, random_state=0).fit(x, y)
    return Race(
        f"{len(test):,} x {x.shape[1]}",
        lambda: ours.predict(test),
        {"MLPRegressor": lambda: peer.predict(test)},
        lambda own, theirs: np.mean((own - expected) ** 2 - (theirs - expected) ** 2) <= _margin(setup),
    )


def fit_ten_epochs(setup: Setup, rows: int, columns: int) -> Race:
    """Both have the same layers, batch and epochs. Gradwire holds out a fifth of the rows, and so the peer may too."""
    hidden, classes, epochs, batch = 50, 10, 10, 200
    rows = setup.size(rows, 300)
    y = setup.rng.integers(classes, size=2 * rows)
    x = setup.rng.integers(256, size=(2 * rows, columns)) / 255
    x[:, : 2 * classes] += np.eye(classes).repeat(2, axis=1)[y]
    test, x, y = (x[rows:], y[rows:]), x[:rows], y[:rows]
    settings = {"model.layers": [{"dense": hidden}, "relu", {"dense": classes}], "train.stop.patience": epochs}
    peer = partial(MLPClassifier, (hidden,), max_iter=epochs, batch_size=batch, n_iter_no_change=epochs, random_state=0)
    peers = {
        "MLPClassifier": lambda: peer().fit(x, y),
        "MLPClassifier with that split": lambda: peer(early_stopping=True, validation_fraction=0.2).fit(x, y),
    }
    return Race(
        f"{rows:,} x {columns} in float64",
        lambda: Classifier(epochs=epochs, batch=batch, settings=settings).fit(x, y),
        peers,
        lambda ours, theirs: ours.score(*test) >= theirs.score(*test) - _margin(setup),
        describe=lambda model: f"accuracy {model.score(*test):.3f}",
    )


def graph(setup: Setup, rows: int, columns: int) -> Race:
    x = setup.normal(setup.size(rows), columns)
    peers = {"scikit-learn": lambda: neighbors.KNeighborsTransformer(n_neighbors=15).fit_transform(x)}
    return Race(
        f"15 neighbours among {len(x):,} x {columns}",
        lambda: KNeighborsTransformer(n_neighbors=15).fit_transform(x),
        peers,
        lambda *graphs: are_close(*(np.sort(each.data.reshape(len(x), -1)) ** 2 for each in graphs)),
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
        "regressor": fit_regressor,
        "small": partial(fit_ten_epochs, rows=1000, columns=20),
        "pixels": partial(fit_ten_epochs, rows=10_000, columns=784),
    },
    "predict": {
        "one-row": partial(predict, rows=1, columns=50),
        "20-columns": partial(predict, rows=_TEST_ROWS, columns=20),
        "50-columns": partial(predict, rows=_TEST_ROWS, columns=50, target=2),
        "data-frame": partial(predict, rows=_TEST_ROWS, columns=50, as_frame=True),
        "regressor": predict_regressor,
    },
    "graph": {
        "small": partial(graph, rows=1000, columns=50),
        "large": partial(graph, rows=10_000, columns=50),
        "3-columns": partial(graph, rows=30_000, columns=3),
    },
}
