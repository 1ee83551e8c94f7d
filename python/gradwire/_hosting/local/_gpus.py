# SPDX-License-Identifier: MIT
"""Finds the GPUs that members can use, and explains the others, without importing PyTorch into this process."""
import contextlib
import ctypes
import importlib.metadata
import importlib.util
import json
import os
import runpy
import subprocess
import sys
from collections.abc import Collection
from pathlib import Path
from typing import Any, NamedTuple

from ..._devices import Device
from ..._host_memory import machine_id
from ..._terminal import log
from ...errors import Error

_ROOT = Path("/")
# Of the variables that select GPUs, the first that is set counts.
_SELECTORS, _INTEL_SELECTORS = ("HIP_VISIBLE_DEVICES", "CUDA_VISIBLE_DEVICES"), ("ZE_AFFINITY_MASK",)
_NO_GPU = "-1"
_MIG_PREFIX = "MIG-"
_NVIDIA_VENDOR, _DISPLAY_CLASS = "0x10de", "0x03"  # on the PCI bus
# Every driver is reached through one of these files. The second group also exists with mere integrated graphics.
_NVIDIA_FILES = ("dev/nvidia[0-9]*", "proc/driver/nvidia/gpus/*", "dev/nvgpu", "dev/nvhost-gpu",
                 "usr/lib/wsl/lib/libcuda.so*")
_GRAPHICS_FILES = ("dev/dxg", "dev/kfd", "dev/dri/renderD*")


def selection(kind: str, indices: list[int]) -> dict[str, str]:
    """Returns the variables that leave a process only those of the GPUs that this one sees."""
    if kind == "xpu" and not indices:
        return {"ONEAPI_DEVICE_SELECTOR": "*:cpu"}  # an empty mask would select all
    selectors = _INTEL_SELECTORS if kind == "xpu" else _SELECTORS
    variable = next((name for name in selectors if os.environ.get(name)), selectors[-1])
    visible = os.environ.get(variable)
    entries = [visible.split(",")[index].strip() if visible else str(index) for index in indices]
    return {variable: ",".join(entries) or _NO_GPU}


def _exists(*patterns: str) -> bool:
    return any(any(_ROOT.glob(pattern)) for pattern in patterns)


def _has_nvidia_gpu() -> bool:
    """The PCI bus also shows a card that has no driver, or that a container was not given."""
    for device in _ROOT.glob("sys/bus/pci/devices/*"):
        with contextlib.suppress(OSError):
            is_display = (device / "class").read_text().startswith(_DISPLAY_CLASS)
            if is_display and (device / "vendor").read_text().strip() == _NVIDIA_VENDOR:
                return True
    return _exists(*_NVIDIA_FILES)


def _torch_build() -> str | None:
    """Returns "cuda", "hip", "xpu" or "cpu", or None without PyTorch."""
    spec = importlib.util.find_spec("torch")
    if not spec or not spec.origin:
        return None
    versions = runpy.run_path(str(Path(spec.origin).with_name("version.py")))
    return next((kind for kind in ("cuda", "hip", "xpu") if versions.get(kind)), "cpu")


def _has_cuda_driver() -> bool:
    """CUDA reaches every GPU through this library, also where there are no device files."""
    try:
        ctypes.CDLL("libcuda.so.1")
    except OSError:
        return False
    return True


def _has_device_plugin() -> bool:
    plugins = importlib.metadata.entry_points(group="torch.backends")
    return any(not plugin.module.startswith("gradwire.") for plugin in plugins)


def _may_find_gpu(build: str) -> bool:
    """Saves the seconds of importing a PyTorch that cannot find one. Missing device files prove nothing."""
    values = [os.environ[name] for name in (_INTEL_SELECTORS if build == "xpu" else _SELECTORS) if name in os.environ]
    if any(value not in ("", _NO_GPU) for value in values):
        return True
    if build != "cuda":
        return build != "cpu"
    if "CUDA_VISIBLE_DEVICES" in os.environ:
        return False
    return _exists(*_NVIDIA_FILES, "dev/dxg") or _has_cuda_driver() or _has_device_plugin()


def _probe(*options: str, **variables: str) -> dict[str, Any]:
    done = subprocess.run([sys.executable, "-P", "-m", "gradwire._hosting.local._gpu_probe", *options],
                          env=os.environ | variables, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                          errors="replace")
    if done.returncode != 0:
        reason = done.stderr.strip().rpartition("\n")[2] or f"exit code {done.returncode}"
        raise Error(f"PyTorch cannot list this machine's GPUs ({reason}); set CUDA_VISIBLE_DEVICES= to use the CPU")
    return dict(json.loads(done.stdout.splitlines()[-1]))


def _explain_absence(build: str, warning: str) -> None:
    """Logs why PyTorch lists no GPU, if the machine has one."""
    if _has_nvidia_gpu():
        vendor, needed_build, tool = "NVIDIA", "cuda", "nvidia-smi"
    elif _exists("dev/kfd"):
        vendor, needed_build, tool = "AMD", "hip", "rocminfo"
    elif build == "xpu" and _exists(*_GRAPHICS_FILES):
        vendor, needed_build, tool = "Intel", "xpu", "clinfo"
    else:
        return
    selectors = _INTEL_SELECTORS if build == "xpu" else _SELECTORS
    variable = next((name for name in selectors if name in os.environ), None)
    if variable and os.environ[variable] in ("", _NO_GPU):
        reason = f"{variable}={os.environ[variable]} hides it"
    elif build != needed_build:
        reason = (f"this PyTorch is built for {'the CPU only' if build == 'cpu' else build.upper()}; install a build "
                  "for the GPU from https://pytorch.org/get-started")
    elif warning:
        reason = f"PyTorch cannot use its driver ({warning})"
    else:
        reason = f"PyTorch does not find it; check with {tool} that its driver works here"
        reason += f", and that {variable}={os.environ[variable]} names it" if variable else ""
    log(f"this machine's {vendor} GPU is not used: {reason}")


def _explain_problem(index: int, gpu: dict[str, Any]) -> None:
    log(f"this machine's {gpu['name']} (GPU {index}) is not used: {gpu['problem']}")


def usable_gpus() -> list[Device]:
    """Logs why any other GPU is not used. It hides those through this process's environment, which members inherit."""
    build = _torch_build()
    if build is None:
        return []
    found = _probe() if _may_find_gpu(build) else {}
    if not found.get("gpus"):
        _explain_absence(build, found.get("warning", ""))
        return []
    usable = {}
    for index, gpu in enumerate(found["gpus"]):
        if "device" in gpu:
            usable[index] = Device(*gpu["device"])
        else:
            _explain_problem(index, gpu)
    if len(usable) < len(found["gpus"]):
        os.environ.update(selection(found["kind"], list(usable)))
    return list(usable.values())


class VisibleGpus(NamedTuple):
    kind: str
    ids: list[str]  # by index. A GPU has the same ID in every process, whatever its index is there.

    def selection(self, chosen: Collection[str]) -> dict[str, str]:
        return selection(self.kind, self._indices(chosen))

    def _indices(self, chosen: Collection[str]) -> list[int]:
        return [index for index, gpu in enumerate(self.ids) if gpu in chosen]

    def find_unusable(self, chosen: Collection[str]) -> list[str]:
        """Tries only the chosen GPUs, and logs why any of them fails."""
        outcomes = _probe(**self.selection(chosen))["gpus"] if chosen else []
        unusable = []
        for index, gpu in zip(self._indices(chosen), outcomes, strict=False):
            if "problem" in gpu:
                _explain_problem(index, gpu)
                unusable.append(self.ids[index])
        return unusable


def _mig_instances(variable: str) -> list[str]:
    """Returns the UUIDs in that variable, if it lists only MIG instances."""
    entries = [entry.strip() for entry in os.environ.get(variable, "").split(",")]
    are_instances = all(entry.startswith(_MIG_PREFIX) for entry in entries)
    return [entry.removeprefix(_MIG_PREFIX) for entry in entries] if are_instances else []


def visible_gpus() -> VisibleGpus:
    """Identifies the GPUs that this process could select, without using any."""
    build = _torch_build()
    found = _probe("--identify") if build and _may_find_gpu(build) else {}
    if not found.get("gpus"):
        return VisibleGpus("", [])
    kind, uuids = found["kind"], found["gpus"]
    # CUDA may list only the first of several MIG instances, and may give it the UUID of its whole card.
    if instances := _mig_instances("CUDA_VISIBLE_DEVICES"):
        return VisibleGpus(kind, instances)
    if len(of_container := _mig_instances("NVIDIA_VISIBLE_DEVICES")) == len(uuids) == 1:
        return VisibleGpus(kind, of_container)
    ids = []
    for index, uuid in enumerate(uuids):
        (entry,) = selection(kind, [index]).values()
        is_distinct = uuid and uuids.count(uuid) == 1
        ids.append(uuid if is_distinct else f"{machine_id()}/{uuid}/{entry}")
    return VisibleGpus(kind, ids)
