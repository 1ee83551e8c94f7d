# SPDX-License-Identifier: MIT
"""Lines of "what: value" that all members, and a checkpoint, must agree on."""
import contextlib
from collections.abc import Iterator, Sequence
from typing import Any

from torch import Tensor, nn
from torch.optim import Optimizer

from ._hashing import checksum
from ._member import DESCRIPTION_MAX
from ._state import IMPLEMENTATION
from ._update import Update
from ._weights import Weights

_LINE_MAX = 96  # that a refusal quotes
_CHANGING = ("last_epoch", "verbose", "T_cur", "T_i", "base_lrs", "lr_lambdas")  # of a scheduler's attributes
_PROBED_STEPS = (0, 1, 10, 100, 1000, 10000)


def _text(value: Any) -> str:
    if isinstance(value, list | tuple):
        return f"({', '.join(map(_text, value))})"
    if isinstance(value, Tensor) and value.numel() == 1:
        value = value.item()
    if isinstance(value, int | float) and not isinstance(value, bool):
        return f"{value:.7g}"
    return str(value) if isinstance(value, str | bool | None) else type(value).__name__


def _shortened(text: str, limit: int) -> str:
    text = text.encode("ascii", "replace").decode()
    return text if len(text) <= limit else f"{text[:limit - 12]}... {checksum(text):08x}"


def _shapes(tensors: Sequence[Tensor]) -> str:
    shapes = checksum([(str(tensor.dtype), str(list(tensor.shape))) for tensor in tensors])
    return f"{sum(tensor.numel() for tensor in tensors)} in {len(tensors)} tensors, shapes and types {shapes:08x}"


def _initial_settings(group: dict[str, Any]) -> dict[str, Any]:
    """Without what a scheduler has changed, and what is switched off or only selects an implementation."""
    omitted = {"params", "param_names", "initial_lr", *IMPLEMENTATION}
    if "max_momentum" in group:
        omitted |= {"momentum", "betas"}
    settings = {**group, "lr": group.get("initial_lr", group.get("lr"))}
    return {key: value for key, value in settings.items()
            if key not in omitted and value is not None and value is not False}


def _optimizer_lines(optimizer: Optimizer) -> Iterator[str]:
    yield f"optimizer: {type(optimizer).__name__}"
    yield f"parameter groups: {_text([len(group['params']) for group in optimizer.param_groups])}"
    groups = [_initial_settings(group) for group in optimizer.param_groups]
    for key in sorted({key for group in groups for key in group}):
        values = [_text(group.get(key)) for group in groups]
        yield f"{key}: {values[0] if len(set(values)) == 1 else ', '.join(values)}"


def _scheduler_lines(scheduler: Any) -> Iterator[str]:
    yield f"scheduler: {type(scheduler).__name__ if scheduler else None}"
    for key, value in sorted(getattr(scheduler, "__dict__", {}).items()):
        if key in ("milestones", "_milestones"):
            yield f"scheduler milestones: {_text(sorted(value))}"
        elif key not in _CHANGING and not key.startswith("_") and isinstance(value, int | float | str):
            yield f"scheduler {key}: {_text(value)}"
    for function in getattr(scheduler, "lr_lambdas", [])[:1]:
        factors = []
        with contextlib.suppress(LookupError, ArithmeticError, ValueError, TypeError, AssertionError):  # past its end
            for step in _PROBED_STEPS:
                factors.append(f"{function(step):.4g}")
        yield f"scheduler factors: {', '.join(factors)}"
    for part in getattr(scheduler, "_schedulers", []):
        yield from _scheduler_lines(part)


def describe(model: nn.Module, weights: Weights, update: Update, seed: int) -> str:
    lines = [f"model: {type(getattr(model, '_orig_mod', model)).__name__}",
             f"trainable parameters: {_shapes(weights.parameters)}",
             f"buffers: {_shapes(weights.tensors()[len(weights.parameters):])}",
             f"frozen parameters: {sum(tensor.numel() for tensor in weights.frozen)}, "
             f"hash {checksum(weights.frozen):08x}",
             f"seed: {seed}", f"clip: {_text(update.clip)}", f"loss scaling: {update.scaler is not None}",
             *_optimizer_lines(update.optimizer), *_scheduler_lines(update.scheduler)]
    return _shortened("\n".join(_shortened(line, _LINE_MAX) for line in lines), DESCRIPTION_MAX - 1)
