# SPDX-License-Identifier: MIT
"""Elastic, with the further answers that the trainer's loop needs."""
from collections.abc import Callable
from pathlib import Path
from typing import Any

from torch import Tensor, nn
from torch.optim import Optimizer

from ..torch._common._console import Position, Progress
from ..torch.elastic import Elastic
from ._frozen import random_copies

_CHECKPOINTS = "_gradwire"  # push_to_hub leaves out names that begin with an underscore


class _ProgressUnlessMain(Progress):
    """The main member has the trainer's own bar."""

    def __init__(self, is_main: Callable[[], bool]) -> None:
        super().__init__(True)
        self._is_main = is_main

    def is_due(self) -> bool:
        return super().is_due() and not self._is_main()

    def show(self, status: Position) -> None:
        if not self._is_main():
            super().show(status)


class Run(Elastic):
    def __init__(self, model: nn.Module, optimizer: Optimizer, output_dir: str, **options: Any) -> None:
        super().__init__(model, optimizer, **options)
        self._checkpoint_parent, self._uncompared = Path(output_dir, _CHECKPOINTS), random_copies(model)
        self._writes_copies = False  # scripts read the trainer's own checkpoints
        of_model = set(map(id, model.parameters()))
        self._update.is_clipped = lambda parameter: id(parameter) in of_model  # and not the weights of a loss
        if "progress" not in options:
            self._progress = _ProgressUnlessMain(lambda: self.is_main)

    @property
    def optimizer(self) -> Optimizer:
        """Without Accelerate's wrapper."""
        return self._update.optimizer

    @property
    def gradient_norm(self) -> Tensor | None:
        """Of this member's latest step, before clipping."""
        return self._update.norm

    @property
    def is_dry_run(self) -> bool:
        """Whether the micro-batch only stands for a step that other members have computed."""
        return self._joined().has_dry_run

    @property
    def is_behind(self) -> bool:
        """Whether this member has loaded a state from a later loop."""
        return bool(self._joined().loops.behind)

    @property
    def is_in_group(self) -> bool:
        return self._joined().is_in_group

    @property
    def has_new_parameters(self) -> bool:
        """Whether the optimizer has more to train than at the start."""
        return self._joined().replica.weights.has_new_parameters()

    def checkpoint_soon(self) -> None:
        """At the next end of a loop's body after a step."""
        if self._session and self._session.checkpoints:
            self._session.checkpoints.timer.expire()

    def step_scaled(self, loss: Tensor, factor: int, *, count: Tensor | float) -> bool:
        """As `step`, as if the loss had been multiplied by `factor` before its backward pass."""
        self._joined().replica.factor = factor
        return self.step(loss * factor, count=count)

    def warn_once(self, topic: str, line: str) -> None:
        self._joined().replica.warnings.once(topic, line)
