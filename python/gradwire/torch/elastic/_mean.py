# SPDX-License-Identifier: MIT
"""Averages the gradients of a step that is not synchronous, at about the cost of a plain loop's accumulation."""
import math
from collections import defaultdict
from collections.abc import Sequence

import torch
from torch import Tensor

from .._internals import is_unshared, lerp_all, multiply_all

_NARROW = (torch.float16, torch.bfloat16)


class RunningMean:
    """The weighted sum of a parameter's gradients is its tensor times its scale.

    The first gradient becomes that tensor, and interpolation keeps it the mean. So no pass is spent on scaling.
    """

    def __init__(self, parameters: Sequence[Tensor]) -> None:
        self._parameters = parameters
        self.clear()

    def clear(self) -> None:
        self._tensors: list[Tensor | None] = [None] * len(self._parameters)
        self._scales = [0.0] * len(self._parameters)

    def _owned(self, index: int, gradient: Tensor) -> Tensor:
        """A tensor with those values that may be changed."""
        if gradient.dtype in _NARROW:
            return gradient.float()
        if gradient.is_conj() or gradient.is_neg():
            return gradient.resolve_conj().resolve_neg()
        is_usable = is_unshared(gradient) and gradient.stride() == self._parameters[index].stride()
        return gradient if is_usable else gradient.clone()

    def add(self, gradients: list[Tensor | None], weight: float, *, is_whole: bool) -> None:
        """Takes the list over. `is_whole` if the step has no other micro-batch."""
        if is_whole and weight:
            self._tensors, self._scales = gradients, [weight] * len(gradients)
            return
        pairs: dict[float, tuple[list[Tensor], list[Tensor]]] = defaultdict(lambda: ([], []))  # by their scale
        tensors, scales = self._tensors, self._scales
        with torch.no_grad():
            for index, (tensor, scale) in enumerate(zip(tensors, scales, strict=True)):
                gradient, gradients[index] = gradients[index], None
                if gradient is None:
                    continue
                if not weight:  # the gradient of a mean over nothing may be NaN
                    tensors[index] = torch.zeros_like(gradient) if tensor is None else tensor
                elif tensor is None or not scale:
                    gradient = gradient.detach()
                    tensors[index], scales[index] = self._owned(index, gradient), weight
                elif tensor.is_sparse:
                    tensors[index] = gradient.to(tensor.dtype) * (weight / scale) + tensor
                elif gradient.is_sparse or gradient.dtype != tensor.dtype:
                    tensor.add_(gradient, alpha=weight / scale)
                else:
                    means, terms = pairs[scale]
                    means.append(tensor)
                    terms.append(gradient.resolve_conj())
                    scales[index] = scale + weight
            for scale, (means, terms) in pairs.items():
                lerp_all(means, terms, weight / (scale + weight))

    def move_to_parameters(self, divisor: float) -> None:
        """Each gradient becomes the weighted sum, divided by `divisor`."""
        tensors, scales = self._tensors, self._scales
        self.clear()
        for scale in set(scales):
            if scale and not math.isclose(scale, divisor):
                multiply_all([tensor for tensor, own in zip(tensors, scales, strict=True)
                              if own == scale and tensor is not None], scale / divisor)
        for index, parameter in enumerate(self._parameters):
            tensor, tensors[index] = tensors[index], None
            if tensor is not None:
                parameter.grad = tensor if tensor.dtype == parameter.dtype else tensor.to(parameter.dtype)
