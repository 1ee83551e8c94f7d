# SPDX-License-Identifier: MIT
"""Upgrades a checkpoint of a lower format. It changes no file."""

from pathlib import Path
from typing import Any

from ..._elastic._checkpointing import ADDS_SUMS, MAY_AVERAGE_SUMS
from ...errors import InputError
from .._common._safetensors import Stored

CHECKPOINT_FORMAT = 3


def upgrade_part(tensors: dict[str, Stored], number: int) -> dict[str, Stored]:
    """`number` is the manifest's format. In the first, the names of the model's tensors begin with a colon."""
    if number > 1:
        return tensors
    return {name.removeprefix(":"): stored for name, stored in tensors.items()}


def may_average_sums(manifest: dict[str, Any]) -> bool:
    return bool(manifest["format"] <= 2 or manifest.get(MAY_AVERAGE_SUMS))


def averaged_sums_error(directory: Path) -> InputError:
    return InputError(
        "the loss is a sum, and this run began with a release that may have averaged the sums of a step's "
        "micro-batches. Adding them would then make its steps larger, so it was not continued. If it began with 0.9.0 "
        'or earlier, and the sum is not from reduction="sum", multiply the loss by micro_batch / batch. In any case, '
        f"create the empty file {directory / ADDS_SUMS} to continue"
    )
