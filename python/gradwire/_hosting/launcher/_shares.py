# SPDX-License-Identifier: MIT
"""Divides GPUs, CPUs and memory among the ranks that can reach the same ones.

DESIGN: a launcher's variables do not show what ranks have in common. Ranks inherit those of an outer launcher, and each
container numbers its GPUs from 0. So every rank reports what it sees, and rank 0 divides that.
"""

import os
from collections import Counter
from collections.abc import Collection, Mapping
from fractions import Fraction
from typing import NamedTuple

from ..._host_memory import host_limits, machine_id
from ..._terminal import log
from ..local._gpus import VisibleGpus


class Resources(NamedTuple):
    """What one rank could use if it were alone."""

    machine: str
    cpus: list[int]
    memory: dict[str, int]  # These are the free bytes in RAM and in each cgroup, by the ID of that limit.
    gpus: list[str]

    def without(self, gpus: Collection[str]) -> "Resources":
        return self._replace(gpus=[gpu for gpu in self.gpus if gpu not in gpus])


class Share(NamedTuple):
    gpus: list[str]
    threads: int = 0  # This is for each member. As in the next field, 0 sets no limit.
    memory: int = 0
    is_spare: bool = False  # Other ranks have all the GPUs that this one sees, so it does not train.


def own_resources(gpus: VisibleGpus) -> Resources:
    memory = {limit.pool: limit.free for limit in host_limits() if limit.pool}
    return Resources(machine_id(), sorted(os.sched_getaffinity(0)), memory, gpus.ids)


def _assign_gpus(ranks: Mapping[int, Resources]) -> dict[int, list[str]]:
    """Gives each GPU to one rank that sees it. Ties go to the lowest rank, so rank 0 gets one if it sees any."""
    candidates: dict[str, list[int]] = {}
    for rank in sorted(ranks):
        for gpu in ranks[rank].gpus:
            candidates.setdefault(gpu, []).append(rank)
    assigned: dict[int, list[str]] = {rank: [] for rank in ranks}
    for gpu in sorted(candidates, key=lambda gpu: len(candidates[gpu])):
        owner = min(candidates[gpu], key=lambda rank: len(assigned[rank]))
        assigned[owner].append(gpu)
    return assigned


def gpus_to_try(ranks: Mapping[int, Resources]) -> dict[int, list[str]]:
    """Only one rank tries each GPU, since one in exclusive mode admits a single process.

    Ranks that have nothing in common save that time, because a faulty GPU would not change their shares.
    """
    users = Counter(name for own in ranks.values() for name in (own.machine, *own.gpus))
    return _assign_gpus(ranks) if max(users.values()) > 1 else {rank: [] for rank in ranks}


def _share(own: Resources, gpus: list[str], working: list[Resources]) -> Share:
    local = [other for other in working if other.machine == own.machine]
    if len(local) == 1:
        return Share(gpus)
    cpu_users = Counter(cpu for other in local for cpu in other.cpus)
    cpus = sum(Fraction(1, cpu_users[cpu]) for cpu in own.cpus)
    threads = max(cpus // max(len(gpus), 1), 1)
    if gpus:
        return Share(gpus, threads)
    memory_users = Counter(limit for other in local for limit in other.memory)
    memory = min((free // memory_users[limit] for limit, free in own.memory.items()), default=0)
    return Share(gpus, threads, max(memory, 0))


def divide(ranks: Mapping[int, Resources]) -> dict[int, Share]:
    gpus = _assign_gpus(ranks)
    working = {rank: own for rank, own in ranks.items() if gpus[rank] or not own.gpus}
    return {
        rank: _share(own, gpus[rank], list(working.values())) if rank in working else Share([], is_spare=True)
        for rank, own in ranks.items()
    }


def share_after_restart(rank: int, own: Resources, shares: Mapping[int, Share]) -> Share:
    """A rank that its launcher has started again may see different GPUs. The other ranks keep theirs."""
    taken = {gpu for other, share in shares.items() if other != rank for gpu in share.gpus}
    free = own.without(taken).gpus
    return shares[rank]._replace(gpus=free, is_spare=bool(own.gpus) and not free)


def take_share(share: Share, gpus: VisibleGpus) -> None:
    """Changes this process's environment, which members inherit. The user's own limits stay."""
    if share.is_spare:
        log("other ranks use all the GPUs that this one sees, so it only waits for the end of the run")
    if set(share.gpus) != set(gpus.ids):
        os.environ.update(gpus.selection(share.gpus))
    if share.threads:
        os.environ.setdefault("OMP_NUM_THREADS", str(share.threads))
    if share.memory:
        os.environ.setdefault("GRADWIRE_MEMORY", f"{share.memory >> 20}MiB")
