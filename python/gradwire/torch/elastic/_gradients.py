# SPDX-License-Identifier: MIT
"""Takes each micro-batch's gradient out of the model, and puts the step's mean back."""
import itertools
import math
import operator
from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
import torch
from torch import Tensor, nn
from torch.nn import functional

from ...errors import InputError
from .._internals import add_all, copy_all, multiply_all
from ._layout import as_real
from ._weights import Weights

_NARROW = (torch.float16, torch.bfloat16)
_LIMBS = 4  # a float64 travels as so many 16-bit integers, which adding zeros does not change


class Tally(NamedTuple):
    """What micro-batches add up besides their gradients."""

    weight: float = 0  # by which the gradients were multiplied: their counts, or their shares of the samples
    counted: float = 0  # micro-batches with a count
    uncounted: float = 0  # without one, but with a gradient
    masked: float = 0  # without one, in which the loss counted nothing
    counts: float = 0  # the part of `weight` that counts gave

    def divisor(self) -> float:
        if self.counted and self.uncounted:
            raise InputError("run.step() was given a count for only some micro-batches of a step; give it for all")
        return (self.counts if self.counted else self.weight if self.masked else 1) or 1


class _Extras(NamedTuple):
    """The parts of a vector behind the parameters and buffers."""

    used: Tensor  # positive for each parameter that has a gradient
    dense: Tensor  # likewise, if that is not sparse
    tally: Tensor
    overflow: Tensor  # positive if the loss scale was too high
    notes: Tensor  # from the step's first micro-batch
    renormed: Tensor  # positive for each row that an embedding with max_norm has rescaled


class Gradients:
    """With an address, the library adds the micro-batches in a fixed order. Otherwise they are added here.

    Neither sum is kept in `.grad`, so a script's `zero_grad` does no harm.

    In that fixed order each micro-batch must start from the step's state. So what its forward pass does to buffers
    and to embeddings with `max_norm` is undone, sent along, and repeated on every member.
    """

    def __init__(self, model: nn.Module, weights: Weights, notes: int) -> None:
        self._weights, self._parameters = weights, weights.parameters
        trainable = set(map(id, self._parameters))
        self._embeddings = [module for module in model.modules() if isinstance(module, nn.Embedding | nn.EmbeddingBag)
                            and module.max_norm is not None and id(module.weight) in trainable]
        self._rows = [len(module.weight) for module in self._embeddings]
        self._tables: list[Tensor] = []  # of those, before the micro-batch
        self._sums: dict[int, Tensor] = {}  # by the index of the parameter
        self._tally = Tally()
        self._must_restore = False
        weights.lay_out([len(trainable), len(trainable), len(Tally()), 1, _LIMBS * notes, sum(self._rows)])

    def clear(self) -> None:
        for parameter in self._parameters:
            parameter.grad = None

    def are_zero(self) -> bool:
        gradients = (parameter.grad for parameter in self._parameters if parameter.grad is not None)
        return not any(gradient.to_dense().any() for gradient in gradients)

    def tally(self, share: float, count: float | None, is_masked: bool) -> Tally:
        """Of the micro-batch that has just been computed, which has that share of the step's samples."""
        if count is not None:
            return Tally(counted=1) if is_masked else Tally(weight=count, counted=1, counts=count)
        if is_masked:
            return Tally(masked=1)
        return Tally(weight=share, uncounted=any(parameter.grad is not None for parameter in self._parameters))

    def start(self, address: int | None, leaf: int) -> None:
        self.clear()
        if leaf == 0:
            self._sums, self._tally = {}, Tally()
        if address and (self._weights.buffers or self._embeddings):
            with torch.no_grad():
                for group in self._weights.buffers:
                    group.remember()
                self._tables = [module.weight.clone() for module in self._embeddings]
            self._must_restore = True

    def undo_forward(self) -> None:
        """Of a micro-batch of a synchronous step."""
        if self._must_restore:
            self._must_restore = False
            with torch.no_grad():
                for group in self._weights.buffers:
                    group.restore()
                copy_all([module.weight for module in self._embeddings], self._tables)
            self._tables = []

    # ---------- added by the library ----------

    @torch.no_grad()
    def write(self, address: int, share: float, tally: Tally, may_overflow: bool, notes: Sequence[float]) -> None:
        gradients = [parameter.grad for parameter in self._parameters]
        used = [gradient is not None for gradient in gradients]
        is_dense = [gradient is not None and not gradient.is_sparse for gradient in gradients]
        with self._weights.layout.write(address) as vector:
            if not all(used) or not tally.weight:  # the gradient of a mean over nothing may be NaN
                vector.all_parameters.zero_()
            if tally.weight:
                dense = [gradient.to_dense() for gradient in gradients if gradient is not None]
                copy_all(list(itertools.compress(vector.parameters, used)), as_real(dense))
            for group, out in zip(self._weights.buffers, vector.buffers, strict=True):
                group.write_change(out)
            overflows = may_overflow and not vector.flat.isfinite().all()
            if overflows:
                vector.flat.zero_()
            if tally.weight != 1:
                vector.all_parameters.mul_(tally.weight)
            if share != 1 and vector.buffers:
                vector.all_buffers.mul_(share)
            extras = _Extras(*vector.extras)
            limbs = np.array(notes, "<f8").view("<u2") if notes else np.zeros(len(extras.notes))
            values = (used, is_dense, tally, [overflows], limbs)
            copy_all(extras[:len(values)], [torch.from_numpy(np.array(each, np.float32)) for each in values])
            if self._embeddings:
                extras.renormed.copy_(torch.cat([(module.weight != table).any(1) for module, table
                                                 in zip(self._embeddings, self._tables, strict=True)]))
        self.undo_forward()

    def notes(self, address: int) -> list[float]:
        limbs = _Extras(*self._weights.layout.at(address).extras).notes.numpy()
        return list(limbs.astype("<u2").view("<f8").tolist())

    def _renorm(self, flags: Tensor) -> None:
        for module, rows in zip(self._embeddings, flags.split(self._rows), strict=True):
            functional.embedding(rows.nonzero()[:, 0].to(module.weight.device), module.weight,
                                 max_norm=module.max_norm, norm_type=module.norm_type)

    @torch.no_grad()
    def read(self, address: int) -> None:
        layout = self._weights.layout
        vector, extras = layout.read(address), _Extras(*layout.at(address).extras)
        used, divisor = [value > 0 for value in extras.used.tolist()], Tally(*extras.tally.tolist()).divisor()
        parameters = list(itertools.compress(self._parameters, used))
        self.clear()
        gradients = [torch.empty_like(parameter) for parameter in parameters]
        totals = list(itertools.compress(vector.parameters, used))
        if extras.overflow.item() > 0:
            for gradient in gradients:
                gradient.fill_(math.inf)  # so that every member's GradScaler skips the step
        elif divisor == 1:
            copy_all(as_real(gradients), totals)
        else:
            for gradient, total in zip(as_real(gradients), totals, strict=True):
                torch.div(total, divisor, out=gradient)
        for parameter, gradient, dense in zip(parameters, gradients, itertools.compress(extras.dense.tolist(), used),
                                              strict=True):
            parameter.grad = gradient if dense else gradient.to_sparse(1)
        for group, change in zip(self._weights.buffers, vector.buffers, strict=True):
            group.add_change(change)
        if self._embeddings:
            self._renorm(extras.renormed)

    # ---------- added here ----------

    @torch.no_grad()
    def add(self, share: float, tally: Tally) -> None:
        if share == 1 and tally.weight:
            self._sums = {index: parameter.grad for index, parameter in enumerate(self._parameters)
                          if parameter.grad is not None}
            self.clear()
            return
        self._tally = Tally(*map(operator.add, self._tally, tally))
        first, sums, terms = [], [], []
        for index, parameter in enumerate(self._parameters):
            gradient, parameter.grad = parameter.grad, None
            if gradient is None:
                continue
            if not tally.weight:
                gradient.zero_()
            if index in self._sums:
                sums.append(self._sums[index])
                terms.append(gradient)
            else:
                self._sums[index] = gradient.float() if gradient.dtype in _NARROW else gradient
                first.append(self._sums[index])
        multiply_all(first, tally.weight)
        add_all(sums, terms, tally.weight)

    def use_sums(self) -> None:
        sums, self._sums = self._sums, {}
        if (divisor := self._tally.divisor()) != 1:
            multiply_all(list(sums.values()), 1 / divisor)
        for index, total in sums.items():
            parameter = self._parameters[index]
            parameter.grad = total if total.dtype == parameter.dtype else total.to(parameter.dtype)
