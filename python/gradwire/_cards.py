# SPDX-License-Identifier: MIT
"""The devices of built-in models, by a value of --device. python/native/cards.h describes the C functions.

`None` stands for the default, which only the C code knows. `_devices.py` is about PyTorch's devices.
"""

import ctypes
import os
from pathlib import Path

from ._native import library
from .errors import InputError

_Report = ctypes.c_char * (16 << 10)  # COMPUTE_REPORT_MAX
_DEVICE_FILES = Path("/dev")
_REMEDY = '; to go on without it, choose the device "cpu" or "auto"'  # DEVICE_REMEDY


def text_of(device: object) -> str:
    """Refuses what no command line can hold."""
    if not isinstance(device, str) or not device.isprintable():
        raise InputError(f"device is {device!r}; expected a string such as 'gpu'")
    return device


def arguments(device: str | None) -> list[str]:
    return [] if device is None else ["--device", text_of(device)]


def parse(device: str | None) -> str:
    """Returns its usual spelling."""
    report = _Report()
    text = None if device is None else text_of(device).encode()
    if library("gradwire_compute").gradwire_compute_device_parse(text, report) < 0:
        raise InputError(f"--device: {report.value.decode(errors='replace')}")
    return report.value.decode()


def is_named(device: str | None) -> bool:
    return parse(device) not in ("cpu", "auto")


def find(choice: str) -> tuple[list[str], str]:
    """Returns the devices that a parsed choice can use, or none and the reason. This starts the driver."""
    count, report = ctypes.c_uint32(), _Report()
    if library("gradwire_compute").gradwire_compute_device_count(choice.encode(), ctypes.byref(count), report) < 0:
        return [], report.value.decode(errors="replace")
    return ([f"gpu:{index}" for index in range(count.value)] if choice in ("gpu", "auto") else [choice]), ""


def require(choice: str, remedy: str = "") -> list[str]:
    devices, reason = find(choice)
    if not devices:
        raise InputError(f"--device {choice}: {reason}{remedy}")
    return devices


def _count_device_files() -> int:
    """A wrong number costs only speed: nodes then share a card, or leave one unused."""
    count = len(list(_DEVICE_FILES.glob("nvidia[0-9]*")))
    visible = os.environ.get("CUDA_VISIBLE_DEVICES")
    if visible is None:
        return count
    return min(count, sum(entry.strip() not in ("", "-1") for entry in visible.split(",")))


def for_nodes(device: str | None) -> list[str]:
    """Returns the device of each node that trains on this machine, or nothing for one node on the CPU.

    It raises if a named device is missing. For `auto` it does not start the driver, since the job may be short.
    """
    choice = parse(device)
    if choice == "auto":
        return [f"gpu:{index}" for index in range(_count_device_files())]
    return [] if choice == "cpu" else require(choice, _REMEDY)
