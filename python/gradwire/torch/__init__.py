# SPDX-License-Identifier: MIT
"""Importing this registers the torch.distributed backend "gradwire"."""
from typing import TYPE_CHECKING, Any

from .._entry_points import register_backend
from .diloco import DiLoCo
from .elastic import Elastic, Stopped
from .process_group import ProcessGroup

if TYPE_CHECKING:
    from .split import Split

__all__ = ["DiLoCo", "Elastic", "ProcessGroup", "Split", "Stopped"]

register_backend()


def __getattr__(name: str) -> Any:
    """PyTorch's pipelining is slow to import, and older releases lack it."""
    if name != "Split":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from .split import Split

    return Split
