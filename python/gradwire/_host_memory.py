# SPDX-License-Identifier: MIT
"""How much more host memory this process can use, and keeping the allocator within that. It needs no PyTorch."""
import contextlib
import ctypes
import os
import re
import resource
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from .errors import InputError

# The files of a limit and of the usage, and memory.stat's prefix and key for mapped files.
_CGROUP_V1 = (("memory.limit_in_bytes",), "memory.usage_in_bytes", "total_", "total_mapped_file")
_CGROUP_V2 = (("memory.max", "memory.high"), "memory.current", "", "file_mapped")
_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = -1, -3  # of glibc's mallopt
_MAPPED_MIN, _MAPPED_MAX = 128 << 10, 32 << 20  # the range over which glibc moves that threshold by itself
_INT_MAX = 2**31 - 1
_OVERCOMMIT_NEVER = 2
_MAPPED_PER_RESERVED = 32
_ROOMY = 2  # times the planned memory


class Limit(NamedTuple):
    free: int
    name: str
    pool: str = ""  # the ranks that report the same one share the limit


def parse_limit(given: int | str | None) -> int | None:
    """Returns the bytes of a memory setting. For None, that is the variable GRADWIRE_MEMORY, if it is set."""
    name, value = ("GRADWIRE_MEMORY", os.environ.get("GRADWIRE_MEMORY") or None) if given is None else ("memory", given)
    if value is None:
        return None
    match = re.fullmatch(r"(\d+(?:\.\d+)?) *(?:([KMGT])(I?)(B?)|B?)", str(value).upper())
    if not match:
        raise InputError(f"{name} is {value!r}; expected bytes, or a size such as 3GiB or 800MB")
    base = 1000 if match[4] and not match[3] else 1024
    return int(float(match[1]) * base ** " KMGT".index(match[2] or " "))


def within_setting(free: int, used: int = 0) -> int:
    """Returns how many of the free bytes GRADWIRE_MEMORY allows, beside those that are used already."""
    setting = parse_limit(None)
    return max(0, free if setting is None else min(free, setting - used))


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


def _commit_limit(root: Path, machine: str) -> Iterator[Limit]:
    """In overcommit mode 2, all writable mappings of the machine share one limit. Linux holds back two reserves."""
    settings = root / "proc/sys/vm"
    if int((settings / "overcommit_memory").read_text()) != _OVERCOMMIT_NEVER:
        return
    admin, user = (1024 * int((settings / f"{name}_reserve_kbytes").read_text()) for name in ("admin", "user"))
    reserved = admin + min(user, _numbers(root / "proc/self/status")["VmSize"] // _MAPPED_PER_RESERVED)
    ram = _numbers(root / "proc/meminfo")
    yield Limit(ram["CommitLimit"] - ram["Committed_AS"] - reserved, "vm.overcommit_memory=2", f"{machine}/commit")


def machine_id(root: Path = Path("/")) -> str:
    return (root / "proc/sys/kernel/random/boot_id").read_text().strip()


def resident_bytes(root: Path = Path("/")) -> int:
    return _numbers(root / "proc/self/status")["VmRSS"]


def data_bytes() -> int:
    """Returns what counts against `ulimit -d`."""
    return _numbers(Path("/proc/self/status"))["VmData"]


def peak_resident_bytes() -> int:
    """Only sandboxes that lack VmHWM use getrusage, whose peak includes the program that started this one."""
    return _numbers(Path("/proc/self/status")).get("VmHWM") or 1024 * resource.getrusage(resource.RUSAGE_SELF).ru_maxrss


def host_limits(root: Path = Path("/")) -> list[Limit]:
    """Returns what is left of the RAM, and under each cgroup limit, the commit limit and each ulimit."""
    machine = machine_id(root)
    used = _numbers(root / "proc/self/status")
    ram = _numbers(root / "proc/meminfo")
    limits = [Limit(ram["MemAvailable" if "MemAvailable" in ram else "MemFree"], "RAM", machine)]
    with contextlib.suppress(FileNotFoundError):
        limits += _cgroup_limits(root, machine)
    with contextlib.suppress(OSError):  # A sandbox may hide the kernel's settings.
        limits += _commit_limit(root, machine)
    for kind, key, name in ((resource.RLIMIT_AS, "VmSize", "ulimit -v"), (resource.RLIMIT_DATA, "VmData", "ulimit -d")):
        if (limit := resource.getrlimit(kind)[0]) != resource.RLIM_INFINITY:
            limits.append(Limit(limit - used[key], name))
    return limits


def free_host_bytes() -> int:
    """Returns how much this process can grow. It ignores GRADWIRE_MEMORY, which may be meant for a GPU."""
    return max(0, min(limit.free for limit in host_limits()))


def trim_heap() -> None:
    """glibc keeps freed memory, which would count as used."""
    with contextlib.suppress(AttributeError):
        ctypes.CDLL(None).malloc_trim(0)


def tune_allocator(needed: int, free: int) -> None:
    """glibc's heap is fast, but its gaps can double the memory of activations. If there is no room for that, each
    tensor gets a mapping of its own, which costs page faults."""
    threshold = _MAPPED_MAX if free >= _ROOMY * needed else _MAPPED_MIN
    kept = min(needed, _INT_MAX) if threshold == _MAPPED_MAX else 0  # or each pass would fault its pages in again
    with contextlib.suppress(AttributeError):
        mallopt = ctypes.CDLL(None).mallopt
        mallopt(_M_MMAP_THRESHOLD, threshold)
        mallopt(_M_TRIM_THRESHOLD, max(2 * threshold, kept))


def allocator_variables() -> dict[str, str]:
    """Returns the environment that turns off glibc's caches of small blocks in a new process. The user's settings win.

    Aligning a tensor leaves small blocks on both sides. While those are cached, its gap is too small for an equal one.
    """
    tunables = ["glibc.malloc.tcache_count=0", "glibc.malloc.mxfast=0", os.environ.get("GLIBC_TUNABLES")]
    return {"GLIBC_TUNABLES": ":".join(filter(None, tunables))}
