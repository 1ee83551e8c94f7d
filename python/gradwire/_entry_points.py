# SPDX-License-Identifier: MIT
"""The entry points that pyproject.toml declares."""
import os
import sys
import warnings
from typing import Any

from ._native import TERMINFO, program


def reader_variables() -> dict[str, str]:
    """With these, the programs start this Python for the files that they cannot read themselves."""
    return {"GRADWIRE_RECORDS_PYTHON": sys.executable}


def coordinator() -> None:
    if TERMINFO.is_dir():
        os.environ["TERMINFO_DIRS"] = f"{os.environ.get('TERMINFO_DIRS', '')}:{TERMINFO}"
    os.execve(program("coordinator"), sys.argv, os.environ | reader_variables())


def node() -> None:
    os.execve(program("node"), sys.argv, os.environ | reader_variables())


def _create_process_group(options: Any, _backend_options: Any) -> Any:
    from .torch import ProcessGroup, _internals

    # PyTorch does not tell a backend whether it shares the group, but a returned ProcessGroup replaces all the others.
    config = sys._getframe(1).f_locals.get("backend_config")
    shared = config is not None and len(set(config.get_device_backend_map().values())) > 1
    can_share = hasattr(options, "process_group")  # came with Python subclasses of Backend
    if shared and not can_share:
        warnings.warn(f'"{config}" needs PyTorch 2.14; gradwire will carry the tensors of every device', stacklevel=2)
    group = ProcessGroup(options.store, options.group_rank, options.group_size, options.timeout,
                         connect=shared or not getattr(options, "enable_reconfigure", False))
    if can_share:
        from .torch._backend._device_backend import DeviceBackend, NamedBackend

        if shared:
            return DeviceBackend(group)
        _internals.set_backend(group, NamedBackend(group.rank(), group.size()), group.device_types())
    return group


def register_backend() -> None:
    """Runs during every `import torch`, so the backend itself is not loaded until it is used."""
    from torch import distributed

    from .torch._internals import hide_plugin  # may call this function again

    if distributed.is_available() and not hasattr(distributed.Backend, "GRADWIRE"):
        hide_plugin("GRADWIRE")
        # Naming a device that has no default backend would make this one its default. Others work all the same.
        distributed.Backend.register_backend("gradwire", _create_process_group, extended_api=True,
                                             devices=["cpu", "cuda", "xpu"])
