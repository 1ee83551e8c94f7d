# SPDX-License-Identifier: MIT
"""What a machine offers to a run: its devices, memory and packages."""
import collections
import functools
import importlib.metadata
import os
import re
import socket
import subprocess
from typing import NamedTuple

from ..._devices import Device, cpu_with
from ..._host_memory import free_host_bytes, within_setting
from ..._native import program
from ._gpus import selection, usable_gpus


class Machine(NamedTuple):
    name: str
    cpus: int
    memory: int  # free bytes of host memory
    devices: list[Device]  # its usable GPUs, or else its CPU


@functools.cache
def own_version() -> str:
    return subprocess.run([program("coordinator"), "--version"], capture_output=True, text=True).stdout.split()[1]


def installed_version(package: str) -> str | None:
    try:
        return importlib.metadata.version(package)
    except importlib.metadata.PackageNotFoundError:
        return None


def this_machine(*, with_gpus: bool = True) -> Machine:
    """Also logs why a GPU cannot be used, and hides it from the processes that this one starts."""
    name = re.sub(r"[^A-Za-z0-9-]", "", socket.gethostname().partition(".")[0])[:40] or "machine"
    cpus, memory = len(os.sched_getaffinity(0)), free_host_bytes()
    cpu = cpu_with(within_setting(memory))
    if with_gpus and (gpus := usable_gpus()):
        return Machine(name, cpus, memory, gpus)
    return Machine(name, cpus, cpu.memory, [cpu])


def device_environments(machine: Machine) -> list[dict[str, str]]:
    """Returns for each device the variables that make it the only one that a member sees."""
    kind, count = machine.devices[0].kind, len(machine.devices)
    if kind == "cpu":
        return [{} for _ in machine.devices]
    threads = os.environ.get("OMP_NUM_THREADS") or str(max(machine.cpus // count, 1))
    return [{**selection(kind, [index]), "OMP_NUM_THREADS": threads} for index in range(count)]


def devices_text(machine: Machine) -> str:
    counts = collections.Counter(device.name for device in machine.devices)
    return ", ".join(f"{count} x {name}" if count > 1 else name for name, count in counts.items())
