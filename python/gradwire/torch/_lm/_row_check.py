# SPDX-License-Identifier: MIT
"""Checks that a model computes the same for samples in a row as for each alone.

It uses a mock-up in float32, because rounding in 16 bits would hide a small leak between samples.
"""
from typing import Any

import torch
from torch import nn

from .._common._console import log
from ._attention import Row
from ._mock_up import MockUp, ordinary_tokens
from ._rows import ROW_TOKENS_MAX

# By their indices in the row. The second and third share openings of different lengths, and the last shares none.
_SAMPLES = ((0, 1, 2, 3, 4), (0, 1, 2, 5, 6), (0, 7, 8, 9, 10), (11, 12, 13, 14, 15))
_TOLERANCE = 3e-5  # relative to the largest value
_CPU = torch.device("cpu")


def _compare(config: Any) -> str:
    mock_up = MockUp(config)
    if any(isinstance(part, nn.Conv1d) for block in mock_up.blocks for part in block.modules()):
        return "it has recurrent or convolutional layers"  # which may take gigabytes even in a mock-up
    indices = torch.tensor(_SAMPLES)
    tokens = ordinary_tokens(config, int(indices.max()) + 1)
    positions = torch.zeros_like(tokens)
    positions[indices] = torch.arange(indices.shape[1])
    row = Row(positions[None], _CPU, torch.float32)
    with row.entered(_CPU) as options:
        in_row = mock_up.run(tokens[None], **options)
    if not row.is_used:
        return "transformers computes its attention without SDPA"
    for found, expected in zip(in_row, mock_up.run(tokens[indices]), strict=True):
        if not (found[0, indices] - expected).abs().max() <= _TOLERANCE * expected.abs().max():
            return "a sample's result would depend on its row"
    return ""


@torch.no_grad()
def why_no_rows(config: Any) -> str:
    """Returns "" if rows are exact for this model."""
    try:
        return _compare(config)
    except Exception as error:  # noqa: BLE001  (a model with its own attention may fail in any way)
        return f"its code cannot take rows ({type(error).__name__})"


def longest_row(config: Any) -> int:
    """From some length on, Llama 4 and Ministral scale attention by a token's index, and Phi changes all positions."""
    text = config.get_text_config()
    rotary, limits = getattr(text, "rope_parameters", None) or {}, [ROW_TOKENS_MAX]
    if rotary.get("rope_type") == "longrope" or "llama_4_scaling_beta" in rotary:
        limits.append(rotary.get("original_max_position_embeddings") or text.max_position_embeddings)
    if getattr(text, "attn_temperature_tuning", False):
        limits.append(text.floor_scale - 1)
    return min(limits)


def checked_row_tokens(config: Any) -> int:
    """Returns the most tokens of a row. If the model takes none, it logs the reason and returns 0."""
    if reason := why_no_rows(config):
        log(f"samples are grouped by length for this model, because {reason}")
    return 0 if reason else longest_row(config)
