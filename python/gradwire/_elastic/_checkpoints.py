# SPDX-License-Identifier: MIT
"""A directory with the newest checkpoint of one run. Members may share it.

A checkpoint is step-N.safetensors. A step-N.pt beside it is a copy for scripts that use torch.load, and a run resumes
from that only if the original is missing. micro-batch.json has a result that the resumed script must reproduce. If
that is from an earlier step, micro-batch.safetensors has its state.
"""

import atexit
import contextlib
import math
import os
import re
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, BinaryIO, Protocol

from .. import _lineage
from .._finished import resume_advice
from .._shares import hard_link, settled_status
from .._store_format import FORMAT
from .._terminal import log
from ..errors import InputError
from ._checkpointing import PICKLED, STORED, SUFFIXES, Timer, replacing
from ._results import Reference
from ._settings import StateDict, first_difference, mismatch
from ._spare import Spare

_COST_RATIO = 100  # of the time between checkpoints to the time that one takes
_ALWAYS_COPIED_BYTES = 16 << 20  # a larger checkpoint gets its .pt copy only when the member leaves
FINAL, REFERENCE = "final", "micro-batch.json"
_REFERENCE_STATE = f"micro-batch{STORED}"
STEP = re.compile(r"step-(\d+)\.(pt|safetensors)(\.\w+\.partial)?")
RETIRED = "finished-"  # before the name of a checkpoint whose run another member has saved


class Form(Protocol):
    """How one engine stores its state."""

    number: int  # of the format
    export_suffix: str  # of the result
    has_copies: bool

    def read(self, path: Path) -> Any:
        """Raises InputError if that fails."""

    def upgrade(self, state: Any, path: Path) -> StateDict:
        """Returns what `read` has returned in today's form."""

    def size(self, state: StateDict) -> int:
        """Returns the bytes of its arrays."""

    def write(self, state: StateDict, file: BinaryIO) -> None:
        """Writes a checkpoint."""

    def export(self, state: StateDict, file: BinaryIO) -> None:
        """Writes the result, or a copy."""


def _stamp(path: Path) -> tuple[int, int] | None:
    """Returns something that changes when the file is replaced."""
    with contextlib.suppress(OSError):
        status = settled_status(path)
        return status.st_ino, status.st_mtime_ns
    return None


class _Result:
    """The final state that this process has written. It lives until the process ends, so it must not hold the model."""

    def __init__(self, path: Path, step: int) -> None:
        self._path, self._step, self._is_reopened = path, step, False
        atexit.register(self._reopen_after_crash, getattr(sys, "last_value", None), os.getpid())

    def reopen(self) -> None:
        """Makes it a checkpoint again. That needs no space, which a failed save may have lacked."""
        if self._is_reopened:
            return
        self._is_reopened = True
        checkpoint = self._path.with_name(f"step-{self._step}{self._path.suffix}")
        with contextlib.suppress(OSError):
            try:
                hard_link(self._path, checkpoint)
            except OSError:  # some file systems have no links
                self._path.rename(checkpoint)
            _lineage.note_checkpoints(checkpoint.parent)
            log(f"kept {checkpoint}{resume_advice()}")

    def _reopen_after_crash(self, earlier_error: object, pid: int) -> None:
        is_interactive = hasattr(sys, "ps1")
        if getattr(sys, "last_value", None) is not earlier_error and os.getpid() == pid and not is_interactive:
            self.reopen()


class Checkpoints:
    def __init__(
        self, directory: Path, description: str, every: float, form: Form, uncompared_lines: tuple[str, ...] = ()
    ) -> None:
        self.directory = directory.absolute()
        self._description, self._every = description, every
        self._form, self._uncompared_lines = form, uncompared_lines
        self._final = self.directory / f"{FINAL}{form.export_suffix}"
        self.timer = Timer(every, _COST_RATIO)
        self.spare = Spare()
        self.resumed: Path | None = None
        self.seed = 0  # of the run, which each file keeps
        self.has_failed = False  # to write a file
        self.has_lost_result = False  # That file was the final one.
        self._result: _Result | None = None
        self._foreign: dict[Path, tuple[int, int] | None] = {}  # the stamps of the files that this member ignores
        if _lineage.is_joiner() and _lineage.current():
            self._ignore_foreign()
        _lineage.note_checkpoints(self.directory)

    def _ignore_foreign(self) -> None:
        """They stay in place, since the host may share this directory."""
        files = self._complete()
        for step, original in dict(files).items():
            with contextlib.suppress(InputError):  # `load` reports it
                state = self._form.read(original)
                if isinstance(state, dict) and _lineage.is_foreign(state.get(_lineage.KEY)):
                    self._foreign |= {path: _stamp(path) for saved, path in files if saved == step}
                    log(f"ignoring {original}: the host's run does not continue it")

    def _files(self) -> list[tuple[int, Path]]:
        """By step, including those that are still being written. A copy comes before its original."""
        try:
            names = os.listdir(self.directory)
        except OSError:
            return []
        files = sorted((int(match[1]), self.directory / match[0]) for match in map(STEP.fullmatch, names) if match)
        ignored = {path for path, stamp in self._foreign.items() if stamp == _stamp(path)}
        return [(step, path) for step, path in files if path not in ignored]

    def _complete(self) -> list[tuple[int, Path]]:
        return [(step, path) for step, path in self._files() if path.suffix in SUFFIXES]

    def _retired(self) -> list[Path]:
        with contextlib.suppress(OSError):
            return sorted(path for path in self.directory.glob(f"{RETIRED}step-*") if path.suffix in SUFFIXES)
        return []

    def _compared(self, description: str) -> str:
        return "\n".join(line for line in description.split("\n") if not line.startswith(self._uncompared_lines))

    def load(self) -> StateDict | None:
        while files := self._complete():
            self.resumed = files[-1][1]
            try:
                state = self._form.read(self.resumed)
            except InputError:
                if self._complete() == files:
                    raise
                continue  # another member has just replaced it
            state = self._form.upgrade(state, self.resumed)
            if difference := first_difference(self._compared(state["description"]), self._compared(self._description)):
                raise mismatch(self.resumed, *difference)
            return state
        if ignored := [path for path in (self._final, *self._retired()) if os.path.exists(path)]:
            log(f"the run in {self.directory} has finished, and left {ignored[-1].name}; starting a new one")
        return None

    def load_reference(self) -> Reference | None:
        """It may be that of a different step."""
        path = self.directory / REFERENCE
        try:
            return Reference.from_text(path.read_bytes())
        except FileNotFoundError:
            return None
        except (OSError, ValueError) as error:
            reason = error.strerror if isinstance(error, OSError) else "it is damaged"
            raise InputError(f"cannot read {path}: {reason}; delete it to resume without that check") from None

    def load_reference_state(self, reference: Reference) -> StateDict | None:
        """Returns None unless it has been saved apart from the checkpoint."""
        path = self.directory / _REFERENCE_STATE
        if not os.path.exists(path):
            return None
        state = self._form.upgrade(self._form.read(path), path)
        return state if state["step"] == reference.position.steps else None

    def _write_reference(self, reference: Reference) -> None:
        self._write_file(REFERENCE, lambda file: file.write(reference.to_text().encode()))

    def save_reference(self, reference: Reference) -> None:
        """Does nothing unless it belongs to the newest checkpoint. A failure is logged."""
        if reference.position.steps in [step for step, _ in self._complete()[-1:]]:
            self._remove_reference()
            self._write_reference(reference)

    def has_reference(self) -> bool:
        """Whether the newest checkpoint has its own result, or there is no checkpoint that needs one."""
        with contextlib.suppress(InputError):
            reference, files = self.load_reference(), self._complete()
            return not files or bool(reference and reference.position.steps == files[-1][0])
        return False

    def save_spare_reference(self) -> None:
        """For a checkpoint that will get no result of its own."""
        if self.spare.reference:
            self._remove_reference()
            if self._write_file(_REFERENCE_STATE, self.spare.copy_to):
                self._write_reference(self.spare.reference)

    def _remove_reference(self) -> None:
        for name in (REFERENCE, _REFERENCE_STATE):
            with contextlib.suppress(OSError):
                (self.directory / name).unlink()

    def _copies(self) -> list[Path]:
        paths = [path for _, path in self._complete()]
        return [path for path in paths if path.suffix == PICKLED and path.with_suffix(STORED) in paths]

    def describe_resumption(self) -> str:
        if _lineage.is_joiner():  # Only the host can start the run again.
            return f"resuming from {self.resumed}"
        copies = "".join(f" and {path.name}" for path in self._copies())
        return f"resuming from {self.resumed}; delete it{copies} to start again"

    def exists(self) -> bool:
        return os.path.exists(self.directory)

    def is_needed(self, step: int) -> bool:
        return step > max((saved for saved, _ in self._complete()), default=0)

    def _completed(self, state: StateDict) -> StateDict:
        lineage = {_lineage.KEY: _lineage.current()} if _lineage.current() else {}
        return {FORMAT: self._form.number, "seed": self.seed, **lineage, **state, "description": self._description}

    def _write(self, name: str, state: StateDict, write: Callable[[StateDict, BinaryIO], object]) -> Path | None:
        return self._write_file(name, lambda file: write(self._completed(state), file))

    def _write_file(self, name: str, write: Callable[[BinaryIO], object]) -> Path | None:
        path = self.directory / name
        try:
            with replacing(path) as file:
                write(file)
        except (OSError, InputError, RuntimeError) as error:  # torch.save reports a full disk as the last
            self.has_failed = True
            log(f"cannot write {path}: {error.__context__ if isinstance(error.__context__, OSError) else error}")
            return None
        return path

    def _remove_before(self, step: float) -> None:
        """A recent partial file is still being written by another member."""
        for saved, path in self._files():
            with contextlib.suppress(OSError):
                if saved < step and (path.suffix in SUFFIXES or time.time() - path.stat().st_mtime > self._every):
                    path.unlink()

    def _save(self, step: int, write: Callable[[BinaryIO], object]) -> Path | None:
        for copy in self._copies():  # the new checkpoint may need the space
            with contextlib.suppress(OSError):
                copy.unlink()
        if not self._complete():  # The user may have deleted only the checkpoint.
            self._remove_reference()
        path = self._write_file(f"step-{step}{STORED}", write)
        if path:
            self._remove_before(step)
            _lineage.note_checkpoints(self.directory)
        return path

    def save(self, state: StateDict) -> Path | None:
        """A failure is logged, and leaves the previous checkpoint in place."""
        return self._save(state["step"], lambda file: self._form.write(self._completed(state), file))

    def keep_spare(self, loop: int, capture: Callable[[], StateDict | None]) -> None:
        form = self._form
        self.spare.renew(loop, capture, form.size, lambda state, file: form.write(self._completed(state), file))

    def save_spare(self) -> Path | None:
        """Returns None unless it is newer than the checkpoint, and has been written."""
        path = self._save(self.spare.step, self.spare.copy_to) if self.is_needed(self.spare.step) else None
        if path and self.spare.reference:
            self.save_reference(self.spare.reference)
        return path

    def copy_newest(self, *, is_leaving: bool) -> None:
        """Writes the .pt copy of the newest checkpoint, unless that would hold up training. A failure is logged."""
        files = self._complete()
        if not (self._form.has_copies and files):
            return
        original = files[-1][1]
        copy = original.with_suffix(PICKLED)
        with contextlib.suppress(OSError, InputError):  # a different member may remove the original at any time
            is_affordable = is_leaving or original.stat().st_size <= _ALWAYS_COPIED_BYTES
            if copy.exists() or not is_affordable:
                return
            state = self._form.read(original)
            if state["description"] != self._description:  # a different run has written to this directory
                return
            self._write(copy.name, state, self._form.export)
            if not original.exists():  # the run may have finished, and the next one must not resume from the copy
                copy.unlink()

    def _remove_retired(self) -> None:
        for path in self._retired():
            with contextlib.suppress(OSError):
                path.unlink()

    def save_result(self, state: StateDict) -> int:
        """Returns the bytes written. A failure is logged, and returns 0."""
        written = 0

        def write(whole: StateDict, file: BinaryIO) -> None:
            nonlocal written
            self._form.export(whole, file)
            written = file.tell()

        self.has_lost_result = not self._write(self._final.name, state, write)
        return 0 if self.has_lost_result else written

    def describe_lost_result(self) -> str:
        return (
            f"warning: {self._final} could not be written, so the result is only where the script has saved it. "
            "Repeating the command resumes from the newest checkpoint, if there is one"
        )

    def finish(self, step: int) -> None:
        """For the member that has saved the result. Leaves nothing to resume from."""
        self._remove_before(math.inf)
        self._remove_reference()
        self._remove_retired()
        with contextlib.suppress(OSError):
            for partial in self.directory.glob(f"{self._final.name}.*.partial"):  # of a member that died or hung
                partial.unlink()
        _lineage.note_checkpoints(self.directory)
        self._result = _Result(self._final, step)

    def reopen(self) -> None:
        if self._result:
            self._result.reopen()

    def retire(self) -> None:
        """Once a different member has saved the result, perhaps on a different disk. The next run starts anew."""
        for step, path in self._complete()[-1:]:
            earlier = self._retired()
            self._remove_reference()
            with contextlib.suppress(OSError):
                retired = path.rename(path.with_name(RETIRED + path.name))
                self._remove_before(step)
                for suffix in SUFFIXES:  # the same step may be there in both forms
                    path.with_suffix(suffix).unlink(missing_ok=True)
                for other in set(earlier) - {retired}:
                    other.unlink()
        _lineage.note_checkpoints(self.directory)
