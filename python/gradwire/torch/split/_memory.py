# SPDX-License-Identifier: MIT
"""How much more memory each rank can use, and keeping the allocator within that."""
import contextlib
import ctypes
import os
import re
import resource
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import torch

from ...errors import InputError
from ._group import Group
from ._plan import Capacity

# The files of a limit and of the usage, and memory.stat's prefix and key for mapped files.
_CGROUP_V1 = (("memory.limit_in_bytes",), "memory.usage_in_bytes", "total_", "total_mapped_file")
_CGROUP_V2 = (("memory.max", "memory.high"), "memory.current", "", "file_mapped")
_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = -1, -3  # of glibc's mallopt
_MAPPED_MIN, _MAPPED_MAX = 128 << 10, 32 << 20  # the range over which glibc moves that threshold by itself
_ROOMY = 2  # times the planned memory
RESERVE_BYTES = 48 << 20  # for pieces of files, the transport and the matrix library's buffers
_DEVICE_RESERVE_BYTES = 256 << 20  # for kernels that are loaded later, workspaces and partly used segments


class Limit(NamedTuple):
    free: int
    name: str
    pool: str = ""  # the ranks that report the same one share the limit


def parse_limit(given: int | str | None) -> int | None:
    name, value = ("GRADWIRE_MEMORY", os.environ.get("GRADWIRE_MEMORY") or None) if given is None else ("memory", given)
    if value is None:
        return None
    match = re.fullmatch(r"(\d+(?:\.\d+)?) *(?:([KMGT])(I?)(B?)|B?)", str(value).upper())
    if not match:
        raise InputError(f"{name} is {value!r}; expected bytes, or a size such as 3GiB or 800MB")
    base = 1000 if match[4] and not match[3] else 1024
    return int(float(match[1]) * base ** " KMGT".index(match[2] or " "))


def _numbers(path: Path) -> dict[str, int]:
    """Of a file with lines such as "MemAvailable: 12 kB" or "active_file 4096", in bytes."""
    return {name: int(number) * (1024 if unit else 1)
            for name, number, unit in re.findall(r"^(\w+):?\s+(\d+)( kB)?$", path.read_text(), re.MULTILINE)}


def _cgroup_limits(root: Path, machine: str) -> Iterator[Limit]:
    """Includes the ancestors, up to the mount point, where a container sees its own group."""
    for controllers, path in re.findall(r"^\d+:(.*?):/(.*)$", (root / "proc/self/cgroup").read_text(), re.MULTILINE):
        if controllers and "memory" not in controllers.split(","):
            continue
        limits, usage, prefix, mapped = _CGROUP_V1 if controllers else _CGROUP_V2
        for group in (Path(path), *Path(path).parents):
            directory = root / "sys/fs/cgroup" / ("memory" if controllers else "") / group
            for limit in limits:
                with contextlib.suppress(OSError, ValueError):  # no such group, or "max"
                    stat = Counter(_numbers(directory / "memory.stat"))
                    reclaimable = max(0, stat[f"{prefix}active_file"] + stat[f"{prefix}inactive_file"] - stat[mapped])
                    free = int((directory / limit).read_text()) - int((directory / usage).read_text()) + reclaimable
                    yield Limit(free, "cgroup limit", f"{machine}/{directory.stat().st_ino}/{limit}")


def machine_id(root: Path = Path("/")) -> str:
    return (root / "proc/sys/kernel/random/boot_id").read_text().strip()


def capacity(free: int, device: torch.device) -> Capacity:
    """On a CPU, activations need a little more for the autograd graph. A device's caching allocator also rounds and
    splits its blocks, and optimizers there update all parameters at once, through a copy."""
    if device.type == "cpu":
        return Capacity(free, RESERVE_BYTES, 1.1, 0)
    return Capacity(free, _DEVICE_RESERVE_BYTES, 1.25, 1)


def is_out_of_memory(error: BaseException | None) -> bool:
    """The CPU's allocator raises a plain RuntimeError."""
    return isinstance(error, MemoryError | torch.OutOfMemoryError) or (
        isinstance(error, RuntimeError) and bool(re.search("DefaultCPUAllocator|std::bad_alloc", str(error))))


def used_bytes(device: torch.device) -> int:
    """What already counts against `memory`."""
    return _numbers(Path("/proc/self/status"))["VmRSS"] if device.type == "cpu" else 0


def find_limits(override: int | None, device: torch.device, root: Path = Path("/")) -> list[Limit]:
    with contextlib.suppress(AttributeError):
        ctypes.CDLL(None).malloc_trim(0)  # glibc keeps freed memory, which would count as used
    machine = machine_id(root)
    used = _numbers(root / "proc/self/status")
    if override is not None:
        taken = used["VmRSS"] if device.type == "cpu" else 0
        return [Limit(override - taken, f"memory setting, less the {taken >> 20} MiB in use")]
    if device.type != "cpu":
        try:
            torch.accelerator.empty_cache()  # cached blocks would count as used
            free = torch.accelerator.get_memory_info(device)[0]
        except RuntimeError:
            raise InputError(f"{device} does not report its free memory; pass `memory`") from None
        return [Limit(free, f"{device}", f"{machine}/{device}/{os.environ.get('CUDA_VISIBLE_DEVICES')}")]
    limits = [Limit(_numbers(root / "proc/meminfo")["MemAvailable"], "RAM", machine)]
    with contextlib.suppress(FileNotFoundError):
        limits += _cgroup_limits(root, machine)
    for kind, key, name in ((resource.RLIMIT_AS, "VmSize", "ulimit -v"), (resource.RLIMIT_DATA, "VmData", "ulimit -d")):
        if (limit := resource.getrlimit(kind)[0]) != resource.RLIM_INFINITY:
            limits.append(Limit(limit - used[key], name))
    return limits


def tightest(limits: list[list[Limit]]) -> list[Limit]:
    """For each rank. Ranks get equal parts of a limit that they share."""
    sharers = Counter(limit.pool for own in limits for limit in own if limit.pool)
    return [min(Limit(max(0, limit.free) // max(1, sharers[limit.pool]), limit.name) for limit in own)
            for own in limits]


def tune_allocator(needed: int, free: int) -> None:
    """glibc's heap is fast, but its gaps can double the memory of activations. If there is no room for that, each
    tensor gets a mapping of its own, which costs page faults."""
    threshold = _MAPPED_MAX if free >= _ROOMY * needed else _MAPPED_MIN
    with contextlib.suppress(AttributeError):
        mallopt = ctypes.CDLL(None).mallopt
        mallopt(_M_MMAP_THRESHOLD, threshold)
        mallopt(_M_TRIM_THRESHOLD, 2 * threshold)


def free_memory(group: Group, override: int | None, device: torch.device, held: int,
                ceiling: int | None = None) -> list[Limit]:
    """`held` bytes of the model are already in memory. The plan counts those that stay, so all count as free."""
    with group.together():
        own = [limit._replace(free=limit.free + held) for limit in find_limits(override, device)]
    own += [] if ceiling is None else [Limit(ceiling, "lowered after running out")]
    return tightest([[Limit(*limit) for limit in limits] for limits in group.gather(own)])
