# SPDX-License-Identifier: MIT
"""Upgrades a checkpoint of a lower format. The file stays until a later one replaces it."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

from ..._elastic._checkpointing import ADDS_SUMS, AVERAGES_SUMS, MAY_AVERAGE_SUMS
from ..._elastic._settings import StateDict, stated_seed
from ..._store_format import format_of
from ...errors import InputError

CHECKPOINT_FORMAT = 3

Completion = Callable[[StateDict], StateDict]


def _from_format_1(state: StateDict, complete_objects: Completion) -> StateDict:
    added_in_0_3_0: StateDict = {
        "has_parameters": True,
        "requires_grad": [],
        "other_schedulers": {},
        "loop": {"pass": max(len(state["passes"]) - 1, 0), "epochs": {}, "is_ending": False},
        "multiples": {},
        "multiples_from": 0 if "multiples" in state else state["step"],
    }
    return {**added_in_0_3_0, **state, "state": complete_objects(state.get("state", {}))}


def upgrade_checkpoint(state: Any, path: Path, complete_objects: Completion = dict) -> StateDict:
    """Returns it in today's form. `complete_objects` adds what an engine has since put into its argument `state`."""
    number = format_of(state, CHECKPOINT_FORMAT, path) if isinstance(state, dict) else 0
    if not number:
        raise InputError(f"{path} is not an Elastic checkpoint")
    upgraded = _from_format_1(state, complete_objects) if number == 1 else dict(state)
    if number <= 2:
        upgraded |= {"seed": stated_seed(state["description"]), MAY_AVERAGE_SUMS: True, "verdicts": "{}"}
    if path.with_name(ADDS_SUMS).exists():
        upgraded[MAY_AVERAGE_SUMS] = False
    return upgraded


def check_averaging(directory: Path | None) -> None:
    """For a run that may have averaged a loss that is no mean. Returns only if the user has chosen to go on so."""
    if directory and (directory / AVERAGES_SUMS).exists():
        return
    raise InputError(
        "the loss is no plain mean, and this run began with a release that may have averaged a step's micro-batches. "
        "The loss of the whole batch could make its steps larger, so it was not continued. To choose, create an empty "
        f"file in {directory or 'the checkpoint directory'}, on each member: {AVERAGES_SUMS} keeps averaging, as 0.9.0 "
        f"and earlier did, and {ADDS_SUMS} uses the whole batch's loss, as 0.10.0 did for a sum"
    )
