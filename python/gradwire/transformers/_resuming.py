# SPDX-License-Identifier: MIT
"""Finds the trainer's own checkpoints, and the unfinished runs that a new one leaves aside."""
import contextlib
import glob
import json
import math
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Any, NamedTuple

from transformers.trainer import TRAINER_STATE_NAME
from transformers.trainer_utils import PREFIX_CHECKPOINT_DIR

from .. import _lineage
from ..errors import InputError
from ..torch._common._checkpointing import STORED, name_unfinished
from ..torch._common._console import log
from ..torch._common._hashing import checksum
from ..torch._common._safetensors import OpenFile
from ..torch._common._stored import read_state
from ..torch.elastic._interface import loaded, run_of_progress
from ._record import values_of

CHECKPOINTS = "_gradwire"  # push_to_hub leaves out names that begin with an underscore
_ROUNDING = 1e-3  # relative; by so much, members' logs of one loss may differ
_RUN_ENTRY = "gradwire"  # among the callbacks' states, where the plain trainer tolerates an unknown name


class Origin(NamedTuple):
    """The run that a checkpoint of the trainer belongs to."""

    run: int  # its identity
    is_of_old_release: bool  # release 0.3.0 began it


def _position(checkpoint: Path) -> tuple[int, int] | None:
    """Returns its step and its run's last step, or None if it is incomplete. The trainer writes this file last.

    On a joiner, one that the host's run does not continue counts as incomplete too.
    """
    with contextlib.suppress(OSError, ValueError, LookupError, TypeError):
        state = json.loads((checkpoint / TRAINER_STATE_NAME).read_bytes())
        noted = dict(state).get("stateful_callbacks") or {}
        if _RUN_ENTRY in noted and _lineage.is_foreign(dict(noted[_RUN_ENTRY]).get("lineage")):
            return None
        return int(state["global_step"]), int(state["max_steps"])
    return None


def _newest(output_dir: str) -> Path | None:
    numbered = [(int(number), path) for path in Path(output_dir).glob(f"{PREFIX_CHECKPOINT_DIR}-*")
                if (number := path.name.partition("-")[2]).isdecimal()]
    return next((path for _, path in sorted(numbered, reverse=True) if _position(path)), None)


def find_checkpoint(requested: Any, output_dir: str) -> str | None:
    """Returns the directory that resume_from_checkpoint stands for, if that is complete on this machine."""
    if not requested:
        return None
    path = _newest(output_dir) if requested is True else Path(requested)
    return str(path) if path and _position(path) else None


def note_run(state: Any, origin: Origin) -> None:
    """Stores it in the trainer's next checkpoint, so that a member that resumes from there can rejoin its group."""
    state.stateful_callbacks[_RUN_ENTRY] = {**origin._asdict(), "lineage": _lineage.current()}


def _logged_losses(history: list[dict[str, Any]]) -> list[float]:
    return [entry["loss"] for entry in history if "loss" in entry]


def _old_run_of(state: Any, directories: Iterable[Path]) -> int | None:
    """Release 0.3.0 stored a run's identity only in Elastic's checkpoints. Looks for one with the same history."""
    found = []
    for path in (path for directory in directories for path in directory.rglob(f"step-*{STORED}")):
        with contextlib.suppress(OSError, InputError, LookupError):  # it may just have been replaced
            saved = read_state(OpenFile.at(path))
            values = values_of(saved["state"]["trainer"])
            pairs = zip(_logged_losses(values["state"]["log_history"]), _logged_losses(state.log_history), strict=False)
            if values.get("division") is None and all(math.isclose(*pair, rel_tol=_ROUNDING) for pair in pairs):
                found.append((path.stat().st_mtime, run_of_progress(bytes(loaded(saved["progress"]).tolist()))))
    return max(found)[1] if found else None


def run_of(state: Any, directories: Iterable[Path]) -> Origin:
    """Returns the run of a loaded state. For one of the plain trainer, all members derive the same identity.

    `directories` are those in which that run may have checkpoints of Elastic.
    """
    if noted := state.stateful_callbacks.get(_RUN_ENTRY):
        return Origin(noted["run"], noted["is_of_old_release"])
    if identity := _old_run_of(state, directories):
        return Origin(identity, is_of_old_release=True)
    return Origin(1 << 32 | checksum([state.global_step, _logged_losses(state.log_history)]), is_of_old_release=False)


def announce_restart(output_dir: str) -> None:
    """Names the unfinished runs in output_dir, beside it, and in paths that differ only in numbers, such as a date."""
    newest = _newest(output_dir)
    if newest and (position := _position(newest)) and position[0] < position[1]:
        log(f"starting from step 0, although {newest} is of an unfinished run; to continue that, pass it as "
            "resume_from_checkpoint")
    siblings = f"{glob.escape(str(Path(output_dir).parent))}/*"
    renumbered = re.sub(r"\d+", "[0-9]*", glob.escape(str(output_dir)))
    name_unfinished(Path(path) for pattern in (siblings, renumbered) for path in glob.glob(f"{pattern}/{CHECKPOINTS}"))
