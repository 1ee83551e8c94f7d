# SPDX-License-Identifier: MIT
"""Finds by experiment how the losses of micro-batches add up to the loss of their batch, if they do.

DESIGN: the gradient of a few samples is computed for all of them together, and for two parts of them. A weighting is
right if it makes the first from the other two. That holds whatever the loss is made of, so it settles what the autograd
graph leaves open. Such an *attempt* has no more samples than a micro-batch, except that it needs two. A wrong weighting
often suits a few samples by chance, as when they have one class, so the right one must suit all attempts.
"""

import contextlib
import math
import re
from collections.abc import Iterable, Iterator
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn import functional

from ._divisor import Divisor, Divisors, Weighting

TOLERANCE, NARROW_TOLERANCE = 0.003, 0.1  # relative to the gradient's norm
# Rounding may flip a ReLU or the choice of an expert, so an error between these counts only if it recurs.
_ERRORS, _NARROW_ERRORS = (TOLERANCE, 0.05), (NARROW_TOLERANCE, 0.3)
FEW_SAMPLES = 5  # Parts of 2 and 3 differ in size, and neither loses its first axis to a `squeeze()`.
_COMPARED_VALUES = 4096  # of each gradient, roughly
NOISE_MARGIN = 10  # One repetition gives only a rough measure of the noise.
_NOISE_SETTING = re.compile(r"drop|jitter|noise|mask_\w+_prob")
_RANDOM_LAYER = re.compile(r"Drop|Stochastic")  # these call their rate `p`
_MISMATCH = (
    "in a trial, the loss gave a different gradient for a few samples together than for two parts of them, as with "
    "in-batch negatives, weights or thresholds from the batch, values that are normalized by batch, a ratio, a mean "
    "over padding, or a divisor with an offset or a minimum"
)
_CHANGING_WEIGHTS = "the loss has weights that depend on the batch, as those from its numbers of each class do"


def silence(owner: Any, undo: contextlib.ExitStack) -> None:
    """Sets the rates of dropout and other noise to zero.

    eval() would also turn off gradient checkpointing, and hide what couples samples only in training.
    """
    attributes = getattr(owner, "__dict__", {})
    for name, value in list(attributes.items()):
        is_rate = _RANDOM_LAYER.search(type(owner).__name__) if name == "p" else _NOISE_SETTING.search(name)
        if is_rate and (type(value) is float or name == "neftune_noise_alpha"):
            undo.callback(attributes.__setitem__, name, value)
            attributes[name] = 0.0


def _unchanged(input: Tensor, *_arguments: Any, **_options: Any) -> Tensor:  # noqa: A002 (it is PyTorch's name)
    return input.clone()


@contextlib.contextmanager
def trial_conditions(modules: Iterable[nn.Module]) -> Iterator[None]:
    """Turns off dropout and batch norm, which may depend on the micro-batch, and compiles nothing for the new sizes."""
    with contextlib.ExitStack() as undo:
        for module in modules:
            silence(module, undo)
        for name in ("dropout", "batch_norm"):
            undo.callback(setattr, functional, name, getattr(functional, name))
            setattr(functional, name, _unchanged)
        undo.enter_context(torch.compiler.set_stance("force_eager"))
        yield


def take_gradient(tensors: Iterable[Tensor]) -> Tensor:
    """Clears the gradients, and returns evenly spaced values of them, scaled so that their norms stay the same."""
    values = []
    for tensor in tensors:
        stride = tensor.numel() // _COMPARED_VALUES | 1
        gradient = torch.zeros_like(tensor) if tensor.grad is None else tensor.grad.to_dense()
        values.append(gradient.detach().reshape(-1)[::stride].cpu().real.double() * stride**0.5)
        tensor.grad = None
    return torch.cat(values)


class Trial:
    """For each attempt, the caller computes each of `runs`, and passes the result to `add`."""

    def __init__(self, micro_batch: int, *, is_hidden: bool, has_layers: bool = True) -> None:
        """`is_hidden` if a real micro-batch's graph shows no count, although that of the trial may."""
        self.samples = max(micro_batch, 2)
        cut = (self.samples - (self.samples >= FEW_SAMPLES)) // 2
        self.spans = [slice(0, self.samples), slice(0, cut), slice(cut, self.samples)]
        self._sizes = [cut, self.samples - cut]  # of the parts
        self._is_hidden, self._has_layers = is_hidden, has_layers
        self._gradients: list[Tensor] = []  # of this attempt, as are the readings
        self._readings: list[Divisors] = []
        # For each weighting that may still be right, how often it has failed narrowly. The preferred one is first.
        self._misses = dict.fromkeys([Weighting.SAMPLES, Weighting.SUM] if is_hidden else Weighting, 0)
        self._divides_by_samples = True  # in every attempt so far
        self._has_gradients = False  # in all runs of some attempt
        self._had_finite_whole = self._had_finite_parts = False  # in some attempt
        self.terms_counts: set[int] = set()  # of the whole's loss in the attempts
        self.is_random = False  # so much that further attempts would show nothing
        self.weighting: Weighting | None = None  # None if the trial cannot tell
        self.objection = ""

    @property
    def needs_other_samples(self) -> bool:
        return not (self._has_gradients and 0 in self._misses.values())

    @property
    def needs_larger_parts(self) -> bool:
        return self._had_finite_whole and not self._had_finite_parts

    @property
    def may_be_sum(self) -> bool:
        return Weighting.SUM in self._misses

    def add(self, gradient: Tensor, reading: Divisors) -> None:
        self._gradients.append(gradient)
        self._readings.append(reading)

    def _shares(self, weighting: Weighting) -> list[float]:
        """Returns the weights of the parts, which are 0 if that weighting does not apply."""
        if weighting == Weighting.SUM:
            return [1, 1]
        # If nothing counts, only a penalty on the weights is left, which any mean leaves as it is.
        if weighting == Weighting.SAMPLES or self._readings[0].result(weighting) == Divisor(0):
            return [size / self.samples for size in self._sizes]
        whole, *counts = (reading.result(weighting).value or 0 for reading in self._readings[:3])
        if weighting == Weighting.DIVISORS:
            self._divides_by_samples &= counts == self._sizes
        adds_up = math.isclose(whole, sum(counts), rel_tol=1e-4)  # A count does, unlike a constant.
        if weighting in (Weighting.DIVISORS, Weighting.NORMALIZED) and not adds_up:
            return [0, 0]
        return [count / (sum(counts) or 1) for count in counts]

    def _errors(self, noise: float) -> dict[Weighting, float]:
        """Returns how far each remaining weighting is from the whole's gradient, beyond the noise."""
        whole, parts = self._gradients[0], torch.stack(self._gradients[1:3])
        errors = {}
        for weighting in self._misses:
            terms = parts.new_tensor(self._shares(weighting))[:, None] * parts
            excess = (whole - terms.sum(0)).norm() - NOISE_MARGIN * noise
            # The parts may cancel each other, but their rounding errors do not.
            errors[weighting] = float(excess / terms.norm(dim=1).sum()) if excess > 0 else 0
        return errors

    def runs(self) -> Iterator[tuple[int, int]]:
        """Yields the index of a span, and a seed for the generators. When it ends, the verdict includes the attempt."""
        self._gradients, self._readings = [], []
        for index in range(len(self.spans)):
            yield index, 0
        self.terms_counts.add(self._readings[0].terms_count)
        self._had_finite_whole |= bool(self._gradients[0].isfinite().all())
        if all(gradient.isfinite().all() for gradient in self._gradients):  # A part may have nothing to average.
            self._had_finite_parts = True
            tolerance, clear_error = _NARROW_ERRORS if self._readings[0].rounds_coarsely else _ERRORS
            clear_error = clear_error if self._has_layers else tolerance
            errors = self._errors(noise=0)
            if min(errors.values()) > tolerance:
                yield 0, 1  # The loss may be random, as that of a diffusion model is.
                errors = self._errors(float((self._gradients[-1] - self._gradients[0]).norm().nan_to_num(torch.inf)))
                self.is_random = max(errors.values()) <= tolerance
            misses = {each: count + (errors[each] > tolerance) for each, count in self._misses.items()}
            self._misses = {each: count for each, count in misses.items() if count < 2 and errors[each] <= clear_error}
            self._has_gradients |= all(gradient.any() for gradient in self._gradients)
        self._conclude()

    def _has_changing_weights(self) -> bool:
        """The gradients do not show that if the samples have one class. Weights for each sample differ in shape."""
        whole, *parts = (reading.loss_weights for reading in self._readings[:3])
        pairs = (pair for part in parts if len(part) == len(whole) for pair in zip(whole, part, strict=True))
        return any(first.shape == second.shape and not torch.equal(first, second) for first, second in pairs)

    def _conclude(self) -> None:
        if self._has_changing_weights():
            self.objection = _CHANGING_WEIGHTS
            return
        if not self._misses:
            self.objection = _MISMATCH
            return
        matching = [each for each, count in self._misses.items() if count == min(self._misses.values())]
        if self._divides_by_samples and Weighting.SAMPLES in matching:  # The other weightings cover that.
            matching = [each for each in matching if each != Weighting.DIVISORS]
        # Beside a part without a gradient, a mean over what counts looks like a sum.
        is_open = Weighting.SUM in matching and (len(matching) > 1 or not self._has_gradients)
        self.weighting = None if is_open else matching[0]
        # A term that scales differently from the rest may be too small to show here, but not in the whole batch.
        suspects = set.intersection(*(reading.suspects() for reading in self._readings[:3]))
        if suspects and Weighting.SUM not in matching:
            self.objection = min(suspects)[0]
        elif self._is_hidden:  # The graph shows what the numbers may miss, such as a small penalty beside a sum.
            reading = self._readings[0].result(self.weighting)
            self.objection = reading.objection
            self.weighting = Weighting.SUM if reading.is_sum else self.weighting
