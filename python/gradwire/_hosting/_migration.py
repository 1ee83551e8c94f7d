# SPDX-License-Identifier: MIT
"""Upgrades what releases up to 0.8.0 have stored of a hosted run, on the host and on a joiner.

Nothing here writes. The host's next ordinary write replaces the whole record at once, and the files that were merged
into it go when the run finishes. An interruption, or a full or read-only disk, therefore leaves the run as it was.
"""

import json
import shlex
from pathlib import Path
from typing import Any

from .._finished import MAIN, OTHER
from .._store_format import FORMAT, format_of
from ._phase import HOST, JoinerPhase, Phase, Progress, recovered
from .files._manifest import regular_files
from .local._members import member_roles

RUN_FORMAT = 1

_Record = dict[str, Any]

_DROPPED_OPTIONS = ("micro_batch", "precision", "split")  # of an identity of 0.3.0
_ADDED_OPTIONS = ("system", "template", "seed", "alpha", "targets")
_DROPPED_SETTINGS = ("recompute", "computes_in_bfloat16", "shares_history")
_ADDED_SETTINGS = {  # with the values that describe a run which began without them
    "micro_batch_max": 0,
    "adapts_text_only": False,
    "footprint": {},
    "process_bytes": 0,
    "least_memory": {},
    "shares_openings": False,
    "seed": 0,
    "lora_options": {},
    "continues_adapter": False,
    "holds_rate": False,
    "quantizes_experts": False,
    "scores_all_answers": False,
    "has_cpu_bfloat16": False,
}


def _without(fields: _Record, names: tuple[str, ...]) -> _Record:
    return {name: value for name, value in fields.items() if name not in names}


def _phase_of_flags(record: _Record, private: Path) -> Phase:
    """Release 0.3.0 had flags and a marker file instead of a phase."""
    if "settings" not in record:
        return Phase.PREPARING
    # For a script, the marker stood for the files of any one machine.
    if record["identity"][0] == "finetune" and (private / "has-result").exists():
        return Phase.COMPLETING
    if "is_finished" not in record:
        return Phase.TRAINING  # That release took stored settings for binding.
    if not record["is_finished"]:
        return Phase.REPEATING
    return Phase.COLLECTING if record.get("is_done_here") else Phase.SAVING


def _progress_fields(record: _Record, private: Path, owing: list[str]) -> _Record:
    """Releases up to 0.4.0 did not store which machine has the main member's result."""
    roles, stored_phase = member_roles(private), Phase(record["phase"])
    was_saving_here = any(role != OTHER for role in roles)
    phase = recovered(Progress(stored_phase), has_steps=False, was_saving_here=was_saving_here).phase
    fields: _Record = {"phase": phase, "unreported": owing, "owing": owing, "saver": "", "has_result": False}
    if phase is not Phase.COLLECTING:
        return fields
    is_script = record["identity"][0] == "run"
    if is_script and MAIN not in roles:  # The result has arrived, or it is among the files that are still owed.
        fields["unstored"] = owing
    has_own_result = stored_phase is Phase.COLLECTING and regular_files(private / "job/result")
    return {**fields, "saver": HOST, "has_result": True} if is_script or has_own_result else fields


def _model_identity(model: Any, record: _Record, private: Path) -> Any:
    """Release 0.3.0 listed files for a model on the hub too. Its job's links into the hub's cache show the commit."""
    link = private / "job/files/model/config.json"
    if not (isinstance(model, list) and link.is_symlink()):
        return model
    snapshot = link.readlink().parent
    for word in shlex.split(record.get("command", "")):
        if snapshot.parts[-3:-1] == (f"models--{word.replace('/', '--')}", "snapshots"):
            return {"name": word, "commit": snapshot.name}
    return model


def _finetune_fields(record: _Record, private: Path) -> _Record:
    kind, identity = record["identity"]
    fields: _Record = {}
    if identity:  # A command that only plans has none.
        model, data, options = identity
        options = dict.fromkeys(_ADDED_OPTIONS) | _without(options, _DROPPED_OPTIONS)
        fields["identity"] = [kind, [_model_identity(model, record, private), data, options]]
    if "settings" in record:
        fields["settings"] = _ADDED_SETTINGS | _without(record["settings"], _DROPPED_SETTINGS)
    return fields


def upgrade_run(record: _Record, path: Path) -> _Record:
    """Returns the record from this run.json in today's form.

    A damaged one raises ValueError, TypeError, KeyError or AttributeError.
    """
    if format_of(record, RUN_FORMAT, path) == RUN_FORMAT:
        return record
    private = path.parent
    if "phase" not in record:  # The group of such a run has drawn its own ID, which its checkpoints hold.
        phase = _phase_of_flags(record, private)
        record = _without(record, ("is_finished", "is_done_here")) | {"phase": phase, "has_own_group": True}
    joiners = private / "joiners.json"  # Only releases up to 0.4.0 listed the machines that owe files there.
    try:
        names, owing = json.loads(joiners.read_text())
    except (FileNotFoundError, ValueError, TypeError):  # The machines then get their names again.
        names, owing = {}, []
    if "has_result" not in record:
        record = record | _progress_fields(record, private, list(owing))
    if record["identity"][0] == "finetune":
        record = record | _finetune_fields(record, private)
    return record | {"names": names, FORMAT: RUN_FORMAT}


def upgrade_slot(directory: Path) -> JoinerPhase:
    """Returns the phase of a joiner's slot that has no number and no stored phase. Release 0.3.0 had a marker."""
    return JoinerPhase.HOLDING if (directory / "complete").exists() else JoinerPhase.WAITING
