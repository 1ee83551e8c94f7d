# SPDX-License-Identifier: MIT
"""A model and its weights. All computing is done by gradwire-coordinator, so the results are the command line's."""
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

from . import _data, _labels, _predictions, _safetensors
from ._coordinator import SCRATCH, FilePath, Json, call, to_json, write_config
from ._data import Data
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
        text = _safetensors.metadata(content).get(_CONFIG_KEY)
        if text is None and not file.with_name("run.jsonl").exists():
            return None
        config = json.loads(text or file.with_name("config.json").read_bytes())
        spellings = config.get("spellings", []) if text else _labels.spellings(config["data"]["train"])
        return {"model": dict(config["model"]), "data": _data.without_files(config["data"]), "spellings": spellings}
    except (ValueError, LookupError, TypeError, AttributeError):
        raise InputError(f"{file}: not a valid model; expected a .safetensors file or a run directory") from None


class Model:
    """A network: the shape of one sample, the layers and the loss, as in a configuration's `model` section."""

    def __init__(self, input: int | Sequence[int], layers: Sequence[Layer], loss: str | Json = "cross_entropy") -> None:
        self._model: Json = {"input": np.atleast_1d(input).tolist(), "layers": list(layers), "loss": loss}
        answers = "labels" if _data.has_classes(loss, None) else "targets"
        self._data = _data.without_files({"train": {"images": "", answers: ""}})
        self._spellings: list[str] = []  # of text labels that look like numbers
        self._weights: bytes | None = None
        self._directory: Path | None = None  # of the latest run that is still on disk
        self._temporary: Path | None = None  # a run directory to delete once its run is complete
        self.plan()

    def _trained(self) -> bytes:
        if self._weights is None:
            raise InputError("the model has no weights; call fit or load_weights first")
        return self._weights

    @contextlib.contextmanager
    def _on_disk(self, weights: bytes = b"") -> Iterator[Path]:
        """The model as a temporary run directory."""
        with tempfile.TemporaryDirectory(prefix=SCRATCH) as name:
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
              data: Json | None = None, cluster: Json | None = None, **train: Any) -> Run:
        """Starts training in the background, from the current weights if there are any.

        `x` and `y` are arrays or array files. Or `x` is a table and `y` a column name, or `x` is a .npz file or an
        image folder. `classes` says whether `y` holds labels rather than numeric targets; by default the loss decides.
        `data`, `cluster` and the remaining keywords (`train`) are the sections of the configuration.
        """
        directory = Path(tempfile.mkdtemp(prefix=SCRATCH) if out is None else out).absolute()
        directory.mkdir(parents=True, exist_ok=True)
        inputs = Path(tempfile.mkdtemp(prefix=SCRATCH, dir=directory))  # resuming needs the arrays
        is_new = not (directory / "run.jsonl").exists()

        def on_end(summary: Json | None) -> None:
            if is_new and (directory / "run.jsonl").exists():
                self._temporary = directory if out is None else None
                self._adopt(directory, summary)
            else:
                shutil.rmtree(directory if out is None else inputs, ignore_errors=True)

        try:
            classes = _data.has_classes(self._model["loss"], y) if classes is None else classes
            sources = {"train": _data.section(x, y, classes, f"{inputs}/train-")}
            if isinstance(test, tuple | list):
                sources["test"] = _data.section(test[0], test[1], classes, f"{inputs}/test-")
            elif test is not None:
                sources["test"] = _data.section(test, y if "table" in sources["train"] else None, classes,
                                                f"{inputs}/test-")
            scaling = {key: self._data[key] for key in ("normalize", "standardize") if key in self._data}
            config = {"model": self._model, "data": scaling | sources | (data or {}),
                      "train": self._train_section(train, inputs), "cluster": cluster or {}}
            return Run(["train", write_config(inputs, config), "--out", directory], nodes, directory, on_end)
        except BaseException:
            on_end(None)
            raise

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
               progress: Progress | None = None) -> Json:
        """Completes an interrupted run, by default this model's latest, and takes its layers and weights."""
        path = self._directory if directory is None else Path(directory).absolute()
        if path is None:
            raise InputError("the model has no interrupted run; pass a run directory")
        arguments: list[FilePath] = ["resume", path]
        for key, value in (cluster or {}).items():
            arguments += ["--set", f"cluster.{key}={to_json(value)}"]
        return Run(arguments, nodes, path, functools.partial(self._adopt, path)).wait(progress)

    def _adopt(self, directory: Path, summary: Json | None) -> None:
        """Takes over the result of a run that has ended."""
        self._directory = directory
        if summary and (summary["outcome"] != "failed" or summary.get("checkpoint")):
            trained = self.load(directory)
            self._model, self._data, self._weights = trained._model, trained._data, trained._weights
            self._spellings = trained._spellings
        is_done = summary and summary["outcome"] == "done"
        if directory == self._temporary and (is_done or not any(directory.glob("ckpt-*"))):
            shutil.rmtree(directory)
            self._directory = None

    def _predict(self, x: Data) -> tuple[NDArray[Any], NDArray[np.float32]]:
        with self._on_disk(self._trained()) as directory:
            text = call("predict", directory, _data.as_file(x, directory / "x.npy"), scratch=directory)
        return _predictions.parse(text, self._spellings)

    def predict(self, x: Data) -> NDArray[Any]:
        """Each sample's class, or its targets in their original units."""
        return self._predict(x)[0]

    def predict_proba(self, x: Data) -> NDArray[np.float32]:
        """Probabilities of shape (samples, classes), with the classes in sorted order; with mse or huber, scores."""
        scores = self._predict(x)[1]
        if scores.size == 0:
            raise InputError("a regression model has no probabilities; use predict")
        return scores

    def evaluate(self, x: Data, y: Data | None = None) -> Json:
        """The report of `gradwire-coordinator eval` on labelled data."""
        train = self._data["train"]
        with self._on_disk(self._trained()) as directory:
            test = _data.section(x, train.get("target", train.get("label")) if y is None else y,
                                 not {"target", "targets"} & train.keys(), f"{directory}/")
            config = write_config(directory, {"model": self._model, "data": self._data | {"test": test}})
            return dict(json.loads(call("eval", directory, config, "--json", scratch=directory)))

    @property
    def weights_xxh3(self) -> str:
        with self._on_disk(self._trained()) as directory:
            return call("hash", directory, scratch=directory).split()[-1]

    def state_dict(self) -> dict[str, NDArray[np.float32]]:
        """A copy of the weights, with PyTorch's names and shapes."""
        return _safetensors.tensors(self._trained())

    def save(self, path: FilePath) -> None:
        """Writes the weights, layers and preprocessing as one .safetensors file, atomically."""
        config = to_json({"model": self._model, "data": self._data, "spellings": self._spellings})
        content = _safetensors.with_metadata(self._trained(), _CONFIG_KEY, config)
        with tempfile.TemporaryDirectory(prefix=SCRATCH, dir=Path(path).parent) as scratch:
            with open(Path(scratch, _WEIGHTS), "wb") as file:
                file.write(content)
                file.flush()
                os.fsync(file)
            os.replace(file.name, path)

    @classmethod
    def load(cls, path: FilePath) -> Self:
        """Reads a file written by `save`, or a run directory."""
        file = _weights_file(path)
        content = file.read_bytes()
        config = _saved_config(file, content)
        if config is None:
            raise InputError(f"{file}: holds no layers; build the Model and call load_weights")
        model = cls(**config["model"])
        model._data, model._spellings, model._weights = config["data"], config["spellings"], content
        model._directory = file.parent if Path(path).is_dir() else None
        return model

    def load_weights(self, path: FilePath) -> None:
        """Reads weights for these layers, such as a PyTorch state dict. Shapes are checked when they are used."""
        file = _weights_file(path)
        content = file.read_bytes()
        config = _saved_config(file, content)
        self._weights = content
        if config:
            self._data, self._spellings = config["data"], config["spellings"]
