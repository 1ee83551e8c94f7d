# SPDX-License-Identifier: MIT
"""Importing this registers the torch.distributed backend "gradwire".

Every `import torch` imports it too. So each class is loaded on first use.
"""
import importlib
from typing import TYPE_CHECKING, Any

import torch  # noqa: F401  # first, because its entry point needs a complete _internals

from .._entry_points import register_backend
from . import _internals

if TYPE_CHECKING:
    from .diloco import DiLoCo
    from .elastic import Elastic, Stopped
    from .process_group import ProcessGroup
    from .split import Split

__all__ = ["DiLoCo", "Elastic", "ProcessGroup", "Split", "Stopped"]

_MODULES = {"DiLoCo": "diloco", "Elastic": "elastic", "ProcessGroup": "process_group", "Split": "split",
            "Stopped": "elastic"}

register_backend()


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})


def __getattr__(name: str) -> Any:
    if name not in _MODULES and name not in _MODULES.values():
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    part = _MODULES.get(name, name)
    if part in ("diloco", "process_group"):
        _internals.check_backend()
    try:
        module = importlib.import_module(f".{part}", __name__)
    except (ImportError, AttributeError):
        if part in ("elastic", "split"):  # their constructors refuse an old PyTorch, if it gets that far
            _internals.require_torch(part.capitalize())
        raise
    globals()[name] = getattr(module, name) if name in _MODULES else module
    return globals()[name]
