# SPDX-License-Identifier: MIT
"""Finds by experiment how the losses of micro-batches add up to the loss of their batch, if they do.

DESIGN: a batch is divided only by a weighting that the trial has shown to be right. Otherwise it stays whole, which is
always right, so doubt costs only speed. The *candidates* are a plain sum, a mean over the samples, and a mean over each
divisor that the caller proposes.

In each *attempt*, the caller computes the gradient of two parts A and B, and of both together. A candidate must make
the last from the other two. Some attempts fill each part with copies of one sample, so that the parts are as unlike as
they can be, whatever their size.

Random numbers fall differently in a part and in the whole. An attempt that meets them takes two further parts: AB and
CD must then equal AD and CB, where each sample keeps its place and so its numbers. That cannot tell a mean from a sum,
which the norms of the gradients then do.
"""

import dataclasses
import math
from collections import Counter
from collections.abc import Generator, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ._randomness import task_seed

SAMPLES, SUM = "samples", "sum"
ATTEMPTS = 6
COMPARED_VALUES = 4096  # of each array of a gradient, roughly
COUNT_TOLERANCE = 1e-4
FLOAT32_EPSILON = 2.0**-23

_BODIES = 18  # After so many, a trial goes on only while noise leaves its result open.
_WITH_COPIES = (1, 4)  # the attempts whose parts each repeat one sample
_OTHER_SEEDS = 100  # The seeds of an attempt differ by multiples of this.
_VALUE_TOLERANCE = 1e-4
_NEGLIGIBLE = 0.01  # of a gradient's norm. Some arrays have only rounding errors for a gradient.
_NARROW_MISS = 16  # times the tolerance. Rounding may flip a ReLU, so one attempt may miss by so much.
_NOISE_MARGIN = 3
_OCTAVES_MAX = 0.35  # between the norms of the whole and of the weighted parts. A wrong candidate is off by 1.

ANNOUNCEMENT = (
    "trying whether the micro-batches add up to their batch, so the loop's body runs about 20 extra times, and "
    "run.step() drops those gradients"
)
NOT_SHOWN = "the loss of a batch was not shown to be the mean or sum of those of its micro-batches"
WHOLE_NOTE = (
    "The loop's body gets whole batches, since their parts were not shown to add up. If those do not fit, lower batch, "
    "or give run.step() a count= to divide them as gradient accumulation does"
)

Floats = NDArray[np.float64]


def whole_line(reason: str) -> str:
    return (
        f"{reason}, so one member computes each batch whole; run.step(count=) divides it as gradient accumulation does"
    )


def tolerance(epsilon: float) -> float:
    """Returns the part of a gradient's norm that rounding to that precision may explain."""
    return max(0.003, 12 * epsilon)


def part_sizes(micro_batch: int) -> tuple[int, int]:
    """They make up one micro-batch if that has four samples. Neither is odd or a single sample, unless that is."""
    if micro_batch == 1:
        return 1, 2
    size = max(micro_batch, 4)
    return size // 4 * 2, size - size // 4 * 2


def stride_for(size: int) -> int:
    """Returns the distance between the values that stand for an array."""
    return size // COMPARED_VALUES | 1


class Run(NamedTuple):
    """What the caller is to compute. A row must be the same sample each time, with the same augmentation."""

    rows: list[int]
    seed: int
    attempt: int


@dataclasses.dataclass
class Body:
    """The result of a run."""

    gradient: Sequence[Floats]  # evenly spaced values of each array, times the root of their stride
    divisors: Mapping[str, float] = dataclasses.field(default_factory=dict)
    objective: float = math.nan  # the value of which it is the gradient
    loss: float = math.nan  # the value that the script reports
    epsilon: float = FLOAT32_EPSILON  # of the coarsest type in the computation
    samples: int = 0  # The trial sets it.

    def count(self, candidate: str) -> float:
        """A body that has nothing to average may lack the divisor."""
        if candidate in (SUM, SAMPLES):
            return 1 if candidate == SUM else self.samples
        return self.divisors.get(candidate, math.nan if any(map(np.any, self.gradient)) else 0)


class _Sum(NamedTuple):
    """Of some bodies, each times its count."""

    gradient: Floats
    sizes: Floats  # of each array. The bodies may cancel each other, but their rounding errors do not.
    objective: float
    objective_size: float


class _Noisy(NamedTuple):
    """How a candidate has done in an attempt with random numbers."""

    octaves: float  # by which the whole's gradient is longer than that of the parts
    error: float  # This and the next are parts of its norm.
    noise: float


def _norm(values: Floats) -> float:
    return float(np.linalg.norm(values))


def _weighted_sum(bodies: Sequence[Body], candidate: str) -> _Sum:
    gradient = np.zeros(sum(map(len, bodies[0].gradient)))
    sizes, objective, objective_size = np.zeros(len(bodies[0].gradient)), 0.0, 0.0
    for body in bodies:
        if count := body.count(candidate):  # The mean of nothing is NaN.
            gradient += count * np.concatenate(body.gradient)
            sizes += count * np.array(list(map(_norm, body.gradient)))
            objective, objective_size = objective + count * body.objective, objective_size + abs(count * body.objective)
    return _Sum(gradient, sizes, objective, objective_size)


def _is_additive(left: Sequence[Body], right: Sequence[Body], candidate: str) -> bool:
    totals = [sum(body.count(candidate) for body in side) for side in (left, right)]
    return candidate == SUM or math.isclose(*totals, rel_tol=COUNT_TOLERANCE, abs_tol=COUNT_TOLERANCE)


def _error(left: Sequence[Body], right: Sequence[Body], candidate: str) -> float:
    """Returns how far the weighted sums are apart, as a multiple of the tolerance."""
    first, second = _weighted_sum(left, candidate), _weighted_sum(right, candidate)
    difference = first.gradient - second.gradient
    if not (_is_additive(left, right, candidate) and np.isfinite(difference).all()):
        return math.inf
    ends = np.cumsum(list(map(len, left[0].gradient)))
    errors = np.array(list(map(_norm, np.split(difference, ends[:-1]))))
    sizes = np.maximum(first.sizes, second.sizes)
    epsilon = max(body.epsilon for body in [*left, *right])
    # Each array counts by itself, since an optimizer such as Adam scales each.
    error = float((errors / (sizes + _NEGLIGIBLE * _norm(sizes))).max()) / tolerance(epsilon) if errors.any() else 0
    # The value has no jumps, so it shows a smaller term. Such a term may grow with the number of parts.
    if (size := max(first.objective_size, second.objective_size)) > 0:
        error = max(error, abs(first.objective - second.objective) / size / max(_VALUE_TOLERANCE, 4 * epsilon))
    return error


def _compare_norms(whole: Body, again: Body, parts: Sequence[Body], candidate: str) -> _Noisy | None:
    own, other, of_parts = (_weighted_sum(each, candidate).gradient for each in ([whole], [again], parts))
    if not (own.any() and of_parts.any()):
        return None
    size = _norm(own)
    return _Noisy(math.log2(size / _norm(of_parts)), _norm(own - of_parts) / size, _norm(own - other) / size)


def _fits_in_noise(results: Sequence[_Noisy]) -> bool:
    if len(results) < 2:
        return not results
    octaves, errors, noises = np.array(results).T
    offset, uncertainty = abs(octaves.mean()), octaves.std(ddof=1) / math.sqrt(len(results))
    is_near = offset < _OCTAVES_MAX and 1 - offset > _NOISE_MARGIN * uncertainty
    return bool(is_near and errors.mean() <= _NOISE_MARGIN * noises.mean())


class Trial:
    """The caller computes each of `runs`, and passes the result to `add`."""

    def __init__(self, parts: tuple[int, int], samples: int, attempts: int = ATTEMPTS) -> None:
        """Rows count up to `samples`. With fewer attempts than usual, none may miss."""
        self.parts, self._samples, self._attempts = parts, samples, attempts
        self.bodies: list[Body] = []
        self._errors: dict[str, float] = {}  # the largest of each candidate that may still be right
        self._additive: list[str] = []  # the divisors of which that of a whole is the sum of those of its parts
        self._misses: Counter[str] = Counter()
        self._noisy: dict[str, list[_Noisy]] = {}
        self._sums_of_losses = 0  # attempts in which the reported loss was nearer to a sum, less the others
        self._has_begun = False
        self.is_random = False

    @property
    def note(self) -> str:
        """For an error of the script."""
        sizes = f"{', '.join(map(str, sorted(set(self.parts))))} or {sum(self.parts)}"
        return (
            f"This happened in the trial of the loss, which gives the loop's body {sizes} samples. To do without it, "
            "compute a mean and give run.step() its count="
        )

    def add(self, body: Body) -> None:
        self.bodies.append(body)

    def _compute(self, rows: list[int], seed: int, attempt: int) -> Generator[Run, None, Body]:
        yield Run([row % self._samples for row in rows], task_seed(seed), attempt)
        self.bodies[-1].samples = len(rows)
        return self.bodies[-1]

    def _pair(self, attempt: int, number: int) -> tuple[list[int], list[int]]:
        """Returns the rows of two parts."""
        first, second = self.parts
        if attempt in _WITH_COPIES:
            row = attempt + number
            return [row] * first, [row + max(self._samples // 2, 1)] * second
        start = (attempt - sum(each < attempt for each in _WITH_COPIES) + number) * (first + second)
        return list(range(start, start + first)), list(range(start + first, start + first + second))

    def _judge(self, left: Sequence[Body], right: Sequence[Body]) -> None:
        self._additive = [each for each in self._additive if _is_additive(left, right, each)]
        for candidate in list(self._errors):
            error = _error(left, right, candidate)
            self._errors[candidate] = max(self._errors[candidate], error)
            self._misses[candidate] += error > 1
            if error > _NARROW_MISS or self._misses[candidate] > (self._attempts == ATTEMPTS):
                del self._errors[candidate]

    def _note_losses(self, whole: Body, parts: Sequence[Body]) -> None:
        total = sum(part.loss for part in parts)
        mean = sum(part.loss * part.samples for part in parts) / whole.samples
        as_sum, as_mean = abs(whole.loss - total), abs(whole.loss - mean)
        self._sums_of_losses += (as_sum < as_mean) - (as_mean < as_sum)

    def _attempt(self, attempt: int) -> Iterator[Run]:
        (a, b), (c, d) = self._pair(attempt, 0), self._pair(attempt, 1)
        whole = yield from self._compute(a + b, attempt, attempt)
        if not all(np.isfinite(array).all() for array in whole.gradient):
            return
        # With the same seed, a number that a body draws only once is the same in all.
        parts = []
        for number, rows in enumerate((a, b), 2):
            parts.append((yield from self._compute(rows, attempt + self.is_random * number * _OTHER_SEEDS, attempt)))
        if not self._has_begun and any(map(np.any, whole.gradient)):
            self._has_begun, self._additive = True, list(whole.divisors)
            self._errors = dict.fromkeys([*whole.divisors, SAMPLES, SUM], 0.0)
        self._note_losses(whole, parts)
        if not self.is_random and min((_error([whole], parts, each) for each in self._errors), default=0) <= 1:
            self._judge([whole], parts)
            return
        again = yield from self._compute(a + b, attempt + _OTHER_SEEDS, attempt)
        if not self.is_random and _error([whole], [again], SUM) <= 1:
            self._judge([whole], parts)
            return
        self.is_random, crossed = True, []
        for rows in (c + d, a + d, c + b):
            crossed.append((yield from self._compute(rows, attempt, attempt)))
        self._judge([whole, crossed[0]], crossed[1:])
        for candidate in self._errors:
            if result := _compare_norms(whole, again, parts, candidate):
                self._noisy.setdefault(candidate, []).append(result)

    def runs(self) -> Iterator[Run]:
        for attempt in range(self._attempts):
            yield from self._attempt(attempt)
            has_failed = self._has_begun and not self._errors
            if has_failed or (self.is_random and len(self.bodies) >= _BODIES and self.fitting):
                return

    # ---------- the result ----------

    @property
    def constants(self) -> dict[str, float]:
        """The divisors that have had only one value, apart from 0."""
        values: dict[str, set[float]] = {}
        for body in self.bodies:
            for name, value in body.divisors.items():
                values.setdefault(name, set()).update([value] if value else [])
        return {name: each.pop() for name, each in values.items() if len(each) == 1}

    @property
    def counts(self) -> list[str]:
        """The divisors that add up, whether or not the gradients then do."""
        constants = self.constants
        return [name for name in self._additive if name not in constants]

    def _remaining(self) -> list[str]:
        used = [name for name in self.counts if any(body.divisors.get(name) for body in self.bodies)]
        possible = [*used, SAMPLES, SUM]
        remaining = [each for each in possible if each in self._errors and _fits_in_noise(self._noisy.get(each, ()))]
        return sorted(remaining, key=lambda each: round(self._errors[each], 3))

    @property
    def is_open(self) -> bool:
        """Whether the samples had too few gradients to show anything, so that others might."""
        remaining = self._remaining()
        return not self._has_begun or (SUM in remaining and len(remaining) > 1)

    @property
    def fitting(self) -> list[str]:
        """The candidates that have been shown to be right, with the closest first."""
        return [] if self.is_open else self._remaining()

    @property
    def reports_sum(self) -> bool:
        """Whether the loss that the script reports is a sum, which the gradient need not be."""
        return self._sums_of_losses > 0


def sampled(array: NDArray[Any]) -> Floats:
    """Returns the values that stand for an array in a `Body`."""
    stride = stride_for(array.size)
    values: Floats = array.reshape(-1)[::stride].astype(np.float64) * stride**0.5
    return values
