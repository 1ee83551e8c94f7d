# SPDX-License-Identifier: MIT
"""Computes the script's loss on the outputs of all micro-batches of a step together, as a plain loop does.

DESIGN: a step is first taken with the loss of each micro-batch, since the pipeline cannot wait for the last one. The
gradients that its outputs got are then compared with those of the whole loss. If they differ, the step is taken again
with the latter. So nothing rests on a guess about the loss, and one that adds up costs only a further call.

Of large outputs, only the first micro-batches are kept and compared, unless the trial has found no weighting.
"""

import functools
from collections.abc import Callable
from typing import Any, NamedTuple

import torch
from torch import Tensor

from ..._elastic._trial import NOT_SHOWN, tolerance
from ...errors import InputError
from .._internals import map_tensors, tensors_in

Loss = Callable[[Any, Tensor], Tensor]

_BYTES_MAX = 16 << 20  # of outputs and targets. The plan does not count them.
_SAMPLES_MAX = 1 << 14  # A loss may compare each pair of samples.
_STRICTNESS = 0.03  # times the tolerance, where a difference costs only a repeated step
_NOISE_MARGIN = 10  # One repetition gives only a rough measure of the noise.
_REPEATED_TOLERANCE = 0.1  # of the norm of the outputs
_MISMATCH = "the loss gave a different result for several micro-batches together than for each alone"
_UNREPEATABLE = "the loss needs all micro-batches, but the model's outputs changed when the step was repeated"


def refusal(objection: str) -> InputError:
    return InputError(f"{objection}, and Split cannot compute it on their joined outputs; set micro_batch to batch")


def joined(*parts: Any) -> Any:
    """The parts have the same nesting."""
    columns = zip(*map(tensors_in, parts), strict=True)
    return map_tensors(lambda _: torch.cat(next(columns)), parts[0])


def _floats(outputs: Any) -> list[Tensor]:
    return [tensor for tensor in tensors_in(outputs) if tensor.is_floating_point()]


def _flat(tensors: list[Tensor]) -> Tensor:
    return torch.cat([tensor.detach().flatten().float() for tensor in tensors])


class _Part(NamedTuple):
    """A micro-batch, without its graph."""

    outputs: Any
    targets: Tensor
    gradients: list[Tensor]  # of the floating-point outputs


class WholeLoss:
    """Of one step or evaluation."""

    def __init__(self, function: Loss, samples: int) -> None:
        self._function, self._missing, self._is_training = function, samples, torch.is_grad_enabled()
        self._parts: list[_Part] = []
        self._samples = self._bytes = 0
        self._is_full = False
        self._sum: Any = 0.0  # of the parts' weighted losses
        self._share = 1.0  # by which that and their gradients are to be divided
        self._remaining: list[tuple[_Part, list[Tensor]]] = []  # of a repeated step, with the whole loss's gradients
        self.is_needed = False  # The losses of the micro-batches have no weighting.
        self.value: float | None = None  # after `compare`, if those are wrong

    @property
    def is_empty(self) -> bool:
        return not self._parts

    def keep(self, outputs: Any, targets: Tensor, *, is_needed: bool) -> Any:
        """Call it before a micro-batch's loss, which must be computed from the outputs that it returns."""
        self._samples += len(targets)
        self._bytes += targets.nbytes + sum(tensor.nbytes for tensor in tensors_in(outputs))
        is_large = self._bytes > _BYTES_MAX or self._samples > _SAMPLES_MAX
        self._is_full |= is_large and bool(self._parts) and not is_needed
        if self._is_full:
            return outputs
        self._missing -= len(targets)
        kept = map_tensors(lambda tensor: tensor.detach().clone(), outputs)
        part = _Part(kept, targets.detach().clone(), list(map(torch.zeros_like, _floats(kept))))
        self._parts.append(part)
        outputs = map_tensors(Tensor.clone, outputs)  # A view would lose its hook if the loss worked in place.
        for tensor, gradient in zip(_floats(outputs), part.gradients, strict=True):
            if tensor.requires_grad:
                tensor.register_hook(functools.partial(self._note_gradient, gradient))
        return outputs

    @staticmethod
    def _note_gradient(kept: Tensor, gradient: Tensor | None) -> None:
        if gradient is not None:
            kept.copy_(gradient.detach().to_dense())

    def add(self, loss: Tensor, share: float) -> None:
        """Takes the weighted loss of that micro-batch, and the tally's share so far."""
        if not self._is_full:
            self._sum, self._share = self._sum + loss.detach().float(), share or 1

    def _compute(self, *, trains_parameters: bool = False) -> tuple[Tensor, list[Tensor]]:
        """Returns the loss of all parts, and the gradients of their outputs. The loss may have parameters too."""
        outputs = joined(*(part.outputs for part in self._parts))
        targets = torch.cat([part.targets for part in self._parts])
        leaves = [tensor.requires_grad_() for tensor in _floats(outputs)]
        with torch.enable_grad():
            loss = self._function(map_tensors(Tensor.clone, outputs), targets)
        if self._is_training and loss.requires_grad:
            loss.backward(inputs=None if trains_parameters else leaves)
        return loss.detach().float(), [torch.zeros_like(leaf) if leaf.grad is None else leaf.grad for leaf in leaves]

    def _differs(self, value: Tensor, gradients: list[Tensor]) -> bool:
        """The values show what the outputs' gradients do not, such as a penalty on the weights."""
        epsilon = max(torch.finfo(each.dtype).eps for each in gradients)
        limit = tolerance(epsilon) * (1 if self._missing else _STRICTNESS)
        columns = zip(*(part.gradients for part in self._parts), strict=True)
        used = self._sum / self._share, _flat(list(map(torch.cat, columns))) / self._share
        whole = value, _flat(gradients)
        compared = (int(self._is_training),) if self._missing else (0, 1)
        excesses = {each: (whole[each] - used[each]).norm() - limit * whole[each].norm() for each in compared}
        if all(excess <= 0 for excess in excesses.values()):
            return False
        value, gradients = self._compute()  # The loss may be random.
        again = value, _flat(gradients)
        return not all(excesses[each] <= _NOISE_MARGIN * (again[each] - whole[each]).norm() for each in compared)

    @torch.inference_mode(False)
    def compare(self) -> None:
        """Call it after the last backward pass. Sets `value`, or raises InputError if that is needed but unknown."""
        if self.is_empty and not self.is_needed:
            return
        try:
            value, gradients = self._compute()
            is_wrong = self.is_needed or (bool(value.isfinite()) and self._differs(value, gradients))
        except Exception:  # noqa: BLE001 (the parts may differ in shape, and a loss may accept only their size)
            if self.is_needed:
                raise refusal(NOT_SHOWN) from None
            return
        if is_wrong and self._missing:
            raise refusal(_MISMATCH)
        self.value = float(value) if is_wrong else None

    def repeated(self, outputs: Any) -> Tensor:
        """Returns a micro-batch's part of the whole loss, when the step is taken again."""
        loss = torch.zeros(())
        if not self._remaining:
            loss, gradients = self._compute(trains_parameters=True)
            sizes = [len(part.targets) for part in self._parts]
            pieces = zip(*(gradient.split(sizes) for gradient in gradients), strict=True)
            self._remaining = list(zip(self._parts, map(list, pieces), strict=True))[::-1]
        part, gradients = self._remaining.pop()
        now, before = (_flat(_floats(each)).nan_to_num(0, 0, 0) for each in (outputs, part.outputs))
        if now.shape != before.shape or (now - before).norm() > _REPEATED_TOLERANCE * before.norm():
            raise refusal(_UNREPEATABLE)
        # These terms are 0, and have the wanted gradients. An output may be infinite, as a masked logit is.
        pairs = zip(_floats(outputs), gradients, strict=True)
        return sum((((each - each.detach()).nan_to_num() * gradient).sum() for each, gradient in pairs), loss)
