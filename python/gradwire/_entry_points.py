# SPDX-License-Identifier: MIT
"""The entry points that pyproject.toml declares."""
import os
import sys
from typing import Any

from ._native import program


def coordinator() -> None:
    os.execv(program("coordinator"), sys.argv)


def node() -> None:
    os.execv(program("node"), sys.argv)


def _create_process_group(*arguments: Any) -> Any:
    from .torch.process_group import ProcessGroup

    return ProcessGroup(*arguments)


def register_backend() -> None:
    """Runs during every `import torch`, so the backend itself is not loaded until it is used."""
    from torch import distributed

    if distributed.is_available() and not hasattr(distributed.Backend, "GRADWIRE"):
        distributed.Backend.register_backend("gradwire", _create_process_group, devices=["cpu"])
