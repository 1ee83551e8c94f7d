# SPDX-License-Identifier: MIT
"""Finds ids or labels among the columns of an array that is searched, by the rule for the same numbers in a table."""

import numpy as np

from .._records._choice import RARE_COLUMNS, suspects_among
from .._records._source import SAMPLE_ROWS, Column, Kind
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
    # Describing each column would take longer than a small search, so only those that decide are described.
    if not (head[0] == np.floor(head[0])).any():
        return None
    wholes = np.flatnonzero((head == np.floor(head)).all(axis=0)).tolist()
    if not wholes:
        return None
    deciding = list(range(head.shape[1]))
    if len(wholes) > RARE_COLUMNS:  # Only the first or last column can then stand out.
        largest_inner = 1 + int(np.abs(head[:, 1:-1], dtype=float).max(axis=0).argmax())
        deciding = sorted({0, *wholes[: RARE_COLUMNS + 1], largest_inner, deciding[-1]})
    columns = {str(index): Column(Kind.NUMBERS, sample=head[:, index].tolist()) for index in deciding}
    return next(map(int, suspects_among(columns)), None)


def refuse(name: str, value: Value) -> None:
    if (column := find(value)) is not None:
        raise InputError(
            f"column {column} of {name}, counting from 0, has integers that look like ids or labels; "
            "leave it out, or if it is a feature, pass check_ids=False"
        )
