# SPDX-License-Identifier: MIT
"""Downloads a sum during the backward pass of its last micro-batch.

DESIGN: once all parameters of a block have their gradients, a hook computes what the sum will be, and downloads that.
It is a guess, since the script may yet call backward again, edit a gradient, or give a count. So the hook changes
neither the gradients nor the sums, and `run.step()` adds as usual. It then compares digests on the device, and
downloads only the pieces that differ. Version counters would be cheaper, but they miss edits through `.grad.data`.
"""
import functools
import threading
from collections.abc import Sequence

import torch
from torch import Tensor
from torch.utils.hooks import RemovableHandle

from .._staging import has_streams
from ._downloads import Downloads
from ._fingerprints import digest, on_host
from ._layout import Layout
from ._sums import Piece, SumStack


class Speculation:
    _guess: tuple[Tensor, float, int]  # the arguments of `start`

    def __init__(self, parameters: Sequence[Tensor], layout: Layout, sums: SumStack, downloads: Downloads) -> None:
        self._parameters, self._sums, self._downloads, self._count = parameters, sums, downloads, layout.count
        self._blocks = {number: block for number, block in enumerate(layout.parameter_blocks)
                        if has_streams(block.device) and block.floats}
        self.is_weight_known = False  # the previous micro-batch had no count
        self._has_failed = False  # a script that changes its gradients will do so again
        self._lock = threading.Lock()  # each device has its own thread in a backward pass
        self._hooks: list[RemovableHandle] = []
        self._awaited: dict[int, set[int]] = {}  # by block, the parameters without a gradient so far
        self._digests: dict[int, Tensor] = {}  # by the first float of each piece that was downloaded

    def start(self, vector: Tensor, weight: float, adds: int) -> None:
        self.cancel()
        if self._has_failed or not self.is_weight_known:
            return
        self._guess = vector, weight, adds
        for number, block in self._blocks.items():
            stream = torch.accelerator.current_stream(block.device)
            self._awaited[number] = {index for index in block.indices if self._parameters[index].requires_grad}
            for index in self._awaited[number]:
                if self._parameters[index].is_leaf:
                    hook = functools.partial(self._on_gradient, number, index, stream)
                    self._hooks.append(self._parameters[index].register_post_accumulate_grad_hook(hook))

    def _on_gradient(self, number: int, index: int, stream: torch.Stream, _: Tensor) -> None:
        block, (vector, weight, adds) = self._blocks[number], self._guess
        with self._lock:
            awaited = self._awaited[number]
            # Kernels on a different stream would not be ordered with those that use the sums and the scratch tensor.
            if index not in awaited or torch.accelerator.current_stream(block.device) != stream:
                return
            awaited.remove(index)
            if awaited:
                return
            gradients = [self._parameters[each].grad for each in block.indices]
            if any(gradient is not None and gradient.layout != torch.strided for gradient in gradients):
                return
            with torch.no_grad():
                for first, values in self._sums.preview(number, gradients, weight, adds):
                    self._digests[first] = digest(values)
                    self._downloads.start((first, values), vector)

    def missing(self, pieces: list[Piece], *, is_exception: bool) -> list[Piece]:
        """Those of the true sum that the vector lacks. A wrong guess ends all guessing, unless `is_exception`."""
        guessed = [(first, values) for first, values in pieces if first in self._digests]
        if not guessed:
            return pieces
        verdicts = [(digest(values) == self._digests[first]).all().view(1) for first, values in guessed]
        self._downloads.complete(self._count)
        right = {first for (first, _), verdict in zip(guessed, on_host(verdicts), strict=True) if verdict}
        self._has_failed = len(right) < len(guessed) and not is_exception
        return [piece for piece in pieces if piece[0] not in right]

    def cancel(self) -> None:
        while self._hooks:
            self._hooks.pop().remove()
        self._digests.clear()
