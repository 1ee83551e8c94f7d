# SPDX-License-Identifier: MIT
"""Lines of "what: value" that all members, and a checkpoint, must agree on."""
from collections.abc import Iterable, Sequence

from torch import Tensor, nn

from .._hashing import checksum
from .._internals import uncompiled
from .._settings import optimizer_lines, scheduler_lines, text
from .._update import Update
from ._member import DESCRIPTION_MAX
from ._weights import Weights

_LINE_MAX = 96  # that a refusal quotes


def _shortened(text: str, limit: int) -> str:
    text = text.encode("ascii", "replace").decode()
    return text if len(text) <= limit else f"{text[:limit - 12]}... {checksum(text):08x}"


def _joined(lines: Iterable[str]) -> str:
    return _shortened("\n".join(_shortened(line, _LINE_MAX) for line in lines), DESCRIPTION_MAX - 1)


def _shapes(tensors: Sequence[Tensor]) -> str:
    shapes = checksum([(str(tensor.dtype), str(list(tensor.shape))) for tensor in tensors])
    return f"{sum(tensor.numel() for tensor in tensors)} in {len(tensors)} tensors, shapes and types {shapes:08x}"


def describe(model: nn.Module, weights: Weights, update: Update, seed: int) -> str:
    schedulers: Sequence[object] = update.schedulers or (None,)
    lines = [f"model: {type(uncompiled(model)).__name__}",
             f"trainable parameters: {_shapes(weights.parameters)}",
             f"buffers: {_shapes(weights.tensors()[len(weights.parameters):])}",
             f"frozen parameters: {sum(tensor.numel() for tensor in weights.frozen)}, "
             f"hash {checksum(weights.frozen):08x}",
             f"seed: {seed}", f"clip: {text(update.clip)}", f"loss scaling: {update.scaler is not None}",
             *(line for optimizer in update.optimizers for line in optimizer_lines(optimizer)),
             *(line for scheduler in schedulers for line in scheduler_lines(scheduler))]
    return _joined(lines)


def describe_member(description: str, weights: Weights, state_names: Iterable[str]) -> str:
    """Adds what a checkpoint compares by itself, and can therefore name."""
    first, *rest = description.split("\n")
    return _joined([first, f"state: {', '.join(sorted(state_names)) or None}", *rest,
                    f"names and order of the parameters: hash {checksum(weights.names()):08x}"])
