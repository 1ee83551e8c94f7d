# SPDX-License-Identifier: MIT
"""Reads a language model's micro-batch in each of its forms: windows, a pair, or the dict that transformers takes."""
from collections.abc import Mapping
from typing import Any, NamedTuple

import torch
from torch import Tensor
from torch.nn import functional

from ...errors import InputError
from .._lm._rows import Pass
from ._losses import IGNORED
from ._model import Batch, unpack_pair

_KEYS = ("input_ids", "labels", "attention_mask", "position_ids")


class Limits(NamedTuple):
    """Of the model."""

    vocabulary: int
    positions: int | None
    can_pack: bool


def _check_dict(batch: Mapping[str, Any]) -> None:
    if "input_ids" not in batch or not set(batch) <= set(_KEYS):
        raise InputError(f"a micro-batch has the keys {', '.join(map(str, batch))}; expected input_ids, and any of "
                         f"{', '.join(_KEYS[1:])}")
    for key in filter(batch.__contains__, _KEYS):
        if not isinstance(value := batch[key], Tensor):
            raise InputError(f"{key} of a micro-batch is a {type(value).__name__}; expected a tensor, so pass a "
                             "collate_fn that makes one")
        is_integer = key == "attention_mask" or not value.is_floating_point()
        if value.dim() != 2 or value.shape != batch["input_ids"].shape or not value.numel() or not is_integer:
            raise InputError(f"{key} of a micro-batch is {list(value.shape)} of {value.dtype}; expected integers of "
                             "the shape (samples, tokens), the same for all keys")
    if "attention_mask" in batch and ((batch["attention_mask"] != 0) & (batch["attention_mask"] != 1)).any():
        raise InputError("attention_mask has values other than 0 and 1; mark packed samples with position_ids")


def _restarts_after_padding(positions: Tensor, is_real: Tensor) -> bool:
    highest = positions.where(is_real, -1).cummax(1).values
    return bool((is_real[:, 1:] & ~is_real[:, :-1] & (positions[:, 1:] <= highest[:, :-1])).any())


def _from_dict(batch: Mapping[str, Any], can_pack: bool) -> Batch:
    _check_dict(batch)
    options = {key: batch[key].cpu().long() for key in _KEYS if key in batch}
    inputs, labels = options.pop("input_ids"), options.pop("labels", None)
    is_real = options.get("attention_mask", torch.ones_like(inputs)).bool()
    are_real = is_real[:, :-1] & is_real[:, 1:]  # a token and the next
    positions = options.get("position_ids")
    restarts = are_real & (False if positions is None else positions.diff() != 1)
    if positions is not None and (restarts.any() or _restarts_after_padding(positions, is_real)):
        if not can_pack:
            raise InputError("position_ids start again within a row, but in transformers this model attends across "
                             "packed samples; pad them instead")
        if (is_real[:, 1:] & ~is_real[:, :-1]).any():
            raise InputError("a packed micro-batch has padding before a token; expected padding only on the right")
        options.pop("attention_mask", None)  # with one, transformers would attend across the samples
    targets = inputs[:, 1:].where(are_real & ~restarts, IGNORED) if labels is None else labels[:, 1:]
    return Batch(inputs, functional.pad(targets, (0, 1), value=IGNORED), options)


def _from_tensors(batch: Any) -> Batch:
    is_windows = isinstance(batch, Tensor) and batch.dim() == 2
    inputs, targets, *_ = unpack_pair((batch[:, :-1], batch[:, 1:]) if is_windows else batch)
    if inputs.dim() != 2 or inputs.shape != targets.shape or not inputs.numel() or inputs.is_floating_point():
        raise InputError(f"a micro-batch has inputs {list(inputs.shape)} of {inputs.dtype} and targets "
                         f"{list(targets.shape)}; expected integers, both of the shape (samples, tokens)")
    return Batch(inputs.cpu().long(), targets.cpu().long(), {})


def unpack_tokens(collated: Any, limits: Limits) -> Batch:
    """On the CPU. Each target is the token after its input."""
    if isinstance(collated, Pass):  # of samples that have been checked here before
        return Batch(collated.inputs, collated.targets, {}, collated.positions)
    batch = _from_dict(collated, limits.can_pack) if isinstance(collated, Mapping) else _from_tensors(collated)
    positions = batch.options.get("position_ids")
    length = batch.inputs.shape[1] if positions is None else int(positions.max()) + 1
    if limits.positions and length > limits.positions:
        raise InputError(f"a sample has {length} tokens; the model allows up to {limits.positions}")
    tokens = torch.cat([batch.inputs.flatten(), batch.targets[batch.targets != IGNORED]])
    if len(bad := tokens[(tokens < 0) | (tokens >= limits.vocabulary)]):
        raise InputError(f"a sample has the token {int(bad[0])}; expected 0 to {limits.vocabulary - 1}")
    return batch
