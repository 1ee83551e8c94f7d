# SPDX-License-Identifier: MIT
"""Describes arrays and files as the `data.train` or `data.test` section of a configuration."""
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeAlias

import numpy as np
from numpy.typing import ArrayLike, NDArray

from ._coordinator import FilePath, Json
from ._messages import argument_of
from ._paths import absolute
from .errors import InputError

Data: TypeAlias = ArrayLike | FilePath
Save: TypeAlias = Callable[[str, NDArray[Any]], object]
_PATH_KEYS = ("images", "labels", "targets", "table", "folder", "image_root")


def as_array(data: Data, name: str) -> NDArray[Any]:
    try:
        array = np.asarray(data)
        if array.dtype == object:  # as pandas gives for text
            array = array.astype(str if all(isinstance(value, str) for value in array.flat) else float)
    except (TypeError, ValueError) as error:
        raise InputError(f"{name}: expected a rectangular array of numbers, or labels: {error}") from None
    return array


def as_file(data: Data, path: str, save: Save) -> str:
    """Saves an array as `path`. A file stays where it is."""
    if isinstance(data, str | os.PathLike):
        return absolute(data)
    save(path, as_array(data, argument_of(os.path.basename(path))))
    return path


def loss_name(loss: str | Json) -> str:
    return loss if isinstance(loss, str) else next(iter(loss))


def has_classes(loss: str | Json, y: Data | None) -> bool:
    """Whether the answers are labels rather than numeric targets."""
    name = loss_name(loss)
    if name == "bce":
        if y is None or isinstance(y, str | os.PathLike):
            return not (isinstance(y, str) and "," in y)
        return np.ndim(y) < 2 and np.asarray(y).dtype.kind != "f"
    return name == "cross_entropy"


def section(x: Data, y: Data | None, classes: bool, prefix: str, save: Save = np.save) -> Json:
    """Arrays are saved in files whose names begin with `prefix`."""
    samples, answer = as_file(x, f"{prefix}x.npy", save), "label" if classes else "target"
    if os.path.isdir(samples):
        if y is not None:
            raise InputError(f"{samples}: an image folder takes its labels from its subfolders; omit y")
        return {"folder": samples}
    is_name = y is None or (isinstance(y, str) and not os.path.isfile(y))
    if is_name and samples.lower().endswith(".npz"):
        return {"images": samples, f"{answer}s": samples} | ({"arrays": y} if y else {})
    if is_name and not samples.lower().endswith((".npy", ".npy.gz", "ubyte", "ubyte.gz")):
        return {"table": samples, answer: y or "last"}
    if y is None:
        raise InputError(f"y is missing; expected one {answer} for each sample")
    return {"images": samples, f"{answer}s": as_file(y, f"{prefix}y.npy", save)}


def moved_files(data: Json, directory: Path) -> list[str]:
    """Returns the arguments that make a stored run read those files of `data` that are in `directory`."""
    paths = {f"data.{part}.{key}": data[part].get(key)
             for part in ("train", "test") if isinstance(data.get(part), dict) for key in _PATH_KEYS}
    return [word for key, path in paths.items() if str(path).startswith(f"{directory}/")
            for word in ("--set", f"{key}={path}")]


def without_files(data: Json) -> Json:
    """A `data` section that still says how to read samples, but names none of this machine's files."""
    train = {key: "unavailable" if key in _PATH_KEYS else value for key, value in data["train"].items()}
    return {key: value for key, value in data.items()
            if key not in ("test", "test_limit", "train_limit", "validation")} | {"train": train}
