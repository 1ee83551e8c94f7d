# SPDX-License-Identifier: MIT
"""Turns a trial's result into the count of each later micro-batch, and notices one that the trial does not cover.

DESIGN: a micro-batch has only one gradient, so all counts in its loss must keep their proportions. Which of them
weights it then follows from the graph alone, so members agree on that even if their trials round differently.
"""

import math
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

import torch
from torch import Tensor

from .._elastic._trial import COUNT_TOLERANCE, SAMPLES, SUM, Trial
from ._divisor import COMPILED, COMPILED_NODE, LABELS, TENSOR, Reading


class DeviceCount(NamedTuple):
    """A count that the host has not waited for."""

    value: Tensor  # in float64, with the bits that the host will find
    read: Callable[[], "Divisor"]


class Divisor(NamedTuple):
    value: float | None = None  # the count; None for a sum, for a loss that is not read, and with `on_device`
    is_sum: bool = False
    is_in_doubt: bool = False  # The micro-batch does not behave as those of the trial did.
    on_device: DeviceCount | None = None


def _ratios(values: Mapping[str, float]) -> dict[str, float]:
    first = next(iter(values.values()))
    return {name: value / first for name, value in values.items()}


def _is_close(first: float, second: float) -> bool:
    return math.isclose(first, second, rel_tol=COUNT_TOLERANCE, abs_tol=COUNT_TOLERANCE)


class Weighting(NamedTuple):
    """How the micro-batches of one form of loss make up their batch. A run's state holds it, as JSON."""

    ratios: dict[str, float]  # of each count to the first, which is the weight. A sum has none.
    constants: dict[str, float]  # divisors that might be counts too, if they ever changed
    names: list[str]  # of all divisors that the trial has seen
    reductions: list[str]

    @property
    def is_sum(self) -> bool:
        return not self.ratios

    def covers(self, reading: Reading) -> bool:
        has_counts = self.ratios.keys() - {SAMPLES} <= set(reading.names) <= set(self.names)
        return has_counts and reading.reductions == set(self.reductions)

    def fits(self, values: Mapping[str, float]) -> bool:
        count = values.get(next(iter(self.ratios), SUM), 0)
        are_in_ratio = all(_is_close(values.get(name, 0), ratio * count) for name, ratio in self.ratios.items())
        return are_in_ratio and all(values.get(name, 0) in (0, value) for name, value in self.constants.items())

    def divisor(self, reading: Reading, samples: int, device: torch.device | None = None) -> Divisor:
        """Given a device, it does not wait, and may return a count that is `on_device` there."""
        name = next(iter(self.ratios), SUM)
        if device and name != SUM:
            count = samples if name == SAMPLES else reading.value(name, device) if name in reading.names else 0
            if isinstance(count, Tensor):
                return Divisor(on_device=DeviceCount(count, lambda: self.divisor(reading, samples)))
        watched = [each for each in reading.names if each in self.ratios or each in self.constants]
        values = {each: reading.value(each) for each in watched} | {SAMPLES: samples}
        return Divisor(None if self.is_sum else values.get(name, 0), self.is_sum, not self.fits(values))


def _for_compiled(eager: Weighting, trial: Trial, reading: Reading, samples: int) -> Weighting | None:
    """A trial compiles nothing. A compiled loss shows only those of its divisors that are tensors."""
    values = {name: reading.value(name) for name in reading.names}
    shown = {name: value for name, value in values.items() if name.startswith(COMPILED)}
    constants = {name: value for name, value in values.items() if value in eager.constants.values()}
    if eager.is_sum:
        return Weighting({}, constants, reading.names, sorted(reading.reductions))
    tensors = [name for name in eager.names if name.startswith((TENSOR, LABELS))]
    if not (set(tensors) <= eager.ratios.keys() and bool(tensors) == bool(shown) and all(shown.values())):
        return None
    if len(tensors) < len(eager.ratios):  # The other counts are hidden, so the samples must stand for them.
        if SAMPLES not in trial.fitting:
            return None
        shown[SAMPLES] = samples
    return Weighting(_ratios(shown), {}, reading.names, sorted(reading.reductions))


def find_weighting(trial: Trial, readings: Sequence[Reading], reading: Reading, samples: int) -> Weighting | None:
    """Returns None unless the trial has shown one. `readings` are those of its bodies, and `reading` is that of the
    micro-batch of `samples` for which it ran."""
    fitting, counts, constants = trial.fitting, trial.counts or [SAMPLES], trial.constants
    forms = {frozenset(each.reductions) for each in readings if each.passes and not each.is_zero()} or {frozenset()}
    all_values = [{**body.divisors, SAMPLES: body.samples} for body in trial.bodies]
    if SUM in fitting and 1 not in constants.values():  # That may be the least value of a count.
        ratios = {}
    elif set(counts) <= set(fitting):
        values = max(all_values, key=lambda each: each.get(counts[0], 0))
        ratios = _ratios({name: values.get(name, 0) for name in counts})
    else:
        return None
    names = sorted({name for body in trial.bodies for name in body.divisors})
    weighting = Weighting(ratios, constants, names, sorted(next(iter(forms))))
    if len(forms) > 1 or not all(map(weighting.fits, all_values)):
        return None
    if weighting.covers(reading) or reading.is_zero():
        return weighting
    return _for_compiled(weighting, trial, reading, samples) if COMPILED_NODE in reading.reductions else None
