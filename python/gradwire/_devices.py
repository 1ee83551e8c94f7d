# SPDX-License-Identifier: MIT
"""Answers every question about the device that a process computes on.

It asks `torch.accelerator` and the device's own module, so it treats all kinds of GPU alike. PyTorch is imported only
inside the functions, because processes that merely supervise need `Device` too.
"""
from __future__ import annotations

import contextlib
import inspect
import re
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from . import _host_memory

if TYPE_CHECKING:
    import torch

# The CPU's allocator, a GPU's driver and libraries such as cuBLAS raise a plain RuntimeError.
_FAILED_ALLOCATION = re.compile(r"DefaultCPUAllocator|std::bad_alloc|(CUDA|HIP)( driver)? error: out of memory"
                                r"|_STATUS_\w*ALLOC(ATION)?_FAILED|_ERROR_OUT_OF_(DEVICE_|HOST_)?MEMORY")


class Device(NamedTuple):
    """Runs one member."""

    kind: str  # PyTorch's type of device, such as "cuda", "xpu" or "cpu"
    name: str
    memory: int  # the free bytes that a member may take
    has_bfloat16: bool  # in hardware


def cpu_with(memory: int) -> Device:
    has_bfloat16 = bool(re.search(r"\b(avx512_|amx_)?bf16\b", Path("/proc/cpuinfo").read_text()))
    return Device("cpu", "CPU", memory, has_bfloat16)


def current() -> torch.device:
    """Returns this process's GPU, or else the CPU."""
    import torch

    accelerator = torch.accelerator.current_accelerator()
    if accelerator is None or not torch.accelerator.is_available():
        return torch.device("cpu")
    return torch.device(accelerator.type, torch.accelerator.current_device_index())


def gpu_properties(device: torch.device) -> Any:
    import torch

    return torch.get_device_module(device).get_device_properties(device)


def free_gpu_bytes(device: torch.device) -> int:
    """Ignores GRADWIRE_MEMORY. A GPU that does not report its free memory is taken to have no other user."""
    import torch

    release_cache(device)
    module = torch.get_device_module(device)
    try:
        return int(module.mem_get_info(device)[0])
    except (RuntimeError, AttributeError) as error:
        if is_out_of_memory(error):  # not even this process's context fits
            return 0
        return int(gpu_properties(device).total_memory - module.memory_reserved(device))


def _has_bfloat16(device: torch.device) -> bool:
    """Emulation does not count. A GPU whose module cannot be asked computes in float16, which all have."""
    import torch

    is_supported = getattr(torch.get_device_module(device), "is_bf16_supported", None)
    if is_supported is None:
        return False
    can_emulate = "including_emulation" in inspect.signature(is_supported).parameters
    with torch.accelerator.device_index(device.index):  # It answers for the current device.
        return bool(is_supported(including_emulation=False) if can_emulate else is_supported())


def describe(device: torch.device) -> Device:
    """A GPU's memory is what is free now. A CPU's is what this whole process may grow to. Both obey GRADWIRE_MEMORY."""
    if device.type == "cpu":
        release_cache(device)
        return cpu_with(_host_memory.within_setting(_host_memory.free_host_bytes() + used_bytes(device)))
    memory = _host_memory.within_setting(free_gpu_bytes(device), used_bytes(device))
    return Device(device.type, gpu_properties(device).name, memory, _has_bfloat16(device))


def used_bytes(device: torch.device) -> int:
    """Returns this process's resident memory for a CPU, and the memory of its tensors for a GPU."""
    import torch

    if device.type == "cpu":
        return _host_memory.resident_bytes()
    return int(torch.get_device_module(device).memory_allocated(device))


def peak_bytes(device: torch.device) -> int:
    """Returns the most that `used_bytes` has been, or 0 for a device that does not record that."""
    import torch

    if device.type == "cpu":
        return _host_memory.peak_resident_bytes()
    module = torch.get_device_module(device)
    return int(module.max_memory_allocated(device)) if hasattr(module, "max_memory_allocated") else 0


def limit_memory(device: torch.device) -> None:
    """Makes a GPU's allocator run out of memory rather than exceed what is free now, or GRADWIRE_MEMORY.

    Under Windows and WSL2, the driver would otherwise go on in the host's memory, silently and many times slower.
    """
    import torch

    module = torch.get_device_module(device)
    if hasattr(module, "set_per_process_memory_fraction"):
        allowed = _host_memory.within_setting(free_gpu_bytes(device) + module.memory_reserved(device))
        module.set_per_process_memory_fraction(min(1.0, allowed / gpu_properties(device).total_memory), device.index)


def release_cache(device: torch.device) -> None:
    """Gives back the freed memory that the allocator has kept."""
    import torch

    if device.type == "cpu":
        _host_memory.trim_heap()
    else:
        torch.get_device_module(device).empty_cache()


def synchronize(device: torch.device) -> None:
    """Waits until the device has done all the work that it was given."""
    import torch

    if device.type != "cpu":
        torch.accelerator.synchronize(device)


def is_out_of_memory(error: BaseException | None) -> bool:
    import torch

    if isinstance(error, MemoryError | torch.OutOfMemoryError):
        return True
    return isinstance(error, RuntimeError) and bool(_FAILED_ALLOCATION.search(str(error)))


@contextlib.contextmanager
def unless_out_of_memory() -> Iterator[None]:
    """Running out of memory ends the block, and the code after it goes on."""
    try:
        yield
    except (RuntimeError, MemoryError) as error:
        if not is_out_of_memory(error):
            raise
