# SPDX-License-Identifier: MIT
"""What a machine offers to a run: its devices, memory and packages."""
import collections
import functools
import importlib.metadata
import importlib.util
import json
import os
import re
import runpy
import socket
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

from .._native import program
from ..errors import Error

_SELECTORS = {"cuda": ("HIP_VISIBLE_DEVICES", "CUDA_VISIBLE_DEVICES"), "xpu": ("ZE_AFFINITY_MASK",)}
# In a process of its own, since PyTorch would hold this one's memory, and a context on each GPU, for the whole run.
_PROBE = """
import json, torch
found = []
for kind in ("cuda", "xpu"):
    module = getattr(torch, kind)
    if not found and module.is_available():
        for properties in map(module.get_device_properties, range(module.device_count())):
            found.append([kind, properties.name, properties.total_memory, getattr(properties, "major", 8) >= 8])
print(json.dumps(found))
"""


class Device(NamedTuple):
    """Runs one member."""

    kind: str  # "cuda", "xpu" or "cpu"
    name: str
    memory: int  # bytes: all of a GPU's, or what is available to the CPU
    has_bfloat16: bool  # in hardware


class Machine(NamedTuple):
    name: str
    cpus: int
    memory: int  # available bytes
    devices: list[Device]  # its GPUs, or else its CPU


@functools.cache
def own_version() -> str:
    return subprocess.run([program("coordinator"), "--version"], capture_output=True, text=True).stdout.split()[1]


def installed_version(package: str) -> str | None:
    try:
        return importlib.metadata.version(package)
    except importlib.metadata.PackageNotFoundError:
        return None


def _available_memory() -> int:
    found = re.search(r"MemAvailable:\s+(\d+)", Path("/proc/meminfo").read_text())
    memory = int(found[1]) * 1024 if found else os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    limit = Path("/sys/fs/cgroup/memory.max")  # of a container
    text = limit.read_text().strip() if os.access(limit, os.R_OK) else ""
    return min(memory, int(text)) if text.isdecimal() else memory


def _has_gpu_build() -> bool:
    """Saves the seconds of importing a PyTorch that supports no GPU."""
    spec = importlib.util.find_spec("torch")
    if not spec or not spec.origin:
        return False
    build = runpy.run_path(str(Path(spec.origin).with_name("version.py")))
    return any(build.get(kind) for kind in ("cuda", "hip", "xpu"))


def _gpus() -> list[Device]:
    if not _has_gpu_build():
        return []
    done = subprocess.run([sys.executable, "-P", "-c", _PROBE], stdin=subprocess.DEVNULL, capture_output=True,
                          text=True)
    if done.returncode != 0:
        reason = done.stderr.strip().rpartition("\n")[2]
        raise Error(f"PyTorch cannot list this machine's GPUs ({reason}); set CUDA_VISIBLE_DEVICES= to use the CPU")
    return [Device(*fields) for fields in json.loads(done.stdout.splitlines()[-1])]


def this_machine() -> Machine:
    memory, cpus = _available_memory(), len(os.sched_getaffinity(0))
    has_bfloat16 = bool(re.search(r"\b(avx512_|amx_)?bf16\b", Path("/proc/cpuinfo").read_text()))
    name = re.sub(r"[^A-Za-z0-9-]", "", socket.gethostname().partition(".")[0])[:40] or "machine"
    return Machine(name, cpus, memory, _gpus() or [Device("cpu", "CPU", memory, has_bfloat16)])


def device_environments(machine: Machine) -> list[dict[str, str]]:
    """For each member, the variables that make its device the only one that it sees."""
    selectors = _SELECTORS.get(machine.devices[0].kind)
    if not selectors:
        return [{}]
    variable = next((name for name in selectors if os.environ.get(name)), selectors[-1])
    count = len(machine.devices)
    visible = os.environ[variable].split(",") if os.environ.get(variable) else list(map(str, range(count)))
    threads = os.environ.get("OMP_NUM_THREADS") or str(max(machine.cpus // count, 1))
    return [{variable: device.strip(), "OMP_NUM_THREADS": threads} for device in visible[:count]]


def devices_text(machine: Machine) -> str:
    counts = collections.Counter(device.name for device in machine.devices)
    return ", ".join(f"{count} x {name}" if count > 1 else name for name, count in counts.items())
