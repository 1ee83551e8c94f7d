# SPDX-License-Identifier: MIT
"""Reads the CSV output of `gradwire-coordinator predict` into arrays."""
import csv
import io
from collections.abc import Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from . import _labels


def parse(text: str, spellings: Sequence[str]) -> tuple[NDArray[Any], NDArray[np.float32]]:
    """The predictions, and the (samples, classes) probabilities or scores. Regression has no classes."""
    header, *rows = csv.reader(io.StringIO(text, newline=""))
    width = sum(name.startswith("prediction") for name in header)
    names = [name.partition("_")[2] for name in header[width:] if name != "file"]
    scores = np.array([row[width:width + len(names)] for row in rows], np.float32)
    if width > 1 or not names:
        values = np.array([row[:width] for row in rows], np.int64 if names else np.float32)
        return values if width > 1 else values[:, 0], scores
    # The apostrophe protects spreadsheets from a class name that looks like a formula.
    known = set(names)
    labels = np.array([row[0] if row[0] in known else row[0].removeprefix("'") for row in rows])
    return _labels.restore(labels, names, spellings), scores
