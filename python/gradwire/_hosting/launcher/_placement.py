# SPDX-License-Identifier: MIT
"""Finds this process's place among a launcher's ranks, and its share of the machine."""

import json
import os
import re
from pathlib import Path
from typing import NamedTuple

from ..._coordinator import call
from ..._host_memory import free_host_bytes
from ..local._gpus import selection, usable_gpus
from ..net._ticket import Address

_LOCAL_VARIABLES = (
    ("LOCAL_RANK", "LOCAL_WORLD_SIZE"),
    ("OMPI_COMM_WORLD_LOCAL_RANK", "OMPI_COMM_WORLD_LOCAL_SIZE"),
    ("MPI_LOCALRANKID", "MPI_LOCALNRANKS"),
)


class Placement(NamedTuple):
    rank: int
    size: int
    address: Address  # Rank 0 hands out the ticket there.

    @property
    def is_one_machine(self) -> bool:
        return self.address.host == "127.0.0.1"


def find_placement() -> Placement | None:
    """Returns None unless a launcher has started several ranks."""
    found = json.loads(call("group", "--show-launcher", scratch=Path("runs")))
    if not found or found["size"] < 2:
        return None
    port = found["port"] + 1 if "MASTER_PORT" in os.environ else found["port"]  # torchrun itself has that TCP port.
    return Placement(found["rank"], found["size"], Address(found["host"].strip("[]"), port))


def _local_place() -> tuple[int, int]:
    """Returns this rank's index on its machine, and the number of ranks there."""
    for names in _LOCAL_VARIABLES:
        index, count = (os.environ.get(name, "") for name in names)
        if index.isdecimal() and count.isdecimal():
            return int(index), int(count)
    index, tasks = os.environ.get("SLURM_LOCALID", ""), os.environ.get("SLURM_GTIDS", "")
    return (int(index), len(tasks.split(","))) if index.isdecimal() else (0, 1)


def _has_own_gpus() -> bool:
    """Returns whether Slurm has already given each task different GPUs."""
    return "SLURM_GPUS_PER_TASK" in os.environ or bool(re.search(r"\bgpu\b", os.environ.get("SLURM_TRES_PER_TASK", "")))


def take_share_of_machine() -> None:
    """Divides the GPUs, or else the memory, among the ranks of this machine. Members inherit the result."""
    index, count = _local_place()
    if count < 2:
        return
    threads = min(len(os.sched_getaffinity(0)), (os.cpu_count() or 1) // count)
    os.environ.setdefault("OMP_NUM_THREADS", str(max(threads, 1)))
    gpus = usable_gpus()
    is_bound = _has_own_gpus() and "LOCAL_RANK" not in os.environ  # Under torchrun, all its ranks are one task.
    if not gpus:
        os.environ.setdefault("GRADWIRE_MEMORY", f"{free_host_bytes() // count >> 20}MiB")
    elif not is_bound:
        own = list(range(index % len(gpus), len(gpus), count))
        os.environ.update(selection(gpus[0].kind, own))
