# SPDX-License-Identifier: MIT
"""Measures whether a whole model stays within the range of float16."""

import contextlib
from pathlib import Path
from typing import Any, NamedTuple

import torch

from ...torch._lm._blockwise import open_blockwise, peak_activation
from ...torch._lm._export import largest_weight
from ...torch._lm._files import ModelFiles, context_max, vocabulary
from ..data._chat import Chat
from ..data._values import BadRecord

FLOAT16_MAX = torch.finfo(torch.float16).max
_ACTIVATION_MAX = FLOAT16_MAX / 2  # The rest is for other texts.
_PROBE = "Which train leaves first?\n\n1. The one at 9:40, from platform 2."
_PROBE_TOKENS_MAX = 64


class Range(NamedTuple):
    """The largest magnitudes."""

    weight: float
    activation: float

    @property
    def fits_float16(self) -> bool:
        return self.weight <= FLOAT16_MAX and self.activation <= _ACTIVATION_MAX

    def text(self) -> str:
        limit = f"float16's limit of {FLOAT16_MAX:,.0f}"
        if self.weight > FLOAT16_MAX:
            return f"the model has a weight of {self.weight:,.0f}, above {limit}"
        relation = "well within" if self.fits_float16 else "close to" if self.activation <= FLOAT16_MAX else "above"
        return f"the model computes values of up to {self.activation:,.0f}, {relation} {limit}"


def _probe_tokens(tokenizer: Any, config: Any) -> list[int]:
    """The largest values occur at the first token and at delimiters, so a short text shows them."""
    tokens = tokenizer(_PROBE)["input_ids"]
    if tokenizer.chat_template and tokenizer.is_fast:
        with contextlib.suppress(BadRecord):
            tokens = tokenizer(Chat(tokenizer).prompt("", [_PROBE]), add_special_tokens=False)["input_ids"]
    count_max = min(_PROBE_TOKENS_MAX, context_max(config) or _PROBE_TOKENS_MAX)
    return [token for token in tokens if token < vocabulary(config)][:count_max] or [0]


def measure_range(model: Path, tokenizer: Any, scratch: Path) -> Range:
    files = ModelFiles(str(model)).find_all()
    opened = open_blockwise(files, scratch)
    return Range(largest_weight(files), peak_activation(opened, _probe_tokens(tokenizer, opened.config)))
