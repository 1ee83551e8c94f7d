# SPDX-License-Identifier: MIT
"""Writes the whole model of an adapter, in a type that keeps the adapter's loss.

DESIGN: an adapter changes most weights by less than bfloat16 can resolve. float16 is eight times as fine and no larger,
but programs compute in the type of the files, and some models overflow in it. One forward pass finds those.
"""

import contextlib
from pathlib import Path
from typing import Any, NamedTuple

import torch

from ..._terminal import log
from ...torch._lm._architecture import files_dtype
from ...torch._lm._export import WeightOverflowError, merge, remove_weights
from ...torch._lm._files import ModelFiles, context_max, vocabulary
from ...torch._lm._opening import open_model
from ...torch._lm._peak import peak_activation
from ..data._chat import Chat
from ..data._values import BadRecord
from ._merge_options import MergeOptions
from ._origin import Origin
from ._side_files import remove_side_files, write_side_files
from ._staging import staged

_FLOAT16_PEAK_MAX = torch.finfo(torch.float16).max / 2  # The rest is for other texts, and for the adapter.
_PROBE = "Which train leaves first?\n\n1. The one at 9:40, from platform 2."
_PROBE_TOKENS_MAX = 64


class Trained(NamedTuple):
    base: ModelFiles
    adapter: Path
    tokenizer: Any
    origin: Origin


def _probe_tokens(tokenizer: Any, config: Any) -> list[int]:
    """The largest values occur at the first token and at delimiters, so a short text shows them."""
    tokens = tokenizer(_PROBE)["input_ids"]
    if tokenizer.chat_template and tokenizer.is_fast:
        with contextlib.suppress(BadRecord):
            tokens = tokenizer(Chat(tokenizer).prompt("", [_PROBE]), add_special_tokens=False)["input_ids"]
    count_max = min(_PROBE_TOKENS_MAX, context_max(config) or _PROBE_TOKENS_MAX)
    return [token for token in tokens if token < vocabulary(config)][:count_max] or [0]


def _log_float32(reason: str) -> None:
    log(f"storing the model in float32, because {reason}. --dtype bfloat16 halves its size, and may raise its loss")


def _choose_dtype(trained: Trained, scratch: Path) -> torch.dtype:
    config = trained.base.read_config()
    if files_dtype(config) != torch.bfloat16:
        return files_dtype(config)
    model = open_model(config, trained.base.find_all(), None, torch.device("cpu"), is_frozen=True)
    peak = peak_activation(model, _probe_tokens(trained.tokenizer, config), scratch)
    if peak <= _FLOAT16_PEAK_MAX:
        return torch.float16
    _log_float32(f"it computes values of {peak:.0f}, and could overflow in float16")
    return torch.float32


def _write_weights(trained: Trained, options: MergeOptions, out: Path) -> None:
    def write(dtype: torch.dtype | None) -> None:
        has_4_bits = trained.origin.has_4_bits and not options.like_base
        with_experts = trained.origin.has_4_bit_experts
        merge(trained.base.find_all(), trained.adapter, out, dtype, has_4_bits=has_4_bits, with_experts=with_experts)

    if options.like_base or options.dtype:
        write(getattr(torch, options.dtype) if options.dtype else None)
        return
    try:
        write(_choose_dtype(trained, out))
    except WeightOverflowError:
        _log_float32("one of its weights is too large for float16")
        write(torch.float32)


def write_merged(trained: Trained, options: MergeOptions, out: Path) -> None:
    """Replaces an earlier model in `out` once the new one is complete."""
    with staged(out) as stage:
        _write_weights(trained, options, stage)
        write_side_files(trained.base, trained.tokenizer, trained.origin, stage)
        trained.origin.write(stage)
        remove_weights(out)
        remove_side_files(out)
