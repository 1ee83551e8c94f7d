# SPDX-License-Identifier: MIT
"""Refuses a backward pass that the script replays from a CUDA graph.

A replay refills the gradients that it has captured, but Elastic takes each out of `.grad`, so nothing would be trained.
The graphs of `torch.compile` and `make_graphed_callables` run within autograd, and are not affected.
"""

import contextlib
from collections.abc import Sequence

import torch
from torch import Tensor

from ....errors import InputError
from ..._staging import has_streams

_REPLAYS_MAX = 2  # The script may skip one micro-batch after a graph of a forward pass.
_CURE = "so nothing would be trained; call backward() for each micro-batch, and leave graphs to torch.compile"


def refuse_capture(losses: Sequence[Tensor]) -> None:
    """Call it before each backward pass."""
    if any(loss.is_cuda for loss in losses) and torch.cuda.is_current_stream_capturing():
        raise InputError(f"a CUDA graph captures the backward pass, and its replays would not set .grad, {_CURE}")


class EarlierGraphs:
    """Watches for one that was captured before the block. Such a capture leaves its gradients in the model."""

    def __init__(self, parameters: Sequence[Tensor]) -> None:
        self._parameters = parameters
        self._has_replayed = False  # since the last check
        self._fruitless_replays = 0
        self._watching = contextlib.ExitStack()

    def _has_gradient(self) -> bool:
        return any(parameter.grad is not None and has_streams(parameter.device) for parameter in self._parameters)

    def install(self, cleanup: contextlib.ExitStack) -> None:
        if not self._has_gradient():
            return
        original = torch.cuda.CUDAGraph.replay

        def replay(graph: torch.cuda.CUDAGraph) -> None:
            self._has_replayed = True
            original(graph)

        cleanup.enter_context(self._watching)
        self._watching.callback(setattr, torch.cuda.CUDAGraph, "replay", original)
        torch.cuda.CUDAGraph.replay = replay  # type: ignore[method-assign, assignment]

    def check(self) -> None:
        """Call it at the end of each micro-batch."""
        if not self._has_replayed:
            return
        self._has_replayed = False
        if self._has_gradient():
            self._watching.close()
            return
        self._fruitless_replays += 1
        if self._fruitless_replays == _REPLAYS_MAX:
            raise InputError(f"the loop replays a CUDA graph, which does not set .grad, {_CURE}")
