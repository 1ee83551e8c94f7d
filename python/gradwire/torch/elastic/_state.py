# SPDX-License-Identifier: MIT
"""What a member needs to continue, as ordinary state dicts. Frozen parameters are left out."""
import io
import pickle
from collections import Counter
from pathlib import Path
from typing import Any

import numpy as np
import torch
from torch import Tensor, nn

from ...errors import InputError
from .._settings import IMPLEMENTATION
from .._update import Update
from ._weights import Weights

StateDict = dict[str, Any]


def _plain(value: Any) -> Any:
    """Loadable anywhere: on the CPU, and without functions and NumPy scalars, which the restricted loader refuses."""
    if isinstance(value, Tensor):
        return value.detach().cpu()
    if isinstance(value, dict) and not isinstance(value, Counter):
        return {key: _plain(item) for key, item in value.items() if not callable(item)}
    if type(value) in (list, tuple):
        return type(value)(map(_plain, value))
    return value.item() if isinstance(value, np.generic) else value


def serialize(state: StateDict) -> bytes:
    file = io.BytesIO()
    torch.save(state, file)
    return file.getvalue()


def deserialize(source: bytes | Path) -> StateDict:
    """Executes no code from `source`."""
    try:
        state = torch.load(io.BytesIO(source) if isinstance(source, bytes) else source, "cpu", weights_only=True)
    except (pickle.UnpicklingError, RuntimeError, EOFError, OSError, LookupError, ValueError) as error:
        origin = "the training state" if isinstance(source, bytes) else source
        raise InputError(f"cannot load {origin}: it is damaged, or holds more than tensors, plain values and the "
                         "classes given to torch.serialization.add_safe_globals") from error
    return state if isinstance(state, dict) else {}


class State:
    def __init__(self, model: nn.Module, weights: Weights, update: Update) -> None:
        self._model, self._weights, self._update = model, weights, update

    def _settings(self) -> StateDict:
        update = self._update
        return {"scheduler": _plain(update.scheduler.state_dict()) if update.scheduler else None,
                "scaler": update.scaler.state_dict() if update.scaler else None, "scheduled": update.scheduled}

    def check_loadable(self) -> None:
        """Fails at the start instead of when a member joins."""
        groups = _plain(self._update.optimizer.state_dict()["param_groups"])
        deserialize(serialize({**self._settings(), "groups": groups}))

    def capture(self, *, parameters: bool = True, agreed: int | None = None) -> StateDict:
        """`agreed` is the address of weights that replace this member's own."""
        weights = self._weights
        omitted = set(map(id, weights.frozen if parameters else weights.frozen + weights.parameters))
        replaced = weights.copies(agreed) if agreed else {}

        def stored(value: Any) -> Any:
            return replaced[id(value)] if id(value) in replaced else _plain(value)

        model = self._model.state_dict(keep_vars=True)  # changed in place, to keep the modules' versions
        for name, value in list(model.items()):
            if id(value) in omitted:
                del model[name]
            else:
                model[name] = stored(value)
        return {"model": model, "other_parameters": [stored(tensor) for tensor in weights.outside],
                "optimizer": _plain(self._update.optimizer.state_dict()), **self._settings()}

    @torch.no_grad()
    def restore(self, state: StateDict) -> None:
        update = self._update
        self._model.load_state_dict(state["model"], strict=False)
        for parameter, value in zip(self._weights.outside, state["other_parameters"], strict=True):
            parameter.copy_(value)
        for buffers in self._weights.buffers:
            buffers.note_origin()
        for group, own in zip(state["optimizer"]["param_groups"], update.optimizer.param_groups, strict=True):
            group.update({key: value for key, value in own.items() if key in IMPLEMENTATION or key not in group})
        update.optimizer.load_state_dict(state["optimizer"])
        if update.scheduler:
            update.scheduler.load_state_dict(state["scheduler"])
        if update.scaler:
            update.scaler.load_state_dict(state["scaler"])
        update.scheduled = state["scheduled"]
