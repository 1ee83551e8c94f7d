# SPDX-License-Identifier: MIT
"""Turns a trial's result into the count of each later micro-batch, and notices one that the trial does not cover.

DESIGN: a micro-batch has only one gradient, so all counts in its loss must keep their proportions. Which of them
weights it then follows from the graph alone, so members agree on that even if their trials round differently.
"""

import itertools
import math
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

import torch
from torch import Tensor

from .._elastic._trial import COUNT_TOLERANCE, SAMPLES, SUM, Trial
from ._divisor import COMPILED, COMPILED_NODE, LABELS, NUMBER, TENSOR, Reading

_GROWTH_MAX = 10  # of a term's factor, after which the loss is tried again
_SCALE_TOLERANCE = 0.02  # A factor may have 16 bits.
_OF_SCRIPT = (NUMBER, TENSOR, COMPILED)  # the kinds of divisors that a script may have computed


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
    may_be_clamped: bool = False  # A count of 1 may stand for 0, since the trial has met no empty part.
    lengths: Sequence[str] = ()  # the script's divisors that are its number of samples, and so never stand for 0
    outline: Sequence[str] = ()  # This and the next are of the micro-batch for which the trial ran.
    factors: Sequence[float] = ()

    @property
    def is_sum(self) -> bool:
        return not self.ratios

    def has_form_of(self, reading: Reading) -> bool:
        has_counts = self.ratios.keys() - {SAMPLES} <= set(reading.names) <= set(self.names)
        return has_counts and reading.reductions == set(self.reductions)

    def covers(self, reading: Reading) -> bool:
        """A term may have been too small for the trial, as at the start of a warm-up."""
        pairs = zip(reading.factors, self.factors, strict=False)
        has_grown = any(now > _GROWTH_MAX * tried for now, tried in pairs)
        return self.has_form_of(reading) and reading.outline == set(self.outline) and not has_grown

    def tried_for(self, reading: Reading) -> "Weighting":
        return self._replace(outline=sorted(reading.outline), factors=reading.factors)

    def fits(self, values: Mapping[str, float]) -> bool:
        count = values.get(next(iter(self.ratios), SUM), 0)
        are_in_ratio = all(_is_close(values.get(name, 0), ratio * count) for name, ratio in self.ratios.items())
        if self.may_be_clamped and any(values.get(name) == 1 for name in self.ratios if name.startswith(_OF_SCRIPT)):
            return False
        return are_in_ratio and all(values.get(name, 0) in (0, value) for name, value in self.constants.items())

    def divisor(self, reading: Reading, samples: int, device: torch.device | None = None) -> Divisor:
        """Given a device, it does not wait, and may return a count that is `on_device` there."""
        name = next(iter(self.ratios), SUM)
        if device and name in reading.names:
            count = reading.value(name, device, is_exact=name in self.lengths)
            if isinstance(count, Tensor):
                return Divisor(on_device=DeviceCount(count, lambda: self.divisor(reading, samples)))
        watched = [each for each in reading.names if each in self.ratios or each in self.constants]
        values = {each: reading.value(each, is_exact=each in self.lengths) for each in watched} | {SAMPLES: samples}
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
    return Weighting(_ratios(shown), {}, reading.names, sorted(reading.reductions), eager.may_be_clamped)


def _has_untried_weights(readings: Sequence[Reading]) -> bool:
    """Weights that were equal for all samples may yet be normalized by batch, as in `w / w.sum()`."""
    columns = itertools.zip_longest(*(reading.are_weights_equal for reading in readings), fillvalue=True)
    return any(map(all, columns)) and not any(reading.has_drawn for reading in readings)


def _have_one_scale(trial: Trial, readings: Sequence[Reading], candidate: str) -> bool:
    """Whether each term over the samples suits the candidate, also one that is 0 at present.

    The first two bodies have the same seed, and are a whole and its part.
    """
    (whole, part), (total, count) = readings[:2], (body.count(candidate) for body in trial.bodies[:2])
    if len(whole.terms) != len(part.terms) or not count:
        return True
    pairs = [pair for pair in zip(whole.terms, part.terms, strict=True) if pair[0].values != pair[1].values]
    return not any(abs(first.scale * total / (second.scale * count) - 1) > _SCALE_TOLERANCE for first, second in pairs)


def _of_counts(trial: Trial, ratios: dict[str, float], reductions: frozenset[str]) -> Weighting:
    shares = {
        name: {body.divisors.get(name, 0) / body.samples for body in trial.bodies}
        for name in ratios
        if name.startswith(_OF_SCRIPT)
    }
    may_be_clamped = any(0 not in each and each != {1} for each in shares.values())
    lengths = [name for name, each in shares.items() if each == {1} and name.startswith(NUMBER)]
    names = sorted({name for body in trial.bodies for name in body.divisors})
    return Weighting(ratios, trial.constants, names, sorted(reductions), may_be_clamped, lengths)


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
    weighting = _of_counts(trial, ratios, next(iter(forms)))
    if len(forms) > 1 or not all(map(weighting.fits, all_values)):
        return None
    if not _have_one_scale(trial, readings, next(iter(ratios), SUM)):
        return None
    if _has_untried_weights(readings) and not any(name.startswith(TENSOR) for name in ratios):
        return None
    if weighting.has_form_of(reading) or reading.is_zero():
        return weighting.tried_for(reading)
    compiled = _for_compiled(weighting, trial, reading, samples) if COMPILED_NODE in reading.reductions else None
    return compiled and compiled.tried_for(reading)
