# SPDX-License-Identifier: MIT
"""The files of a PyTorch run's checkpoints."""
import contextlib
import os
import pickle
from collections.abc import Callable
from pathlib import Path
from typing import Any, BinaryIO

import torch

from ..._elastic._checkpointing import PICKLED, STORED, SUFFIXES
from ..._elastic._checkpoints import FINAL, RETIRED, STEP
from ..._elastic._settings import StateDict
from ...errors import InputError
from .._common._safetensors import OpenFile
from .._common._stored import read_state, write_state
from .._common._structure import Namer
from ._held import on_cpu
from ._migration import CHECKPOINT_FORMAT, Completion, upgrade_checkpoint
from ._serialization import tensors_of

_FINAL = FINAL + PICKLED


def _read(path: Path) -> Any:
    """Given a supported PyTorch, a pickled one executes no code."""
    try:
        return read_state(OpenFile.at(path)) if path.suffix == STORED else torch.load(path, "cpu", weights_only=True)
    except InputError:
        raise
    except (pickle.UnpicklingError, RuntimeError, EOFError, OSError, LookupError, ValueError) as error:
        if isinstance(error, OSError) and error.filename:
            raise InputError(f"cannot read {path}: {error.strerror}") from None
        raise InputError(f"cannot load {path}: it is damaged, or holds more than tensors, plain values and the "
                         "classes given to torch.serialization.add_safe_globals") from error


def newest_state(directory: Path) -> StateDict | None:
    """For a reader outside the run, which may be training meanwhile. It changes nothing."""
    while True:
        named = {path: STEP.fullmatch(path.name.removeprefix(RETIRED)) for path in directory.glob("*step-*")}
        steps = sorted((int(match[1]), path) for path, match in named.items() if match and path.suffix in SUFFIXES)
        has_final = (directory / _FINAL).exists()
        if not (has_final or steps):
            return None
        path = directory / _FINAL if has_final else steps[-1][1]
        try:
            state = _read(path)
        except InputError:
            if os.path.lexists(path):
                raise
            continue  # a member has just replaced it
        return upgrade_checkpoint(state, path)


def reopen_finished(directory: Path) -> None:
    """Makes what a finished run has left a checkpoint again, for a caller that knows that its result was lost."""
    for retired in directory.glob(f"{RETIRED}step-*"):
        with contextlib.suppress(FileNotFoundError):  # a different member on this machine was first
            retired.rename(directory / retired.name.removeprefix(RETIRED))
    with contextlib.suppress(FileNotFoundError):
        step = torch.load(directory / _FINAL, "meta", weights_only=True)["step"]
        (directory / _FINAL).rename(directory / f"step-{step}{PICKLED}")


class TorchForm:
    number, export_suffix = CHECKPOINT_FORMAT, PICKLED

    def __init__(self, make_namer: Callable[[], Namer], complete_objects: Completion, *, has_copies: bool) -> None:
        self._make_namer, self._complete_objects, self.has_copies = make_namer, complete_objects, has_copies

    def read(self, path: Path) -> Any:
        return _read(path)

    def upgrade(self, state: Any, path: Path) -> StateDict:
        return upgrade_checkpoint(state, path, self._complete_objects)

    def size(self, state: StateDict) -> int:
        return sum(tensor.shape.numel() * tensor.dtype.itemsize for tensor in tensors_of(state))

    def write(self, state: StateDict, file: BinaryIO) -> None:
        write_state(file.fileno(), state, self._make_namer())

    def export(self, state: StateDict, file: BinaryIO) -> None:
        torch.save(on_cpu(state), file)
