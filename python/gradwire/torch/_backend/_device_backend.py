# SPDX-License-Identifier: MIT
"""What PyTorch's C++ code sees as the backend of a group. Needs PyTorch 2.14."""
from typing import Any

from .._internals import backend_base
from ..process_group import ProcessGroup

Backend: Any = backend_base()

_FORWARDED = """allreduce allreduce_coalesced reduce broadcast allgather allgather_coalesced all_gather_single
    all_gather_single_coalesced reduce_scatter reduce_scatter_single reduce_scatter_single_coalesced gather
    gather_single scatter alltoall all_to_all_single barrier send recv recv_anysource set_timeout abort
    shutdown""".split()


class NamedBackend(Backend):
    """For a group that carries every device itself.

    From 2.15, PyTorch's flight recorder asks each new group for the name and options of its backend. This one has no
    reference to the group, because Python could never collect a cycle that passes through C++.
    """

    # PyTorch's defaults for these call themselves forever in a Python subclass.
    supports_splitting = supports_coalescing = supports_time_estimate = False
    supports_shrinking = supports_reconfigure = supports_window = False

    def getBackendName(self) -> str:
        return "gradwire"

    @property
    def options(self) -> Any:
        return Backend.Options("gradwire")


class DeviceBackend(NamedBackend):
    """For some of the devices in a group of several backends, such as "cpu:gradwire,cuda:nccl"."""

    def __init__(self, group: ProcessGroup) -> None:
        super().__init__(group.rank(), group.size())
        # The group's own bound methods, so that no frame here is compiled.
        for name in _FORWARDED:
            setattr(self, name, getattr(group, name))
        self.allreduce_sparse = group.allreduce
