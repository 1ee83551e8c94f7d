# SPDX-License-Identifier: MIT
"""Predicts and evaluates with the current weights of a `Model`, in this process."""

import operator
import os
import traceback
from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from . import _data, _labels, _safetensors
from ._coordinator import Json
from ._data import Data
from ._frames import FrameParts, FrameSplitter
from ._loaded_model import LoadedModel, Result
from ._test_set import TestSet
from .errors import InputError


class Trained(NamedTuple):
    """All that a prediction depends on. A `Model` replaces these objects, and never changes them."""

    model: Json
    data: Json
    weights: bytes
    columns: Sequence[str]
    spellings: Sequence[str]
    label_type: str


def _is_cross_validating() -> bool:
    """Whether scikit-learn is predicting a fold, which it does not tell an estimator."""
    modules = (frame.f_globals.get("__name__") for frame, _ in traceback.walk_stack(None))
    return "sklearn.model_selection._validation" in modules


class Predictor:
    def __init__(self, trained: Trained) -> None:
        self._trained, self._pid = trained, os.getpid()
        self._loaded = LoadedModel({"model": trained.model, "data": trained.data}, trained.weights)
        preprocessing = _safetensors.preprocessing(trained.weights)
        self._splitter = FrameSplitter(trained.columns) if preprocessing.get("columns") else None
        self._labels = self._all_labels(preprocessing.get("classes", [])) if self._loaded.has_classes else None

    def _all_labels(self, classes: list[str]) -> NDArray[Any]:
        """An output without a name in `classes` is a number."""
        names = [*classes, *map(str, range(len(classes), self._loaded.score_count))]
        return _labels.typed(_labels.restore(np.array(names), names, self._trained.spellings), self._trained.label_type)

    def serves(self, trained: Trained) -> bool:
        return self._pid == os.getpid() and all(map(operator.is_, self._trained, trained))

    def _compute(self, x: Data, kind: Result, check_values: bool, device: str | None) -> NDArray[np.float32]:
        if isinstance(x, str | os.PathLike):
            return self._loaded.predict_file(x, kind, check_values, device)
        if isinstance(x, list | tuple) and x and isinstance(x[0], str | os.PathLike):
            raise InputError("x is a list of paths or texts; expected one file or folder, an array or a data frame")
        samples: FrameParts | NDArray[Any] | None = self._splitter.split(x) if self._splitter else None
        if samples is None:
            samples = _data.as_array(x, "x")
            if not samples.flags.forc:
                samples = np.ascontiguousarray(samples)
        try:
            return self._loaded.predict(samples, kind, check_values, device)
        except InputError:
            if not (check_values and _is_cross_validating()):
                raise
        # A fold comes from the same table as the training rows, so it has their units and spellings.
        # If that table is in the order of time, the fold may still differ from them, as its score should show.
        return self._loaded.predict(samples, kind, False, device)

    def numbers(self, x: Data, check_values: bool, device: str | None) -> NDArray[np.float32]:
        """The answers, with a class as its index."""
        values = self._compute(x, Result.ANSWERS, check_values, device)
        return values[:, 0] if self._loaded.answer_count == 1 else values

    def answers(self, x: Data, check_values: bool, device: str | None) -> NDArray[Any]:
        """Each sample's class, yes/no labels or targets."""
        values = self.numbers(x, check_values, device)
        if self._labels is not None:
            return self._labels.take(values.astype(np.intp))
        is_regression = self._loaded.score_count == 0
        return values if is_regression else values.astype(np.int64)

    def scores(self, x: Data, check_values: bool, device: str | None) -> NDArray[np.float32]:
        """The (samples, classes) probabilities or scores."""
        if self._loaded.score_count == 0:
            raise InputError("a regression model has no probabilities; use predict")
        return self._compute(x, Result.SCORES, check_values, device)

    def evaluate(self, test: TestSet, check_values: bool, device: str | None) -> Json:
        return self._loaded.evaluate(test, check_values, device)
