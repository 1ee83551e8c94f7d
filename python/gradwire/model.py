# SPDX-License-Identifier: MIT
"""A model and its weights. All computing is done by the coordinator's code, so results are the command line's."""
import contextlib
import functools
import json
import os
import shutil
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Self

import numpy as np
from numpy.typing import NDArray

from . import _data, _labels, _safetensors, _tables
from ._coordinator import FilePath, Json, call, sets, to_json, write_config
from ._data import Data
from ._frames import LAYOUT, Frame, is_frame, was_frame
from ._loaded_model import check_layers
from ._model_migration import FORMAT, upgraded
from ._predictions import Predictor, Trained
from ._scratch import SCRATCH, keep, remove_with, scratch_prefix
from ._shares import replace_file
from ._test_set import TestSet
from ._warnings import warn_caller
from .errors import InputError
from .layers import Layer
from .run import Nodes, Progress, Run

_WEIGHTS = "model.safetensors"
_CONFIG_KEY = "gradwire_config"  # in the metadata of a saved model


def _weights_file(path: FilePath) -> Path:
    file = Path(path).absolute()
    return file / _WEIGHTS if file.is_dir() else file


def _saved_config(file: Path, content: bytes) -> Json | None:
    """The model and data sections from the file's metadata, or from the run directory around it."""
    try:
        text = _safetensors.metadata(content, str(file)).get(_CONFIG_KEY)
        if text is None and not file.with_name("run.jsonl").exists():
            return None
        config = json.loads(text or file.with_name("config.json").read_bytes())
        current = upgraded(config, str(file))
        spellings = config.get("spellings", []) if text else _labels.spellings(config["data"]["train"])
        columns = config.get("columns", [])
        if was_frame(config["data"]["train"]):
            columns = [column["name"] for column in _safetensors.preprocessing(content).get("columns", [])
                       if column["role"] != "answer"]
        return {"model": dict(current["model"]), "data": _data.without_files(current["data"]), "spellings": spellings,
                "columns": columns,
                "label_type": np.dtype(config["label_type"]).str if config.get("label_type") else ""}
    except InputError:
        raise
    except (ValueError, LookupError, TypeError, AttributeError):
        raise InputError(f"{file}: not a valid model; expected a .safetensors file or a run directory") from None


def _is_file(path: Path | None) -> bool:
    return path is not None and path.is_file()


def _sources(x: Data | Frame, y: Data | None, test: Any, classes: bool, directory: Path, known: Json) -> Json:
    """The `data.train` and `data.test` sections. `known` is the preprocessing of the initial weights."""
    if isinstance(x, Frame):
        train = _tables.section(x, y, classes, f"{directory}/train-", known.get("answers", []))
    else:
        train = _data.section(x, y, classes, f"{directory}/train-")
    if test is None:
        return {"train": train}
    if not isinstance(test, tuple | list):
        test = test, y if "table" in train and isinstance(y, str) else None
    frame = Frame.as_table(test[0], x.names if isinstance(x, Frame) else ()) if "table" in train else None
    if frame is None or (frame.is_numeric() and not _tables.holds(frame, test[1])):
        if frame is not None and isinstance(x, Frame):
            frame.check_order([name for name in x.names if not (isinstance(y, str) and name == y)], "test")
        return {"train": train, "test": _data.section(test[0], test[1], classes, f"{directory}/test-")}
    targets = train.get("target", "").split(",")
    return {"train": train, "test": _tables.section(frame, test[1], classes, f"{directory}/test-", targets)}


class Model:
    """A network: the shape of one sample, the layers and the loss, as in a configuration's `model` section."""

    _spellings: Sequence[str] = ()  # of text labels that look like numbers
    _label_type = ""  # NumPy's name for it, if the names of the classes do not show it
    _columns: Sequence[str] = ()  # of the data frame that it was trained on, without the answers
    _weights: bytes | None = None
    _predictor: Predictor | None = None
    _directory: Path | None = None  # of the latest run that is still on disk
    _temporary: Path | None = None  # a run directory to delete once its run is complete

    def __init__(self, input: int | Sequence[int], layers: Sequence[Layer], loss: str | Json = "cross_entropy", *,
                 blocks: Json | None = None, fuse: bool = True, math: str | None = None) -> None:
        self._model: Json = {"input": np.atleast_1d(input).tolist(), "layers": list(layers), "loss": loss}
        self._model |= ({"blocks": blocks} if blocks else {}) | ({} if fuse else {"fuse": False})
        self._model |= {} if math is None else {"math": math}  # an older run has its own default
        answers = "labels" if _data.has_classes(loss, None) else "targets"
        self._data = _data.without_files({"train": {"images": "", answers: ""}})
        check_layers({"model": self._model, "data": self._data})

    def __getstate__(self) -> object:
        """A copy or a pickle can resume an interrupted fit, so its checkpoint must outlive this model."""
        if self._directory is not None:
            keep(self._directory)
        return {key: value for key, value in self.__dict__.copy().items() if key != "_predictor"} | {"format": FORMAT}

    def __setstate__(self, state: Json) -> None:
        stored = state | {"model": state["_model"], "data": state["_data"]}
        self.__dict__.update({key: value for key, value in state.items() if key != "format"})
        current = upgraded(stored, "the pickled model")
        self._model, self._data = current["model"], _data.without_files(current["data"])

    def _trained(self) -> bytes:
        if self._weights is None:
            raise InputError("the model has no weights; call fit or load_weights first")
        return self._weights

    @contextlib.contextmanager
    def _on_disk(self, weights: bytes = b"") -> Iterator[Path]:
        """The model as a temporary run directory."""
        with tempfile.TemporaryDirectory(prefix=scratch_prefix()) as name:
            write_config(Path(name), {"model": self._model, "data": self._data})
            Path(name, _WEIGHTS).write_bytes(weights)
            yield Path(name)

    def plan(self) -> str:
        """A table of the layers, their shapes and their cost."""
        with self._on_disk() as directory:
            return call("plan", directory / "config.json", scratch=directory)

    def fit(self, x: Data, y: Data | None = None, *, progress: Progress | None = None, **options: Any) -> Json:
        """Trains and returns the run's summary. Takes the options of `start`."""
        return self.start(x, y, **options).wait(progress)

    def start(self, x: Data, y: Data | None = None, *, test: tuple[Data, Data] | FilePath | None = None,
              classes: bool | None = None, nodes: int | Nodes = 0, out: FilePath | None = None,
              data: Json | None = None, cluster: Json | None = None, device: str | None = None,
              **train: Any) -> Run:
        """Starts training in the background, from the current weights if there are any.

        `x` and `y` are arrays or array files. Or `x` is a table and `y` a column name, or `x` is a .npz file or an
        image folder. A data frame is a table, and also takes an array as `y`.
        `classes` says whether `y` holds labels rather than numeric targets; by default the loss decides.
        `device` is "cpu", "gpu", "gpu:N", "opencl" or "auto", here and in every other method. It changes no result.
        `data`, `cluster` and the remaining keywords (`train`) are the sections of the configuration.
        """
        directory = Path(tempfile.mkdtemp(prefix=scratch_prefix()) if out is None else out).absolute()
        directory.mkdir(parents=True, exist_ok=True)
        inputs = Path(tempfile.mkdtemp(prefix=SCRATCH, dir=directory))  # resuming needs the arrays
        is_new = not (directory / "run.jsonl").exists()

        def on_end(summary: Json | None) -> None:
            if is_new and (directory / "run.jsonl").exists():
                self._temporary = directory if out is None else None
                self._adopt(directory, summary)
            else:
                shutil.rmtree(directory if out is None else inputs, ignore_errors=True)
                if summary:  # the coordinator has continued a run that had crashed
                    self._adopt(directory, summary)

        try:
            classes = _data.has_classes(self._model["loss"], y) if classes is None else classes
            train = self._train_section(train, inputs)
            known = _safetensors.preprocessing(train["init"].read_bytes()) if _is_file(train.get("init")) else {}
            frame = self._training_frame(x, y, classes, known)
            sources = _sources(x if frame is None else frame, y, test, classes, inputs, known)
            scaling: dict[str, Any] = {key: self._data[key] for key in ("normalize", "standardize")
                                       if key in self._data}
            # The layers were sized for this encoding, so a further table needs it too.
            is_robust = "table" in sources["train"] and self._data.get("columns", {}).get("encoding") == "robust"
            if is_robust and frame is None:
                scaling["columns"] = self._data["columns"]
            data = scaling | sources | (data or {})
            if frame is not None:
                data = _tables.completed(data, frame, self._data if self._columns or is_robust else {})
            config = {"model": self._model, "data": data, "train": train, "cluster": cluster or {}}
            # A crashed run has its own copy of the arrays. The coordinator compares the samples.
            moved = [] if is_new else _data.moved_files(data, inputs)
            arguments: list[FilePath] = ["train", write_config(inputs, config), "--out", directory, *moved]
            return Run(arguments, nodes, directory, on_end, can_resume=True, device=device)
        except BaseException:
            on_end(None)
            raise

    def _training_frame(self, x: Data, y: Data | None, classes: bool, known: Json) -> Frame | None:
        """None unless `x` is to be written as a table. `known` is the preprocessing of the initial weights."""
        frame = Frame.as_table(x, self._columns)
        if frame is None or _tables.names_columns(frame, y) or not frame.is_numeric():
            return frame
        # A frame of numbers must give the weights that its array gives.
        if len(self._model["input"]) > 1:
            return None
        if known and not known.get("columns"):
            reason = "the initial weights were trained without column names"
        elif not _tables.trains_like_arrays(y, classes):
            reason = "y cannot be stored as a column of a table"
        else:
            return frame
        warn_caller(f"x: its columns will be matched by position, not by name, because {reason}")
        return None

    def _train_section(self, train: Json, inputs: Path) -> Json:
        if isinstance(train.get("optimizer"), str):
            train["optimizer"] = {"name": train["optimizer"]}
        if "lr" in train:
            train["optimizer"] = train.get("optimizer", {}) | {"lr": train.pop("lr")}
        if "init" in train:
            train["init"] = Path(train["init"])
        elif self._weights:
            train["init"] = inputs / "init.safetensors"
            train["init"].write_bytes(self._weights)
        return train

    def resume(self, directory: FilePath | None = None, *, nodes: int | Nodes = 0, cluster: Json | None = None,
               progress: Progress | None = None, device: str | None = None, **train: Any) -> Json:
        """Completes an interrupted run, by default this model's latest, and takes its layers and weights.

        `cluster` and the remaining keywords (`train`) change the keys that `resume` allows, as in strategy="auto".
        """
        path = self._directory if directory is None else Path(directory).absolute()
        if path is None:
            raise InputError("the model has no interrupted run; pass a run directory")
        settings = sets({f"cluster.{key}": value for key, value in (cluster or {}).items()})
        for key, value in train.items():  # The coordinator recognizes `auto` only without quotes.
            settings += ["--set", f"train.{key}={value if isinstance(value, str) else to_json(value)}"]
        on_end = functools.partial(self._adopt, path)
        return Run(["resume", path, *settings], nodes, path, on_end, can_resume=True, device=device).wait(progress)

    def _adopt(self, directory: Path, summary: Json | None) -> None:
        """Takes over the result of a run that has ended."""
        self._directory = directory
        if summary and (summary["outcome"] != "failed" or summary.get("checkpoint")):
            self._take(directory)
        is_done = summary and summary["outcome"] == "done"
        if directory == self._temporary and (is_done or not any(directory.glob("ckpt-*"))):
            shutil.rmtree(directory)
            self._directory = None
        elif directory == self._temporary:
            remove_with(self, directory)

    def _frame(self, x: Data) -> Frame | None:
        """None unless `x` is to be written as a table, which needs a model that knows its columns."""
        frame = Frame.as_table(x, self._columns)
        return frame if frame and _safetensors.preprocessing(self._trained()).get("columns") else None

    def _ready(self) -> Predictor:
        """Loads the model at its first prediction, and again after a change or a fork."""
        trained = Trained(self._model, self._data, self._trained(), self._columns, self._spellings, self._label_type)
        predictor = self._predictor
        if predictor is None or not predictor.serves(trained):
            predictor = self._predictor = None  # The old one makes space for the new one.
            predictor = self._predictor = Predictor(trained)
        return predictor

    def _has_targets(self) -> bool:
        return bool({"target", "targets"} & self._data["train"].keys())

    def predict(self, x: Data, *, check_values: bool = True, device: str | None = None) -> NDArray[Any]:
        """Each sample's class, or its targets in their original units.

        With `check_values=False`, a recoded column or one in a different unit gets a warning instead of an error.
        """
        return self._ready().answers(x, check_values, device)

    def predict_proba(self, x: Data, *, check_values: bool = True, device: str | None = None) -> NDArray[np.float32]:
        """Probabilities of shape (samples, classes), with the classes in sorted order; with mse or huber, scores."""
        return self._ready().scores(x, check_values, device)

    def evaluate(self, x: Data, y: Data | None = None, *, check_values: bool = True, device: str | None = None) -> Json:
        """The report of `gradwire-coordinator eval` on labelled data."""
        train, frame = self._data["train"], self._frame(x)
        classes = not self._has_targets()
        if y is None and (frame or not self._columns):  # a file need not have the name that an array y was given
            y = train.get("target", train.get("label"))
        if frame is None and is_frame(x) and isinstance(y, str) and not os.path.isfile(y):
            frame = Frame.of(x)
        saved = {} if frame is None else _safetensors.preprocessing(self._trained())
        predictor, test = self._ready(), TestSet(self._model, self._data)
        if frame is None or (frame.is_numeric() and not _tables.holds(frame, y)):
            if frame is not None and saved.get("header"):
                unused = ("answer", "ignored")
                frame.check_order([each["name"] for each in saved["columns"] if each["role"] not in unused], "x")
            test.take_arrays_or_files(x, y, classes)
        else:
            csv = _tables.csv_for_classes(saved.get("classes", [])) | self._data.get("csv", {}) | LAYOUT
            test.take_frame(*_tables.labelled(frame, y, classes, saved.get("answers", [])), csv)
        return predictor.evaluate(test, check_values, device)

    @property
    def weights_xxh3(self) -> str:
        with self._on_disk(self._trained()) as directory:
            return call("hash", directory, scratch=directory).split()[-1]

    def state_dict(self) -> dict[str, NDArray[np.float32]]:
        """A copy of the weights, with PyTorch's names and shapes."""
        return _safetensors.tensors(self._trained())

    def _describe(self, directory: Path, *options: FilePath) -> Json:
        return dict(json.loads(call("describe", directory, directory / "config.json", *options, scratch=directory)))

    def _classes(self, description: Json) -> NDArray[Any] | None:
        if description["task"] not in ("classes", "binary"):
            return None
        count = 2 if description["task"] == "binary" else np.prod(description["layers"][-1]["output"])
        names = (description["preprocessing"] or {}).get("classes") or list(map(str, range(count)))
        return _labels.typed(_labels.restore(np.array(names), names, self._spellings), self._label_type)

    def _name_classes(self, labels: NDArray[Any], are_positions: bool) -> None:
        """Makes the model return these labels. `are_positions`: it was trained on their indices."""
        self._label_type = labels.dtype.str if labels.dtype.kind in "biuf" else ""
        if are_positions:
            names = [str(label).replace("\0", " ") for label in labels.tolist()]
            schema = _safetensors.preprocessing(self._trained()) | {"classes": names}
            self._weights = b"".join(_safetensors.with_metadata(self._trained(), "preprocessing", json.dumps(schema)))
            self._spellings = _labels.texts(labels)

    @property
    def classes_(self) -> NDArray[Any]:
        """The classes of a trained classifier, in the order of `predict_proba`."""
        if self._weights is not None:
            with self._on_disk(self._weights) as directory:
                if (classes := self._classes(self._describe(directory))) is not None:
                    return classes
        raise AttributeError("the model is not a trained classifier, so it has no classes_")

    def _as_onnx(self) -> bytes:
        from . import _onnx

        with self._on_disk(self._trained()) as directory:
            description = self._describe(directory, "-o", directory / "weights.npy")
            return _onnx.convert(description, np.load(directory / "weights.npy"), self._classes(description))

    def save(self, path: FilePath) -> None:
        """Writes the weights, layers and preprocessing as one file, atomically.

        The format is ONNX if the name ends in .onnx, and otherwise safetensors, which `load` reads.
        """
        target = Path(path)
        if target.suffix.lower() == ".onnx":
            parts: Sequence[bytes | memoryview] = [self._as_onnx()]
        else:
            config = {"model": self._model, "data": self._data, "spellings": self._spellings, "columns": self._columns,
                      "label_type": self._label_type, "format": FORMAT}
            parts = _safetensors.with_metadata(self._trained(), _CONFIG_KEY, to_json(config))
        unfinished = target.parent / f"{SCRATCH}{os.urandom(8).hex()}"
        try:
            with open(unfinished, "xb") as file:
                file.writelines(parts)
                file.flush()
                os.fsync(file)
            replace_file(unfinished, target)
        except BaseException:
            with contextlib.suppress(OSError):
                unfinished.unlink()
            raise

    def _take(self, path: FilePath) -> Self:
        """Replaces the layers, preprocessing and weights with those of a saved model."""
        file = _weights_file(path)
        content = file.read_bytes()
        config = _saved_config(file, content)
        if config is None:
            raise InputError(f"{file}: holds no layers; build the Model and call load_weights")
        self._model, self._data, self._weights = config["model"], config["data"], content
        self._spellings, self._columns, self._label_type = config["spellings"], config["columns"], config["label_type"]
        return self

    @classmethod
    def _unchecked(cls, path: FilePath) -> Self:
        """`load` without the check of the layers."""
        return cls.__new__(cls)._take(path)

    @classmethod
    def load(cls, path: FilePath) -> Self:
        """Reads a file written by `save`, or a run directory."""
        saved = Model._unchecked(path)
        model = cls(**saved._model)
        model.__dict__.update(saved.__dict__)
        model._directory = Path(path).absolute() if Path(path).is_dir() else None
        return model

    def load_weights(self, path: FilePath) -> None:
        """Reads weights for these layers, such as a PyTorch state dict. Shapes are checked when they are used."""
        file = _weights_file(path)
        content = file.read_bytes()
        config = _saved_config(file, content)
        self._weights = content
        if config:
            self._data, self._spellings, self._columns = config["data"], config["spellings"], config["columns"]
            self._label_type = config["label_type"]

    # What scikit-learn's clone, Pipeline and cross-validation ask of an estimator.

    def __sklearn_clone__(self) -> Self:
        return type(self)(**self._model)

    def __sklearn_is_fitted__(self) -> bool:
        return self._weights is not None

    def __sklearn_tags__(self) -> Any:
        from .sklearn import Classifier, Regressor

        return (Regressor() if self._has_targets() else Classifier()).__sklearn_tags__()
