# SPDX-License-Identifier: MIT
"""A directory with the newest checkpoint of one run. Members may share it."""
import contextlib
import os
import re
import time
from pathlib import Path
from typing import Any

import torch

from ...errors import InputError, MismatchError
from .._checkpointing import Timer, replacing
from .._console import log
from .._settings import first_difference
from ._state import StateDict, deserialize

_FORMAT = 1
_COST_RATIO = 100  # of the time between checkpoints to the time that one takes
_FINAL = "final.pt"
_STEP = re.compile(r"step-(\d+)\.pt(\.\w+\.partial)?")


class Checkpoints:
    def __init__(self, directory: Path, description: str, every: float) -> None:
        self.directory = directory.absolute()
        self._description, self._every = description, every
        self.timer = Timer(every, _COST_RATIO)
        self._resumed: Path | None = None
        self._passes: list[dict[str, int]] = []  # the arguments of each call of batches() so far
        self._resumed_passes = 0

    def _files(self) -> list[tuple[int, Path]]:
        """By step, including those that are still being written."""
        try:
            names = os.listdir(self.directory)
        except OSError:
            return []
        return sorted((int(match[1]), self.directory / match[0]) for match in map(_STEP.fullmatch, names) if match)

    def _complete(self) -> list[tuple[int, Path]]:
        return [(step, path) for step, path in self._files() if path.suffix == ".pt"]

    def _mismatch(self, saved: str, own: str) -> MismatchError:
        return MismatchError(f"{self._resumed} is from a run with '{saved}', but this one has '{own}'; "
                             "undo the change, delete the file, or choose a different checkpoint directory")

    def load(self) -> StateDict | None:
        while files := self._complete():
            self._resumed = files[-1][1]
            try:
                state = deserialize(self._resumed)
            except InputError:
                if self._complete() == files:
                    raise
                continue  # another member has just replaced it
            if state.get("format") != _FORMAT:
                raise InputError(f"{self._resumed} is not an Elastic checkpoint of format {_FORMAT}")
            if difference := first_difference(state["description"], self._description):
                raise self._mismatch(*difference)
            self._passes, self._resumed_passes = state["passes"], len(state["passes"])
            log(f"resuming from {self._resumed}; delete it to start again")
            return state
        if os.path.exists(self.directory / _FINAL):
            log(f"the run in {self.directory} has finished; starting a new one")
        return None

    def note_pass(self, index: int, settings: dict[str, int]) -> None:
        """A resumed run skips the passes that it has completed, so they must be the same ones."""
        if index >= self._resumed_passes:
            self._passes[index:] = [settings]
            return
        for key, saved in self._passes[index].items():
            if saved != settings[key]:
                raise self._mismatch(f"{key}: {saved}", f"{key}: {settings[key]}")

    def is_needed(self, step: int) -> bool:
        return step > max((saved for saved, _ in self._complete()), default=0)

    def _write(self, name: str, state: dict[str, Any]) -> Path | None:
        path = self.directory / name
        try:
            with replacing(path) as file:
                torch.save({**state, "format": _FORMAT, "description": self._description, "passes": self._passes}, file)
        except (OSError, RuntimeError) as error:  # torch.save reports a full disk as the latter
            log(f"cannot write {path}: {error.__context__ if isinstance(error.__context__, OSError) else error}")
            return None
        return path

    def _remove_before(self, step: float) -> None:
        """A recent partial file is still being written by another member."""
        for saved, path in self._files():
            with contextlib.suppress(OSError):
                if saved < step and (path.suffix == ".pt" or time.time() - path.stat().st_mtime > self._every):
                    path.unlink()

    def save(self, state: StateDict) -> Path | None:
        """A failure is logged, and leaves the previous checkpoint in place."""
        path = self._write(f"step-{state['step']}.pt", state)
        if path:
            self._remove_before(state["step"])
        return path

    def finish(self, state: StateDict | None) -> None:
        """Leaves nothing to resume from, unless the final state cannot be written."""
        if not state or self._write(_FINAL, state):
            self._remove_before(float("inf"))
