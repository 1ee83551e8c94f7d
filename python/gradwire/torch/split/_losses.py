# SPDX-License-Identifier: MIT
"""Weights the losses of micro-batches so that they add up to the loss of the whole batch.

DESIGN: how many targets count in a batch is known only after its last micro-batch. So each loss is divided by the
number that the batch would have if all were like the first, and the sums are corrected at the end.
"""
import contextlib
import functools
from typing import Any

import torch
from torch import Tensor, nn

from ..._elastic._trial import NOT_SHOWN, Trial, part_sizes
from ...errors import InputError
from .._common._randomness import Generators
from .._divisor import NUMBER, Reading
from .._internals import map_tensors, tensors_in
from .._lm._loss import IGNORED
from .._trial import Conditions, take_gradient
from .._weighting import Divisor, Weighting, find_weighting
from ._whole_loss import Loss, WholeLoss, refusal

_ATTEMPTS = 4  # of a trial
_TRIED_SAMPLES_MAX = 8  # in one call of the loss. A language model's outputs are large.
_COPIES_MIN = 4  # targets that equal their inputs; fewer may do so by chance
UNSHIFTED = ("the targets equal the inputs, so the model learns to repeat its input. Shift Hugging Face's labels to "
             "the next token: pass input_ids[:, :-1] and labels[:, 1:]")


class Tally:
    """Of one step or evaluation. It stays empty except on the last stage's rank."""

    def __init__(self, samples: int, predicts: bool = False, whole: WholeLoss | None = None) -> None:
        self.whole, self.is_evaluation = whole, not torch.is_grad_enabled()
        self.predicts, self.prediction = predicts, -1  # the likeliest token after the last one, instead of a loss
        self.samples, self._nominal, self._count = samples, 0.0, 0.0
        self.current = 0  # samples of the micro-batch
        self._copies = self._differences = 0
        self.is_sum = False

    def add(self, targets: float, count: float) -> float:
        """Of the micro-batch's `targets`, `count` count. Returns what to divide the sum of their losses by."""
        self._count += count
        self._nominal = self._nominal or self.samples * max(targets / self.current, 1)
        return self._nominal

    @property
    def share(self) -> float:
        """What to divide the summed losses and gradients by. 0 if no target counts."""
        return 1 if self.is_sum else self._count / (self._nominal or 1)

    def begin(self, samples: int, inputs: Tensor, targets: Tensor) -> None:
        """Of a micro-batch. Looks for tokens that were not shifted; one that the text repeats proves nothing."""
        self.current = samples
        are_tokens = inputs.dim() == 2 and not inputs.is_floating_point() and not targets.is_floating_point()
        if not are_tokens or inputs.shape != targets.shape:
            return
        inputs, targets = inputs.cpu().long(), targets.cpu().long()
        is_copy = targets == inputs
        self._differences += int((~is_copy & (targets != IGNORED)).sum())
        neighbours = torch.cat([inputs[:, 1:], inputs[:, -2:][:, :1]], 1)  # the next token; for the last, the previous
        self._copies += int((is_copy & (inputs != neighbours)).sum())

    def warnings(self) -> list[str]:
        is_unshifted = self._copies >= _COPIES_MIN and not self._differences
        return [UNSHIFTED] * is_unshifted


def _traced(tensor: Tensor) -> Tensor:
    """Returns it with a node of its own in an autograd graph, also in an evaluation."""
    if not tensor.is_floating_point():
        return tensor
    return tensor.view_as(tensor) if tensor.requires_grad else tensor.clone().requires_grad_().clone()


def _rows(rows: list[int], tensor: Tensor) -> Tensor:
    return tensor[rows]


def _rows_with_gradients(function: Loss, outputs: Any, targets: Tensor) -> Any:
    """Returns copies of those rows of the outputs and targets. Others would show nothing in a trial."""
    copies = map_tensors(lambda tensor: tensor.detach().clone(), [outputs, targets])
    inputs = [tensor.requires_grad_() for tensor in tensors_in(copies[0]) if tensor.is_floating_point()]
    if (loss := function(*map_tensors(Tensor.clone, copies))).requires_grad:
        loss.backward(inputs=inputs)
    gradients = [each.grad.reshape(len(targets), -1).nan_to_num() for each in inputs if each.grad is not None]
    rows = sorted({row for each in gradients for row in each.any(1).nonzero().flatten().tolist()})
    return map_tensors(lambda tensor: tensor.detach()[rows], copies)


def _count_without_gradient(reading: Reading, samples: int) -> float:
    """Such a micro-batch adds only to the divisor of its step. The result is 0 if it has nothing to average."""
    counts = [reading.value(name) for name in reading.names if not name.startswith(NUMBER)]
    return max(counts, default=0 if reading.is_zero() else samples)


def _run_trial(function: Loss, outputs: Any, targets: Tensor, trial: Trial, generators: Generators) -> list[Reading]:
    """Compares the gradients of the outputs, which must be detached. Returns a reading of each body."""
    inputs = [tensor.requires_grad_() for tensor in tensors_in(outputs) if tensor.is_floating_point()]
    readings = []
    for run in trial.runs():
        generators.seed(run.seed)
        modules = function.modules() if isinstance(function, nn.Module) else ()
        with Conditions(modules, run.attempt, trial.parts) as conditions:
            loss = function(*map_tensors(functools.partial(_rows, run.rows), [outputs, targets]))
            readings.append(Reading(is_in_trial=True))
            readings[-1].add(loss)
            readings[-1].has_drawn = conditions.has_drawn
            if loss.requires_grad:
                loss.backward(inputs=inputs)
        trial.add(readings[-1].body(take_gradient(inputs)))
    return readings


def _weighted(loss: Tensor, divisor: Divisor, outputs: Any, tally: Tally) -> Tensor:
    if divisor.is_in_doubt and tally.is_evaluation and not tally.whole:  # as a plain loop averages its batches
        divisor = Divisor(tally.current)
    if divisor.is_in_doubt:
        if not tally.whole:
            raise refusal(NOT_SHOWN)
        tally.whole.is_needed = True
        return loss.detach()
    count, tally.is_sum = divisor.value, divisor.is_sum
    if count == 0:  # The mean of nothing is NaN, and so may be its gradient.
        return sum((tensor.flatten()[:0].sum() for tensor in tensors_in(outputs)), loss.new_zeros(()))
    return loss * (1 if count is None else count / tally.add(count, count))


class Criterion:
    """The script's loss function. Its trial needs no layer, only the outputs of a micro-batch. Those are few, so
    `WholeLoss` checks the weighting in each step, and takes over where none was shown."""

    def __init__(self, function: Loss, *, is_own: bool) -> None:
        """One of PyTorch's functions needs no check once it has a weighting."""
        self._function, self._is_own = function, is_own
        self._weightings: list[Weighting] = []
        self._has_failed = False

    def _try(self, outputs: Any, targets: Tensor, reading: Reading) -> bool:
        """Returns False if the micro-batch has no gradient, so that a later one must be tried."""
        samples, weighting, generators = len(targets), None, Generators([targets.device])
        # The outputs may have their samples on a different axis, and a loss may accept only one size.
        with contextlib.suppress(Exception), torch.inference_mode(False), torch.enable_grad():
            if all(tensor.shape[:1] == (samples,) for tensor in tensors_in(outputs)):
                generators.seed(0)
                outputs, targets = _rows_with_gradients(self._function, outputs, targets)
                if len(targets):
                    trial = Trial(part_sizes(min(samples, _TRIED_SAMPLES_MAX)), len(targets), _ATTEMPTS)
                    readings = _run_trial(self._function, outputs, targets, trial, generators)
                    weighting = find_weighting(trial, readings, reading, samples)
        generators.restore()
        self._weightings += [weighting] if weighting else []
        self._has_failed = len(targets) > 0 and not weighting
        return len(targets) > 0

    def _divisor(self, outputs: Any, targets: Tensor, reading: Reading, tally: Tally) -> Divisor:
        def known() -> Weighting | None:
            return next((each for each in self._weightings if each.covers(reading)), None)

        if tally.current == tally.samples:
            is_empty = not _count_without_gradient(reading, 1)
            return Divisor(0 if is_empty else tally.current)
        if not (known() or self._has_failed or self._try(outputs, targets, reading)):
            return Divisor(is_sum=True) if tally.is_sum else Divisor(_count_without_gradient(reading, tally.current))
        weighting = known()
        return weighting.divisor(reading, tally.current) if weighting else Divisor(is_in_doubt=True)

    def weighted(self, outputs: Any, targets: Tensor, tally: Tally | None) -> Tensor:
        """A micro-batch's part of the batch's loss, or without a tally its own loss."""
        whole = tally.whole if tally else None
        if tally and whole and whole.value is not None:
            tally.is_sum = True
            return whole.repeated(outputs)
        if whole and whole.is_empty and self._weightings and not (self._is_own or self._has_failed):
            whole = None
        with torch.inference_mode(False), torch.enable_grad():
            outputs = whole.keep(outputs, targets, is_needed=self._has_failed) if whole else outputs
            traced = map_tensors(_traced, outputs) if tally else outputs
            loss = self._function(traced, targets.clone() if targets.is_inference() else targets)
        if loss.dim():
            raise InputError(f"the loss has the shape {list(loss.shape)}; expected one number, the mean")
        if not tally:
            return loss
        reading = Reading()
        reading.add(loss)
        loss = _weighted(loss, self._divisor(outputs, targets, reading, tally), outputs, tally)
        if whole:
            whole.add(loss, tally.share)
        return loss
