# SPDX-License-Identifier: MIT
"""A state as bytes, for a checkpoint or another member."""
import io
import pickle
from collections import Counter
from pathlib import Path
from typing import Any

import numpy as np
import torch
from torch import Tensor

from ...errors import InputError, MismatchError

StateDict = dict[str, Any]
Origin = Path | None  # of a state: a checkpoint, or else the group


def plain(value: Any, *, copy: bool = False) -> Any:
    """Loadable anywhere: on the CPU, and without functions and NumPy scalars, which the restricted loader refuses."""
    if isinstance(value, Tensor):
        return value.detach().to("cpu", copy=copy)
    if isinstance(value, Counter | set):
        return value.copy()
    if isinstance(value, dict):
        return {key: plain(item, copy=copy) for key, item in value.items() if not callable(item)}
    if type(value) in (list, tuple):
        return type(value)(plain(item, copy=copy) for item in value)
    return value.item() if isinstance(value, np.generic) else value


def serialize(state: StateDict) -> bytes:
    file = io.BytesIO()
    torch.save(state, file)
    return file.getvalue()


def deserialize(source: bytes | Path) -> StateDict:
    """Executes no code from `source`, given a supported PyTorch."""
    try:
        state = torch.load(io.BytesIO(source) if isinstance(source, bytes) else source, "cpu", weights_only=True)
    except (pickle.UnpicklingError, RuntimeError, EOFError, OSError, LookupError, ValueError) as error:
        origin = "the training state" if isinstance(source, bytes) else source
        raise InputError(f"cannot load {origin}: it is damaged, or holds more than tensors, plain values and the "
                         "classes given to torch.serialization.add_safe_globals") from error
    return state if isinstance(state, dict) else {}


def check_loadable(value: Any, name: str) -> None:
    """Of a result of `plain`. Fails now instead of when the state is needed, and names the part."""
    if isinstance(value, dict):
        for key, item in value.items():
            check_loadable(key, f"a key of {name}")
            check_loadable(item, f"{name}[{key!r}]")
    elif type(value) in (list, tuple):
        for index, item in enumerate(value):
            check_loadable(item, f"{name}[{index}]")
    elif type(value) not in (Tensor, str, int, float, bool, type(None)):
        try:
            deserialize(serialize({"value": value}))
        except (InputError, pickle.PicklingError, TypeError, AttributeError):
            raise InputError(f"{name} is a {type(value).__name__}, which cannot be loaded safely; expected tensors, "
                             "numbers, strings, lists, dicts, or a class given to "
                             "torch.serialization.add_safe_globals") from None


def mismatch(origin: Origin, saved: str, own: str) -> MismatchError:
    if not origin:
        return MismatchError(f"this member has '{own}', but the run has '{saved}'")
    return MismatchError(f"{origin} is from a run with '{saved}', but this one has '{own}'; "
                         "undo the change, delete the file, or choose a different checkpoint directory")
