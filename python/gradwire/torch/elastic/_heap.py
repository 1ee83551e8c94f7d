# SPDX-License-Identifier: MIT
"""Keeps the memory of one micro-batch's gradients mapped for the next.

A plain loop frees its gradients once in a step, but Elastic frees them after each micro-batch. glibc then returns the
top of its heap to the kernel, and the next backward pass takes a page fault for every 4 KiB. Holding on to the gradient
with the highest address prevents that. Unlike `mallopt`, it changes no setting of the process, and ends with the loop.
"""
from collections.abc import Sequence

from torch import Tensor

from ._fingerprints import is_plain

_LEN_MIN = 1 << 16  # smaller ones fill holes lower in the heap
_LEN_MAX = 1 << 25  # larger ones always get a mapping of their own


class HeapAnchor:
    def __init__(self, parameters: Sequence[Tensor]) -> None:
        self._indices = [index for index, parameter in enumerate(parameters)
                         if parameter.is_cpu and is_plain(parameter) and _LEN_MIN <= parameter.nbytes < _LEN_MAX]
        self._highest: list[Tensor] = []  # of this step; one at most
        self._previous: list[Tensor] = []  # likewise of the step before, until this one has reached its peak

    def start_step(self) -> None:
        self._previous, self._highest = self._highest, []

    def hold(self, gradients: Sequence[Tensor | None]) -> None:
        chosen = (gradients[index] for index in self._indices)
        if candidates := [each for each in chosen if each is not None and is_plain(each)]:
            self._highest = [max(self._highest + candidates, key=Tensor.data_ptr)]

    def release(self) -> None:
        self._highest, self._previous = [], []
