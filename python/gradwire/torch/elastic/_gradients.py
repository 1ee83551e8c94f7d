# SPDX-License-Identifier: MIT
"""Takes each micro-batch's gradient out of the model, and puts the step's total back."""
import itertools
import math

import torch
from torch import Tensor, nn

from ._layout import as_real, copy_all
from ._weights import Weights

_NARROW = (torch.float16, torch.bfloat16)


class Gradients:
    """With an address, the library adds the micro-batches in a fixed order. Otherwise they are added here.

    Neither sum is kept in `.grad`, so a script's `zero_grad` does no harm.
    """

    def __init__(self, model: nn.Module, weights: Weights) -> None:
        self._weights, self._parameters = weights, weights.parameters
        self._sparse = {id(module.weight) for module in model.modules()
                        if isinstance(module, nn.Embedding | nn.EmbeddingBag) and module.sparse}
        self._sums: dict[int, Tensor] = {}  # by the index of the parameter
        self._must_restore = False

    def clear(self) -> None:
        for parameter in self._parameters:
            parameter.grad = None

    def start(self, address: int | None, leaf: int) -> None:
        self.clear()
        if leaf == 0:
            self._sums = {}
        if address and self._weights.buffers:
            with torch.no_grad():
                for group in self._weights.buffers:
                    group.remember()
            self._must_restore = True

    def restore_buffers(self) -> None:
        """Undoes what a micro-batch of a synchronous step did to them."""
        if self._must_restore:
            self._must_restore = False
            with torch.no_grad():
                for group in self._weights.buffers:
                    group.restore()

    @torch.no_grad()
    def write(self, address: int, weight: float, may_overflow: bool) -> None:
        gradients = [parameter.grad for parameter in self._parameters]
        used = [gradient is not None for gradient in gradients]
        dense = [gradient.to_dense() if gradient.is_sparse else gradient
                 for gradient in gradients if gradient is not None]
        with self._weights.layout.write(address) as vector:
            if len(dense) == len(gradients):
                vector.used.fill_(1)
            else:
                vector.flat.zero_()
                vector.used.copy_(torch.tensor(used, device="cpu"))
            copy_all(list(itertools.compress(vector.parameters, used)), as_real(dense))
            for group, out in zip(self._weights.buffers, vector.buffers, strict=True):
                group.write_change(out)
            vector.overflow.zero_()
            if may_overflow and not vector.flat.isfinite().all():
                vector.flat.zero_()
                vector.used.copy_(torch.tensor(used, device="cpu"))
                vector.overflow.fill_(1)
            if weight != 1:
                vector.flat.mul_(weight)
        self.restore_buffers()

    @torch.no_grad()
    def read(self, address: int) -> None:
        layout = self._weights.layout
        vector, host = layout.read(address), layout.at(address)
        used = [value > 0 for value in host.used.tolist()]
        parameters = list(itertools.compress(self._parameters, used))
        self.clear()
        gradients = [torch.empty_like(parameter) for parameter in parameters]
        copy_all(as_real(gradients), list(itertools.compress(vector.parameters, used)))
        if host.overflow.item() > 0:
            gradients[0].fill_(math.inf)  # so that every member's GradScaler skips the step
        for parameter, gradient in zip(parameters, gradients, strict=True):
            parameter.grad = gradient.to_sparse(1) if id(parameter) in self._sparse else gradient
        for group, change in zip(self._weights.buffers, vector.buffers, strict=True):
            group.add_change(change)

    def add(self, weight: float) -> None:
        if weight == 1:
            self._sums = {index: parameter.grad for index, parameter in enumerate(self._parameters)
                          if parameter.grad is not None}
            self.clear()
            return
        first, sums, terms = [], [], []
        with torch.no_grad():
            for index, parameter in enumerate(self._parameters):
                gradient, parameter.grad = parameter.grad, None
                if gradient is None:
                    continue
                if index in self._sums:
                    sums.append(self._sums[index])
                    terms.append(gradient)
                else:
                    self._sums[index] = gradient.float() if gradient.dtype in _NARROW else gradient
                    first.append(self._sums[index])
            if first:
                torch._foreach_mul_(first, weight)
            if sums:
                torch._foreach_add_(sums, terms, alpha=weight)

    def use_sums(self) -> None:
        sums, self._sums = self._sums, {}
        for index, total in sums.items():
            parameter = self._parameters[index]
            parameter.grad = total if total.dtype == parameter.dtype else total.to(parameter.dtype)
