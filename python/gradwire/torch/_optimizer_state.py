# SPDX-License-Identifier: MIT
"""Loads an optimizer's state so that it continues with the same bits."""
import warnings
from typing import Any

import torch
from torch import Tensor
from torch.optim import Optimizer

from ._common._pieces import is_dense


def _uncast(cast: Any, given: Any) -> Any:
    if isinstance(cast, Tensor) and isinstance(given, Tensor):
        return given.to(cast.device) if cast.dtype != given.dtype and cast.shape == given.shape else cast
    if isinstance(cast, dict) and isinstance(given, dict):
        cast.update({key: _uncast(item, given.get(key)) for key, item in cast.items()})
    if type(cast) in (list, tuple) and type(given) in (list, tuple) and len(cast) == len(given):
        return type(cast)(map(_uncast, cast, given))
    return cast


def load_exactly(optimizer: Optimizer, state: dict[str, Any]) -> None:
    """PyTorch casts all state to the type of its parameter, which would round the float32 moments of bfloat16
    weights. And fused kernels take for granted that the state is laid out as the parameter is."""
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", ".*cast", FutureWarning)
        optimizer.load_state_dict(state)
    for group, saved in zip(optimizer.param_groups, state.get("param_groups", ()), strict=False):
        for parameter, index in zip(group["params"], saved["params"], strict=False):
            entries = _uncast(getattr(optimizer, "state", {}).get(parameter, {}), state.get("state", {}).get(index))
            for key, value in entries.items() if group.get("fused") else ():
                if is_dense(value) and value.shape == parameter.shape and value.stride() != parameter.stride():
                    entries[key] = torch.empty_like(parameter, dtype=value.dtype).copy_(value)
