# SPDX-License-Identifier: MIT
"""Lines of "what: value" that all members, and a checkpoint, must agree on."""
from collections.abc import Sequence

from torch import Tensor, nn

from .._hashing import checksum
from .._settings import optimizer_lines, scheduler_lines, text
from .._update import Update
from ._member import DESCRIPTION_MAX
from ._weights import Weights

_LINE_MAX = 96  # that a refusal quotes


def _shortened(text: str, limit: int) -> str:
    text = text.encode("ascii", "replace").decode()
    return text if len(text) <= limit else f"{text[:limit - 12]}... {checksum(text):08x}"


def _shapes(tensors: Sequence[Tensor]) -> str:
    shapes = checksum([(str(tensor.dtype), str(list(tensor.shape))) for tensor in tensors])
    return f"{sum(tensor.numel() for tensor in tensors)} in {len(tensors)} tensors, shapes and types {shapes:08x}"


def describe(model: nn.Module, weights: Weights, update: Update, seed: int) -> str:
    lines = [f"model: {type(getattr(model, '_orig_mod', model)).__name__}",
             f"trainable parameters: {_shapes(weights.parameters)}",
             f"buffers: {_shapes(weights.tensors()[len(weights.parameters):])}",
             f"frozen parameters: {sum(tensor.numel() for tensor in weights.frozen)}, "
             f"hash {checksum(weights.frozen):08x}",
             f"seed: {seed}", f"clip: {text(update.clip)}", f"loss scaling: {update.scaler is not None}",
             *optimizer_lines(update.optimizer), *scheduler_lines(update.scheduler)]
    return _shortened("\n".join(_shortened(line, _LINE_MAX) for line in lines), DESCRIPTION_MAX - 1)
