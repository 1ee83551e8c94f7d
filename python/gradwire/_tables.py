# SPDX-License-Identifier: MIT
"""Describes a data frame and its answers as the `data` section of a configuration."""
import os
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import numpy as np

from . import _labels
from ._coordinator import Json
from ._frames import FILE, LAYOUT, Frame
from .errors import InputError

# What the table reader might take for a missing value. In a frame, such a label is a class like any other.
_MARKER = re.compile(r"\?|#.*|n/?a|<na>|nan|null|\\n|[+-]?inf(inity)?", re.IGNORECASE)
_NO_MARKERS = ["<no markers>"]  # an empty list would select the usual ones


def names_columns(frame: Frame, y: object) -> bool:
    return isinstance(y, str) and (y in frame.names or not os.path.isfile(y))


def holds(frame: Frame, y: object) -> bool:
    """Whether the answers can go into the frame's table: they are not in a file of their own."""
    return names_columns(frame, y) or not isinstance(y, str | os.PathLike)


def _answers(y: Any, classes: bool) -> Frame | None:
    """None for a file, and for an array that holds no labels or targets."""
    if isinstance(y, str | os.PathLike):
        return None
    try:
        values = np.asarray(y)
    except ValueError:
        return None
    if classes and values.ndim == 2 and values.shape[1] > 1:
        is_one_hot = ((values == 1).sum(1) == 1).all() and ((values == 0) | (values == 1)).all()
        return Frame.of((values == 1).argmax(1)) if is_one_hot else None
    return Frame.of(y) if values.ndim in (1, 2) and values.size else None


def keeps_labels(texts: Sequence[str]) -> bool:
    """Whether these sorted labels are read from a table as the same classes in the same order."""
    cells = [text.strip(_labels.BLANKS) for text in texts]
    return cells == sorted(set(cells)) and all(cell and not re.search("[\0\r\n]", cell) for cell in cells)


def has_markers(texts: Sequence[str]) -> bool:
    return any(_MARKER.fullmatch(text.strip(_labels.BLANKS)) for text in texts)


def csv_for_classes(names: Sequence[str]) -> Json:
    """The keys of `data.csv` with which none of these classes is read as a missing value."""
    return {"missing": _NO_MARKERS} if has_markers(names) else {}


def trains_like_arrays(y: Any, classes: bool) -> bool:
    """Whether a table with `y` as its answers gives the weights that the arrays would."""
    answers = _answers(y, classes)
    if answers is None:
        return y is None
    first = answers.columns[0]
    return (len(answers.columns) > 1 or len(set(first.tolist())) > 1) and keeps_labels(_labels.texts(first))


def labelled(frame: Frame, y: Any, classes: bool, names: Sequence[str]) -> tuple[Frame, Json]:
    """Returns the table with its answers, and the key that names them. `names` are preferred for the columns of `y`."""
    answer = "label" if classes else "target"
    if y is None:
        raise InputError(f"y is missing; expected a column's name, or one {answer} for each row")
    if names_columns(frame, y):
        key = y
    else:
        answers = _answers(y, classes)
        if answers is None:
            raise InputError(f"y: expected a column's name, or an array with one {answer} for each row")
        if answers.rows != frame.rows:
            raise InputError(f"x: {frame.rows} samples, but {answers.rows} {answer}s in y")
        frame, key = frame.with_answers(answers, names)
    if classes and key in frame.names:
        labels = frame.columns[frame.names.index(key)]
        if labels.dtype.kind == "f" and (labels > np.floor(labels)).any():  # `predict` would return them as text
            raise InputError("y has fractions; to predict a number, use the loss mse, and if they are codes, "
                             "convert them to text")
    return frame, {answer: key}


def section(frame: Frame, y: Any, classes: bool, prefix: str, names: Sequence[str] = ()) -> Json:
    """Writes the result of `labelled` as a file whose name begins with `prefix`."""
    frame, answers = labelled(frame, y, classes, names)
    path = Path(prefix + FILE)
    if answers.get("label") in frame.names:
        _labels.save_beside(path, frame.columns[frame.names.index(answers["label"])])
    return {"table": frame.write(path)} | answers


def completed(data: Json, frame: Frame, earlier: Json) -> Json:
    """Adds what a CSV file cannot tell about the frame. `earlier` is the section of the previous fit, if it applies."""
    columns = {key: [name for name in value if name.partition("=")[0] in frame.names] if isinstance(value, list)
               else value for key, value in earlier.get("columns", {}).items()}
    answers = data["train"].get("label") or data["train"]["target"]
    features = set(frame.names) - {answers, *answers.split(",")}
    dates = [name for name in frame.dates() if name in features]
    if dates and not earlier and data.get("columns", {}).get("encoding") != "basic":
        columns |= {"encoding": "robust", "dates": dates}
    csv: Json = {} if frame.is_numeric() else {"decimal": LAYOUT["decimal"]}
    csv |= csv_for_classes(_labels.saved_beside(data["train"]["table"]))
    defaults = {"columns": columns, "csv": csv}
    return data | {key: value | data.get(key, {}) for key, value in defaults.items() if value}
