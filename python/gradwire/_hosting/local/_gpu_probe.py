# SPDX-License-Identifier: MIT
"""A program that tries each GPU that PyTorch lists, and prints what it finds as one line of JSON.

It is a process of its own, since PyTorch would hold the command's memory, and a context on each GPU, for the whole run.
With --identify it only names them. That makes no context, so any number of processes can do it at once.
"""
import json
import sys
import warnings
from typing import Any

import torch

from ... import _devices
from ..._host_memory import machine_id


def _first_line(problem: object) -> str:
    return str(problem).strip().partition("\n")[0]


def _explain(device: torch.device, error: Exception) -> str:
    if _devices.is_out_of_memory(error):
        return "other programs hold all of its memory"
    if "busy or unavailable" in str(error):
        return "it is busy or unavailable, as when a different process holds it in exclusive mode"
    if "no kernel image" not in str(error):
        return f"its first computation failed ({_first_line(error)})"
    properties = _devices.gpu_properties(device)
    architecture = properties.gcnArchName if torch.version.hip else f"sm_{properties.major}{properties.minor}"
    supported = ", ".join(torch.get_device_module(device).get_arch_list())
    return (f"PyTorch {torch.__version__} has no kernels for its architecture {architecture}, only for {supported}; "
            "install a build that has, from https://pytorch.org/get-started")


def _try(device: torch.device) -> dict[str, Any]:
    """Measures the free memory after a matrix product, when the context and the libraries have taken their part."""
    name = str(device)
    try:
        name = _devices.gpu_properties(device).name
        matrix = torch.ones(8, 8, device=device)
        (matrix @ matrix).sum().item()
        del matrix
        return {"device": _devices.describe(device)}
    except Exception as error:  # noqa: BLE001  # PyTorch's late initialization has error types of its own
        return {"name": name, "problem": _explain(device, error)}


def _identify(device: torch.device) -> str:
    """Returns "" if the GPU has no UUID, or does not answer."""
    try:
        properties = _devices.gpu_properties(device)
        uuid = str(properties.uuid)
    except Exception:  # noqa: BLE001  # `_try` explains the error later
        return ""
    if not uuid.strip("0-"):
        return ""
    if device.type == "xpu" or torch.version.hip:  # Only NVIDIA's UUIDs are known to be unique among all machines.
        return f"{machine_id()}/{getattr(properties, 'pci_bus_id', '')}/{uuid}"
    return uuid


def main() -> None:
    with warnings.catch_warnings(record=True) as caught:  # a bad driver causes only a warning
        warnings.simplefilter("always", UserWarning)
        accelerator = torch.accelerator.current_accelerator() if torch.accelerator.is_available() else None
    kind, count = (accelerator.type, torch.accelerator.device_count()) if accelerator else ("", 0)
    examine = _identify if "--identify" in sys.argv else _try
    gpus = [examine(torch.device(kind, index)) for index in range(count)]
    print(json.dumps({"kind": kind, "gpus": gpus, "warning": _first_line(caught[0].message) if caught else ""}))


if __name__ == "__main__":
    main()
