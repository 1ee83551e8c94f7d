# SPDX-License-Identifier: MIT
"""Measures a model in float32 on the CPU, with one block in memory at a time."""

import functools
from pathlib import Path
from typing import Any

import torch
from torch import Tensor

from ._architecture import files_dtype, is_quantized
from ._arithmetic import Arithmetic
from ._export import read_stored_config
from ._forward import Forward
from ._language import LanguageModel
from ._opening import open_model
from ._weights import Role, Storage

_MASK_MIN = 1e30  # Values of this size mark what attention leaves out, and every type has its own.


def _load(model: LanguageModel, names: list[str], *_: Any) -> None:
    for name in names:
        model.load([name])


def _unload(model: LanguageModel, names: list[str], *_: Any) -> None:
    model.put({name: model.tensor(name).to("meta") for name in names})


def _load_blocks_on_use(model: LanguageModel) -> None:
    names = {id(model.tensor(name)): name for name in model.stored_names if model.is_for_text(name)}
    outside = set(names.values())
    for block in model.blocks:
        stored = [names[id(tensor)] for tensor in block.parameters() if id(tensor) in names]
        matrices = [name for name in stored if name in model.frozen]
        block.register_forward_pre_hook(functools.partial(_load, model, matrices))
        block.register_forward_hook(functools.partial(_unload, model, matrices))
        outside -= set(matrices)
    _load(model, sorted(outside))


def open_blockwise(files: dict[str, Path], scratch: Path) -> LanguageModel:
    """`files` are from `find_files`."""
    model = open_model(read_stored_config(files), files, None, torch.device("cpu"), is_frozen=True)
    model.scratch = scratch
    model.narrow(Storage(files_dtype(model.config), has_4_bits=is_quantized(model.config)))
    model.stream(name for name, frozen in model.frozen.items() if frozen.role != Role.LAYER and model.is_for_text(name))
    _load_blocks_on_use(model)
    model.module.eval()
    return model


@torch.no_grad()
def answer_logits(model: LanguageModel, prompts: list[list[int]], answers: list[list[int]]) -> list[Tensor]:
    """Returns the logits that predict each answer, as (its tokens, vocabulary). One pass computes all."""
    pairs = list(zip(prompts, answers, strict=True))
    rows = [torch.tensor(prompt + answer[:-1]) for prompt, answer in pairs]
    forward = Forward(model, Arithmetic())
    hidden = forward.body(torch.nn.utils.rnn.pad_sequence(rows, batch_first=True))
    return [
        forward.head(hidden[index, len(prompt) - 1 :][: len(answer)]) for index, (prompt, answer) in enumerate(pairs)
    ]


@torch.no_grad()
def peak_activation(model: LanguageModel, tokens: list[int]) -> float:
    """Returns the largest magnitude that enters or leaves a module. The model keeps the hooks that measure it."""
    peaks = [0.0]

    def record(_module: Any, arguments: tuple[Any, ...], output: Any) -> None:
        first_output = output[0] if isinstance(output, tuple) else output
        for value in (*arguments[:1], first_output):
            if isinstance(value, Tensor) and value.is_floating_point() and value.numel():
                sizes = value.abs()
                peaks.append(float(sizes.where(sizes < _MASK_MIN, 0).max()))

    for module in model.module.modules():
        module.register_forward_hook(record)
    Forward(model, Arithmetic()).body(torch.tensor([tokens]))
    return max(peaks)
