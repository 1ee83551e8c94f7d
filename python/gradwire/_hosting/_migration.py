# SPDX-License-Identifier: MIT
"""Turns the flags and marker files of release 0.3.0 into phases, and completes the records of 0.4.0."""

from pathlib import Path
from typing import Any

from ._phase import HOST, JoinerPhase, Phase

_FLAGS = ("is_finished", "is_done_here")
_HOST_MARKER, _JOINER_MARKER = "has-result", "complete"


def _host_phase(record: dict[str, Any], has_marker: bool) -> Phase:
    if "settings" not in record:
        return Phase.PREPARING
    if has_marker and record["identity"][0] == "finetune":  # for a script, it stood for the files of any one machine
        return Phase.COMPLETING
    if "is_finished" not in record:
        return Phase.TRAINING  # that release took stored settings for binding
    if not record["is_finished"]:
        return Phase.REPEATING
    return Phase.COLLECTING if record.get("is_done_here") else Phase.SAVING


def host_record(record: dict[str, Any], directory: Path) -> dict[str, Any]:
    """The group of such a run has drawn its own identity, which its checkpoints hold."""
    kept = {name: value for name, value in record.items() if name not in _FLAGS}
    return {**kept, "has_own_group": True, "phase": _host_phase(record, (directory / _HOST_MARKER).exists())}


def progress_fields(
    record: dict[str, Any], owing: list[str], *, is_main_here: bool, has_own_result: bool
) -> dict[str, Any]:
    """Returns what a record of 0.3.0 or 0.4.0 lacks. They did not store which machine has the main member's result."""
    fields: dict[str, Any] = {"unreported": owing, "owing": owing, "saver": "", "has_result": False}
    if record["phase"] != Phase.COLLECTING:
        return fields
    is_script = record["identity"][0] == "run"
    if is_script and not is_main_here:  # The result has arrived, or it is among the files that are still owed.
        fields["unstored"] = owing
    return {**fields, "saver": HOST, "has_result": True} if is_script or has_own_result else fields


def joiner_phase(directory: Path) -> JoinerPhase:
    return JoinerPhase.HOLDING if (directory / _JOINER_MARKER).exists() else JoinerPhase.WAITING


def remove_markers(directory: Path) -> None:
    """Call it only once the phase is stored."""
    for name in (_HOST_MARKER, _JOINER_MARKER):
        (directory / name).unlink(missing_ok=True)
