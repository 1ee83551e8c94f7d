# SPDX-License-Identifier: MIT
"""scikit-learn estimators for tables and for nearest neighbours.

Each `fit` of a `Classifier` or `Regressor` runs `gradwire-coordinator init` and `train` afresh.
"""
import numbers
import re
import tempfile
import unicodedata
from pathlib import Path
from typing import Any, Self

import numpy as np
from numpy.typing import ArrayLike, NDArray

from . import _estimator_settings, _labels, _tables
from ._coordinator import SCRATCH, FilePath, Json, capture, sets
from ._estimator_migration import PICKLE_FORMAT, upgrade_estimator
from ._frames import LAYOUT, Frame, is_frame
from ._installation import install_command
from ._messages import reword
from ._scratch import scratch_prefix
from ._store_format import FORMAT
from ._warnings import warn_caller, warning_in
from .errors import Error, InputError
from .model import Model
from .run import Nodes, Run

try:
    from sklearn.base import BaseEstimator, ClassifierMixin, RegressorMixin
    from sklearn.utils import check_array, check_random_state, column_or_1d
    from sklearn.utils.multiclass import check_classification_targets, type_of_target
    from sklearn.utils.validation import check_is_fitted, validate_data

    from ._neighbours_transformer import KNeighborsTransformer
except ImportError as error:
    raise ImportError(f"gradwire.sklearn needs scikit-learn 1.6 or later ({error}); "
                      f"run: {install_command('scikit-learn')}") from None

__all__ = ["Classifier", "KNeighborsTransformer", "Regressor"]

_ARRAY_RULES: Json = {"dtype": None, "ensure_all_finite": False}  # text and gaps are for the table reader


class _Estimator(BaseEstimator):
    device: str | None = None  # A pickle of an earlier release lacks it.

    def __init__(self, *, epochs: int | None = None, batch: int | None = None, lr: float | None = None,
                 settings: Json | None = None, nodes: int | Nodes = 0, device: str | None = None,
                 random_state: int | np.random.RandomState | None = None) -> None:
        self.epochs = epochs
        self.batch = batch
        self.lr = lr
        self.settings = settings
        self.nodes = nodes
        self.device = device
        self.random_state = random_state

    def __sklearn_tags__(self) -> Any:
        tags = super().__sklearn_tags__()
        tags.input_tags.allow_nan = True
        return tags

    def __getstate__(self) -> dict[str, Any]:
        return {**super().__getstate__(), FORMAT: PICKLE_FORMAT}

    def __setstate__(self, state: dict[str, Any]) -> None:
        super().__setstate__({name: value for name, value in state.items() if name != FORMAT})
        upgrade_estimator(self, state)

    def __sklearn_is_fitted__(self) -> bool:
        return hasattr(self, "model_")

    def _begin_fit(self, x: Any, y: Any) -> Frame:
        """Forgets the previous model, so that a failed fit cannot leave it with the new classes."""
        self.__dict__.pop("model_", None)
        self._has_names = is_frame(x)
        if not self._has_names:
            x = check_array(x, ensure_min_samples=2, estimator=self, input_name="X", **_ARRAY_RULES)
        validate_data(self, x, y, skip_check_array=True)
        frame = Frame.of(x)
        return frame if self._has_names else Frame([f"x{index}" for index in range(x.shape[1])], frame.columns)

    def _settings(self, of_task: Json) -> Json:
        """`of_task` holds the keys that follow from the labels or targets."""
        seed = self.random_state
        if seed is not None and not isinstance(seed, numbers.Integral):
            seed = check_random_state(seed).randint(2 ** 31 - 1)
        given = {"train.epochs": self.epochs, "train.batch": self.batch, "train.optimizer.lr": self.lr,
                 "train.seed": seed}
        parameters = {key: value for key, value in given.items() if value is not None}
        return _estimator_settings.merged({"data.csv.decimal": LAYOUT["decimal"]} | of_task | parameters, self.settings)

    def _train(self, frame: Frame, y: Any, classes: bool, settings: Json) -> None:
        of_init, of_train = _estimator_settings.divided(settings)
        with tempfile.TemporaryDirectory(prefix=scratch_prefix()) as name:
            directory = Path(name)
            inputs = Path(tempfile.mkdtemp(prefix=SCRATCH, dir=directory))
            config = inputs / "config.json"
            train = _tables.section(frame, y, classes, f"{inputs}/train-")
            answer = "label" if classes else "target"
            report, notes = capture("init", train["table"], f"--{answer}", train[answer], "-o", config,
                                    *sets(of_init), scratch=inputs)
            _estimator_settings.remove_replaced_choices(config, of_train)
            self.summary_ = self._run(config, directory, of_train, notes)
            self.report_ = reword(report.partition("\nwrote ")[0], [inputs])
            self.model_ = Model._unchecked(directory)

    def _run(self, config: Path, directory: Path, settings: Json, notes_of_init: list[str]) -> Json:
        """Trains and returns the summary. Whatever the outcome, it issues the notes that the run has not repeated."""
        unissued = dict.fromkeys(notes_of_init)
        try:
            with Run(["train", config, "--out", directory, *sets(settings)], self.nodes, directory,
                     lambda summary: None, device=self.device) as run:
                for event in run:
                    if "note" in event:
                        unissued.pop(reword(event["note"], [config.parent]), None)
                summary = run.wait()
        except InputError as error:
            _estimator_settings.explain(error, settings)
            raise
        finally:
            for note in unissued:
                warn_caller(_estimator_settings.reworded(warning_in(note) or note))
        if summary["outcome"] != "done":
            raise Error(f"training was stopped after {summary['steps']} steps")
        return summary

    def _needs_validation(self, x: Any) -> bool:
        """`validate_data` takes longer than the prediction of a row, and would return a plain matrix as it is."""
        if self._has_names:
            return not is_frame(x)
        is_matrix = type(x) is np.ndarray and x.dtype.kind in "biuf" and x.size > 0
        return not (is_matrix and x.shape[1:] == (self.n_features_in_,))

    def _predict(self, x: Any, wants_probabilities: bool = False) -> NDArray[Any]:
        if not self.__sklearn_is_fitted__():
            check_is_fitted(self)  # This raises scikit-learn's error.
        if self._needs_validation(x):
            x = validate_data(self, x, reset=False, **_ARRAY_RULES)
        predictor = self.model_._ready()
        predict = predictor.scores if wants_probabilities else predictor.numbers
        return predict(x, (self.settings or {}).get("data.check_values", True), self.device)

    def save(self, path: FilePath) -> None:
        """Writes the fitted model as `Model.save` does: as ONNX if the name ends in .onnx, else as safetensors.

        That of a classifier predicts the labels in `classes_`.
        """
        check_is_fitted(self)
        self.model_.save(path)


def _is_read_in_order(classes: NDArray[Any]) -> bool:
    """Whether a table with these labels has the same classes in the same order."""
    if classes.dtype.kind in "biuf":
        return bool(np.abs(classes.astype(float)).max() < 1e15)
    texts = _labels.texts(classes)
    # A table has one class for all spellings of a label.
    spellings = {" ".join(unicodedata.normalize("NFC", text).casefold().split()) for text in texts}
    return (len(spellings) == len(classes) and _tables.keeps_labels(texts) and not _tables.has_markers(texts)
            and all(re.fullmatch(r"\s*([^\W\d]|[<>]).{0,59}", text) for text in texts))


class Classifier(ClassifierMixin, _Estimator):
    """Predicts one class for each row, or several yes/no labels. docs/guide/python.md lists the parameters."""

    def __init__(self, *, epochs: int | None = None, batch: int | None = None, lr: float | None = None,
                 class_weight: str | dict[Any, float] | None = None, settings: Json | None = None,
                 nodes: int | Nodes = 0, device: str | None = None,
                 random_state: int | np.random.RandomState | None = None) -> None:
        super().__init__(epochs=epochs, batch=batch, lr=lr, settings=settings, nodes=nodes, device=device,
                         random_state=random_state)
        self.class_weight = class_weight

    def __sklearn_tags__(self) -> Any:
        tags = super().__sklearn_tags__()
        tags.classifier_tags.multi_label = True
        return tags

    def _class_weights(self) -> Json:
        if not isinstance(self.class_weight, dict):
            return {} if self.class_weight is None else {"train.class_weights": self.class_weight}
        classes = self.classes_.tolist()
        for label in self.class_weight:
            if label not in classes:
                raise InputError(f"class_weight: {label!r} is not a class; the classes are {classes}")
        return {"train.class_weights": [self.class_weight.get(label, 1) for label in classes]}

    def fit(self, X: Any, y: ArrayLike) -> Self:
        frame = self._begin_fit(X, y)
        labels = check_array(y, dtype=None, ensure_2d=False, estimator=self, input_name="y")
        check_classification_targets(labels)
        self._label_type = labels.dtype
        self._is_multilabel = type_of_target(labels) == "multilabel-indicator"
        if self._is_multilabel:
            if not np.isin(labels, (0, 1)).all():
                raise InputError("y has several columns; expected only 0 and 1 in them")
            self.classes_ = np.arange(labels.shape[1])
        else:
            self.classes_, positions = np.unique(column_or_1d(labels, warn=True), return_inverse=True)
            if len(self.classes_) < 2:
                raise InputError("y has only one class; expected at least two")
            y = y if _is_read_in_order(self.classes_) else positions
        loss = {"model.loss": "bce"} if self._is_multilabel else {}  # also if a label never occurs
        self._train(frame, y, not self._is_multilabel, self._settings(loss | self._class_weights()))
        self._name_classes()
        return self

    def _name_classes(self) -> None:
        if not self._is_multilabel:
            self.model_._name_classes(self.classes_, not _is_read_in_order(self.classes_))

    def predict(self, X: Any) -> NDArray[Any]:
        answers = self._predict(X)
        return answers.astype(self._label_type) if self._is_multilabel else self.classes_[answers.astype(np.intp)]

    def predict_proba(self, X: Any) -> NDArray[np.float64]:
        """Of shape (rows, classes), in the order of `classes_`."""
        probabilities = self._predict(X, wants_probabilities=True).astype(np.float64)
        return probabilities if self._is_multilabel else probabilities / probabilities.sum(1, keepdims=True)


class Regressor(RegressorMixin, _Estimator):
    """Predicts one or more numbers for each row. docs/guide/python.md lists the parameters."""

    def __sklearn_tags__(self) -> Any:
        tags = super().__sklearn_tags__()
        tags.target_tags.multi_output = True
        return tags

    def fit(self, X: Any, y: ArrayLike) -> Self:
        frame = self._begin_fit(X, y)
        targets = check_array(y, dtype=np.float64, ensure_2d=False, estimator=self, input_name="y")
        self._target_shape = targets.shape[1:]
        loss = {"model.loss": "mse"} if np.isin(targets, (0, 1)).all() else {}  # init would take them for labels
        self._train(frame, y, False, self._settings(loss))
        return self

    def predict(self, X: Any) -> NDArray[np.float64]:
        return self._predict(X).astype(np.float64).reshape(-1, *self._target_shape)
