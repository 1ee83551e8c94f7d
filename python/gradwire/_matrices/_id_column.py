# SPDX-License-Identifier: MIT
"""Finds ids or labels among the columns of an array that is searched, by the rule for the same numbers in a table."""

import numpy as np

from .._records import _suspects
from .._records._source import SAMPLE_ROWS
from ..errors import InputError
from ._memory import CachedCopy
from ._values import Value

_COLUMNS_MAX = 1 << 16  # Among more, one column changes little.


def find(value: Value) -> int | None:
    if isinstance(value.source, CachedCopy):
        return None if value.is_transposed else value.source.id_column
    if len(value.shape) != 2 or min(value.shape) < 2 or value.shape[1] > _COLUMNS_MAX or value.dtype.kind == "b":
        return None
    head = value.array()[:SAMPLE_ROWS]
    if not (head[0] == np.floor(head[0])).any():  # Most embeddings need no copy.
        return None
    labels = value.axes[1].labels if len(value.axes) == 2 else None
    names = [] if labels is None else list(map(str, labels))
    column = _suspects.find(head.astype(np.float64).tobytes(), head.shape[1], names).find(_suspects.IDS)
    return column if column >= 0 else None


def refuse(name: str, value: Value) -> None:
    if (column := find(value)) is not None:
        raise InputError(
            f"column {column} of {name}, counting from 0, has integers that look like ids or labels; "
            "leave it out, or if it is a feature, pass check_ids=False"
        )
