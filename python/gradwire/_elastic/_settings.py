# SPDX-License-Identifier: MIT
"""Checks a run's settings, and compares them with those of a checkpoint or of the group."""

import contextlib
import itertools
import math
import numbers
import operator
from pathlib import Path
from typing import Any

import numpy as np

from ..errors import InputError, MismatchError

_COUNT_MAX = 1e12

StateDict = dict[str, Any]
Origin = Path | None  # of a state: a checkpoint, or else the group


def first_difference(theirs: str, own: str) -> tuple[str, str] | None:
    pairs = itertools.zip_longest(theirs.split("\n"), own.split("\n"), fillvalue="")
    return next((pair for pair in pairs if pair[0] != pair[1]), None)


def stated_seed(description: str) -> int:
    """For a checkpoint that has no seed of its own. Its run used the one in its description."""
    return int(dict(line.partition(": ")[::2] for line in description.split("\n"))["seed"])


def integer(name: str, value: int, least: int = 1) -> int:
    """ctypes would truncate silently."""
    with contextlib.suppress(TypeError):
        if least <= operator.index(value) < 2**32:
            return operator.index(value)
    raise InputError(f"{name} is {value!r}; expected an integer from {least} to {2**32 - 1}")


def as_number(name: str, value: Any) -> float:
    """It may be an array or a tensor with one element."""
    if isinstance(value, float | np.floating):
        return float(value)
    if math.prod(getattr(value, "shape", ())) != 1:
        raise InputError(f"{name} has the shape {list(value.shape)}; expected one number")
    number = value.item() if hasattr(value, "item") else value
    if not isinstance(number, numbers.Real):
        raise InputError(f"{name} is {value!r}; expected a number")
    return float(number)


def as_count(count: Any) -> float | None:
    number = None if count is None else as_number("count", count)
    if number is not None and not 0 <= number <= _COUNT_MAX:
        raise InputError(f"count is {count}; expected a number from 0 to {_COUNT_MAX:g}")
    return number


def mismatch(origin: Origin, saved: str, own: str) -> MismatchError:
    if not origin:
        return MismatchError(f"this member has '{own}', but the run has '{saved}'")
    return MismatchError(
        f"{origin} is from a run with '{saved}', but this one has '{own}'; "
        "undo the change, delete the file, or choose a different checkpoint directory"
    )
