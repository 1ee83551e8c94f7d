# SPDX-License-Identifier: MIT
"""The backend of some devices in a group of several backends, such as "cpu:gradwire,cuda:nccl". Needs PyTorch 2.14."""
from typing import Any

from torch._C._distributed_c10d import Backend

from .process_group import ProcessGroup

_FORWARDED = """allreduce allreduce_coalesced reduce broadcast allgather allgather_coalesced all_gather_single
    all_gather_single_coalesced reduce_scatter reduce_scatter_single reduce_scatter_single_coalesced gather
    gather_single scatter alltoall all_to_all_single barrier send recv recv_anysource set_timeout abort shutdown
    getBackendName""".split()


class DeviceBackend(Backend):
    # PyTorch's defaults for these call themselves forever in a Python subclass.
    supports_splitting = supports_coalescing = supports_time_estimate = False
    supports_shrinking = supports_reconfigure = supports_window = False

    def __init__(self, group: ProcessGroup) -> None:
        super().__init__(group.rank(), group.size())
        # The group's own bound methods, so that no frame here is compiled.
        methods: dict[str, Any] = {name: getattr(group, name) for name in _FORWARDED}
        vars(self).update(methods, allreduce_sparse=group.allreduce)

    @property
    def options(self) -> Backend.Options:
        return Backend.Options("gradwire")
