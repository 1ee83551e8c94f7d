# SPDX-License-Identifier: MIT
"""Importing this registers the torch.distributed backend "gradwire"."""
from .._entry_points import register_backend
from .diloco import DiLoCo
from .elastic import Elastic, Stopped
from .process_group import ProcessGroup

__all__ = ["DiLoCo", "Elastic", "ProcessGroup", "Stopped"]

register_backend()
