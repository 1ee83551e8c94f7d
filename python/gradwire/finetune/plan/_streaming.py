# SPDX-License-Identifier: MIT
"""What the methods of one machine's devices need of its RAM and disk. Each device has its own copy of the weights."""

import shutil
from collections.abc import Sequence
from pathlib import Path

from ..._terminal import size_text
from ...errors import InputError
from ...torch._lm._files import ModelFiles
from ...torch._lm._methods import Planner


def _ram_bytes(planner: Planner) -> int:
    method = planner.choose()
    return planner.ram_bytes(method) if method else 0


def disk_bytes(planners: Sequence[Planner]) -> int:
    return sum(planner.mapped_bytes(method) for planner in planners if (method := planner.choose()))


def sharing_ram(planners: Sequence[Planner], free_bytes: int) -> list[Planner]:
    """Divides the free RAM in proportion to what the devices would take of it."""
    wanted = [1 + _ram_bytes(planner._replace(host_memory=free_bytes)) for planner in planners]
    return [
        planner._replace(host_memory=free_bytes * own / sum(wanted))
        for planner, own in zip(planners, wanted, strict=True)
    ]


def ram_lines(planners: Sequence[Planner]) -> list[str]:
    """The planners are from `sharing_ram`. Returns nothing unless one of them streams."""
    chosen = [(planner, method) for planner in planners if (method := planner.choose())]
    if not any(method.streamed_bytes for _, method in chosen):
        return []
    ram_bytes = sum(map(_ram_bytes, planners))
    needs = f"streaming needs {size_text(disk_bytes(planners))} of disk space and {size_text(ram_bytes)} of RAM"
    free = size_text(round(sum(planner.host_memory for planner in planners)))
    if not any(planner.reads_disk(method) for planner, method in chosen):
        return [f"{needs}, of the {free} that is free"]
    remedy = "Free some" if planners[0].precision == "nf4" else "Use --frozen-nf4"
    return [
        f"warning: {needs}, but {free} is free, so every step reads the layers from the disk, which is far slower. "
        f"{remedy}, or choose a smaller model"
    ]


def _nearest_existing(directory: Path) -> Path:
    return next(path for path in (directory.absolute(), *directory.absolute().parents) if path.exists())


def require_disk_space(planners: Sequence[Planner], model: ModelFiles, directory: Path) -> None:
    """Raises unless the mapped files fit into the directory after the model's download. It need not exist yet."""
    mapped_bytes = disk_bytes(planners)
    if not mapped_bytes:
        return
    existing = _nearest_existing(directory)
    is_same_disk = model.find_config().stat().st_dev == existing.stat().st_dev
    download_bytes = model.bytes_to_download() if is_same_disk else 0
    free_bytes = shutil.disk_usage(existing).free
    missing_bytes = mapped_bytes + download_bytes - free_bytes
    if missing_bytes <= 0:
        return
    names = " and ".join(dict.fromkeys(planner.device.name for planner in planners if disk_bytes([planner])))
    download = f" before the model's download of {size_text(download_bytes)}" if download_bytes else ""
    raise InputError(
        f"{size_text(missing_bytes)} of disk space is missing: the weights that stay off {names} need "
        f"{size_text(mapped_bytes)} in {existing}, which has {size_text(free_bytes)} free{download}. Free some, or "
        "change --out"
    )
