# SPDX-License-Identifier: MIT
"""Distinguishes the effect of rounding on a greedy answer from that of a broken file.

DESIGN: equal texts are too much to ask, since rounding decides between tokens that are almost equally likely, and all
that follows then differs. So the model rates the first token that it would not have chosen itself. Later tokens say
less, because a model soon predicts repeated nonsense. The rating is relative to the spread of the logits, so that the
same limits hold for a confident model and for one that has hardly been trained.
"""

from collections.abc import Sequence
from typing import NamedTuple

from torch import Tensor

CLOSE_MAX = 0.03  # In the tested families, rounding to 16 bits gives a distance of up to 0.001.
_RELATED_MAX = 0.5  # Beyond it, a token is nearer to a random one than to the model's choice.


class Departure(NamedTuple):
    position: int
    likeliest: int  # the model's own token there
    distance: float  # 0 for a token that is as likely as that, and 1 for one with the median logit


def find_departure(answer: list[int], logits: Tensor) -> Departure | None:
    """Returns None for the model's own greedy answer. `logits` are (tokens of the answer, vocabulary)."""
    for position, (token, row) in enumerate(zip(answer, logits, strict=True)):
        if token != (likeliest := int(row.argmax())):
            distance = (row[likeliest] - row[token]) / (row[likeliest] - row.median())
            return Departure(position, likeliest, float(distance.nan_to_num(nan=1.0)))
    return None


def is_broken(distances: Sequence[float], *, is_exact: bool) -> bool:
    """Takes a distance for each answer. Even an exact file may move one, if rounding chooses a different expert."""
    changed = sum(distance > CLOSE_MAX for distance in distances)
    unrelated = sum(distance > _RELATED_MAX for distance in distances)
    if is_exact:
        return unrelated > 0 or 2 * changed >= len(distances)
    return 2 * unrelated >= len(distances)
