# SPDX-License-Identifier: MIT
"""Lets a trainer compute repeatable gradients before training, and undoes what that does to its state."""
import contextlib
import copy
from collections import defaultdict, deque
from collections.abc import Iterator
from typing import Any

import torch
from torch import nn
from torch.amp.grad_scaler import GradScaler

from ..torch._trial import LOSS_SCALE, silence

_COPIED_DEPTH = 3


def _copied(value: Any, depth: int = _COPIED_DEPTH) -> Any:
    """Copies nested dicts and the lists in them, such as TRL's metrics, and sums that are kept in a tensor."""
    if type(value) is torch.Tensor and value.numel() == 1:
        return value.clone()
    if depth == 0 or type(value) not in (dict, defaultdict, list, set, deque):
        return value
    result = copy.copy(value)
    if isinstance(value, dict):
        result.update({key: _copied(item, depth - 1) for key, item in value.items()})
    return result


@contextlib.contextmanager
def _keeping_attributes(owner: Any) -> Iterator[None]:
    attributes = vars(owner)
    before = dict(attributes)
    attributes.update({name: _copied(value) for name, value in before.items()})
    try:
        yield
    finally:
        attributes.clear()
        attributes.update(before)


@contextlib.contextmanager
def _keeping_buffers(module: nn.Module) -> Iterator[None]:
    before = [(name, buffer, buffer.to("cpu", copy=True)) for name, buffer in module.named_buffers(recurse=False)]
    try:
        yield
    finally:
        for name, buffer, values in before:
            if getattr(getattr(module, name), "shape", None) == values.shape:  # a cache that has grown stays
                buffer.data.copy_(values)
                setattr(module, name, buffer)


@contextlib.contextmanager
def isolated(trainer: Any) -> Iterator[None]:
    models = nn.ModuleList(value for value in vars(trainer).values() if isinstance(value, nn.Module))
    with contextlib.ExitStack() as undo:
        for owner in (trainer, trainer.state, trainer.callback_handler):
            undo.enter_context(_keeping_attributes(owner))
        trainer.callback_handler.callbacks = []
        for module in models.modules():
            undo.enter_context(_keeping_buffers(module))
            undo.callback(setattr, module, "training", module.training)
            silence(module, undo)
            silence(vars(module).get("config"), undo)
        if scaler := trainer.accelerator.scaler:
            undo.callback(setattr, trainer.accelerator, "scaler", scaler)
            trainer.accelerator.scaler = GradScaler(trainer.args.device.type, init_scale=LOSS_SCALE)
        undo.callback(models.zero_grad)
        yield
