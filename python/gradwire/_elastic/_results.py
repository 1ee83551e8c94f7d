# SPDX-License-Identifier: MIT
"""The result of one micro-batch, in a few numbers, by which two processes compare their functions.

DESIGN: with the same weights, samples and seed, a micro-batch must give the same loss and gradient. A script may have
its own generator, and devices draw different numbers, so a process that misses repeats the micro-batch with other
seeds. It has failed only if the expected result lies far outside their spread.
"""

import json
import math
import struct
from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from ._member import ATTACHMENT_LEN
from ._trial import Floats

REPETITIONS = 32

_SUMS = 28  # of a gradient's values with random signs, which keep its distance from another within about 15 %
_PACKED = struct.Struct(f"<I{_SUMS + 3}f")
_LOSS_TOLERANCE, _GRADIENT_TOLERANCE = 0.03, 0.25  # These allow for bfloat16, and for the ReLUs that it flips.
_CONVERGED = 1e-3  # of the run's first loss or gradient. What is left below that may be all rounding.
_SPREAD_MARGIN = 3

assert _PACKED.size == ATTACHMENT_LEN


class Position(NamedTuple):
    """Identifies the weights."""

    run: int
    loop: int
    steps: int


class Result(NamedTuple):
    loss: float  # NaN if it is not known, as are the next
    sums: list[float]

    @classmethod
    def of(cls, loss: float | None, gradient: Sequence[Floats] | None) -> "Result":
        """Takes the evenly spaced values of each array, as a trial does."""
        sums = np.full(_SUMS, math.nan)
        if gradient is not None:
            values = np.concatenate(gradient)
            choices = np.random.RandomState(0).randint(2 * _SUMS, size=len(values))  # Its numbers never change.
            sums = np.bincount(choices // 2, np.where(choices % 2, values, -values), _SUMS).astype(np.float64)
        return cls(math.nan if loss is None else loss, sums.tolist())

    def parts(self) -> tuple[Floats, Floats]:
        return np.array([self.loss]), np.array(self.sums)

    def sizes(self) -> list[float]:
        """Returns 0 for a part that is not known."""
        return [float(np.linalg.norm(part)) if np.isfinite(part).all() else 0 for part in self.parts()]


class Reference(NamedTuple):
    """A result, with what a different process needs to repeat it."""

    position: Position
    samples: list[int] | None  # the positions in the loop; None stands for its first micro-batch
    seed: int
    result: Result
    first_sizes: list[float]  # of the run's first result

    def find_miss(self, own: Sequence[Result]) -> str | None:
        """Describes how those differ by more than rounding and their spread explain."""
        for number, tolerance in enumerate((_LOSS_TOLERANCE, _GRADIENT_TOLERANCE)):
            expected = self.result.parts()[number]
            found = np.array([part for each in own if np.isfinite(part := each.parts()[number]).all()])
            if not (len(found) and np.isfinite(expected).all()):
                continue
            mean, size = found.mean(0), float(np.linalg.norm(expected))
            rounding = tolerance * size + _CONVERGED * self.first_sizes[number]
            spread, distance = np.linalg.norm(found - mean, axis=1).max(), np.linalg.norm(expected - mean)
            if distance <= rounding + _SPREAD_MARGIN * spread:
                continue
            if number == 0:
                return f"its loss is {mean[0]:.4g} instead of {expected[0]:.4g}"
            return f"its gradient is {distance / max(size, float(np.linalg.norm(mean))):.0%} off"
        return None

    def to_text(self) -> str:
        return json.dumps(self)

    @classmethod
    def from_text(cls, text: str | bytes) -> "Reference":
        """Raises ValueError if it is damaged."""
        try:
            position, samples, seed, (loss, sums), (loss_size, gradient_size) = json.loads(text)
            integers = [*position, *(samples or ()), seed]
            if len(sums) == _SUMS and samples != [] and all(type(each) is int and each >= 0 for each in integers):
                result = Result(float(loss), list(map(float, sums)))
                return cls(Position(*position), samples, seed, result, [float(loss_size), float(gradient_size)])
        except (TypeError, OverflowError, RecursionError):
            pass
        raise ValueError("expected the result of a micro-batch")

    def to_attachment(self, weights_hash: int) -> bytes:
        """For the loop's first micro-batch with the seed 0."""
        with np.errstate(over="ignore"):
            values = np.array([*self.first_sizes, self.result.loss, *self.result.sums], np.float32)
        return _PACKED.pack(weights_hash % 2**32, *values.tolist())

    @classmethod
    def from_attachment(cls, data: bytes, position: Position, weights_hash: int) -> "Reference | None":
        """Returns None if it is for different weights."""
        their_hash, loss_size, gradient_size, loss, *sums = _PACKED.unpack(data)
        if their_hash != weights_hash % 2**32:
            return None
        return cls(position, None, 0, Result(loss, sums), [loss_size, gradient_size])
