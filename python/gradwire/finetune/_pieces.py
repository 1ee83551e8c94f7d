# SPDX-License-Identifier: MIT
"""The interface through which members share the pieces of a validation. It needs no PyTorch."""
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import NamedTuple

PIECES_MAX = 64
ANSWER_MAX = 40  # tokens that are generated


class Figure(NamedTuple):
    """The result of a piece: either the mean loss of some samples, or the tokens of an answer."""

    loss: float
    answer: list[int]
    matches: int = 0  # the samples whose last answer the model would generate


# Computes the piece with an index. It must often call the given function, which raises if the piece is not needed.
Compute = Callable[[int, Callable[[], None]], Figure]
# Takes a name, which all members with the same weights use, and the number of pieces. Returns all their figures.
Share = Callable[[str, int, Compute], list[Figure]]


def compute_alone(_name: str, count: int, compute: Compute) -> list[Figure]:
    return [compute(index, lambda: None) for index in range(count)]


class Figures(NamedTuple):
    """What a member shows of the run while it trains."""

    training: dict[int, float]  # losses by step
    validation: dict[int, float]
    samples: int  # from which the validation losses come
    device: str
    peak_bytes: int
    usable_bytes: int


Watch = Callable[[Callable[[], Figures]], AbstractContextManager[object]]  # reads the figures while it is entered
