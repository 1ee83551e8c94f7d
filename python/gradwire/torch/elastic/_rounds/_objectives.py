# SPDX-License-Identifier: MIT
"""Notices a loop whose parts of the model follow different losses, as in a GAN.

One part's gain is then the other's loss, so a lower loss does not show better weights. Such a loop runs several
backward passes, which reach different parameters.
"""

import traceback
from collections import defaultdict
from collections.abc import Sequence

import torch.autograd.function
from torch import Tensor
from torch.utils.hooks import RemovableHandle

from ..._internals import backward_pass_id


def _is_nested() -> bool:
    """Reentrant checkpointing runs a backward pass of its own for each block, from within an autograd function."""
    files = (frame.f_code.co_filename for frame, _ in traceback.walk_stack(None))
    return torch.autograd.function.__file__ in files


class Objectives:
    def __init__(self, parameters: Sequence[Tensor]) -> None:
        self._parameters = parameters
        self._hooks: list[RemovableHandle] = []
        self._reached: dict[int, set[int]] = defaultdict(set)  # the ids of parameters, by backward pass

    def watch(self) -> None:
        """Call it before the script gets a micro-batch."""
        self.stop()
        trained = (each for each in self._parameters if each.requires_grad and each.is_leaf)
        self._hooks = [each.register_post_accumulate_grad_hook(self._on_gradient) for each in trained]

    def _on_gradient(self, parameter: Tensor) -> None:
        if not _is_nested():
            self._reached[backward_pass_id()].add(id(parameter))

    def are_several(self) -> bool:
        """False unless it is watching."""
        return len(set(map(frozenset, self._reached.values()))) > 1

    def stop(self) -> None:
        while self._hooks:
            self._hooks.pop().remove()
        self._reached.clear()
