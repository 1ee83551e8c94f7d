# SPDX-License-Identifier: MIT
"""What a device's method needs of its machine's RAM and disk."""

import shutil
from pathlib import Path

from ..._terminal import size_text
from ...torch._lm._methods import Method, Planner


def ram_line(planner: Planner, method: Method) -> str:
    """Is for a method that streams."""
    needs = (
        f"streaming needs {size_text(planner.mapped_bytes(method))} of disk space and "
        f"{size_text(planner.ram_bytes(method))} of RAM"
    )
    free = size_text(int(planner.host_memory))
    if not planner.reads_disk(method):
        return f"{needs}, of the {free} that is free"
    remedy = "Free some" if planner.precision == "nf4" else "Use --frozen-nf4"
    return (
        f"warning: {needs}, but {free} is free, so every step reads the layers from the disk, which is far slower. "
        f"{remedy}, or choose a smaller model"
    )


def disk_shortage(planner: Planner, method: Method, directory: Path) -> str:
    """Returns "" if the method's mapped files fit into the directory, which need not exist yet."""
    existing = next(path for path in (directory, *directory.absolute().parents) if path.exists())
    needed, free = planner.mapped_bytes(method), shutil.disk_usage(existing).free
    if needed <= free:
        return ""
    return (
        f"{size_text(needed - free)} of disk space is missing: the weights that stay off {planner.device.name} need "
        f"{size_text(needed)} in {existing.absolute()}, which has {size_text(free)} free. Free some, or change --out"
    )
