# SPDX-License-Identifier: MIT
"""An all-reduce against Gloo, between two processes that share the card."""

import statistics

import gradwire.torch  # noqa: F401  # It registers the backend.
import torch
from racing import Race
from torch import distributed as dist
from torch.multiprocessing.spawn import spawn

_RANKS, _ROUNDS, _TRIAL_LEN = 2, 8, 40_000


def _rank(rank: int, race: Race, length: int) -> None:
    dist.init_process_group("gloo", (race.directory / "store").as_uri(), rank=rank, world_size=_RANKS)
    own_group = dist.new_group(backend="gradwire")
    assert isinstance(own_group, dist.ProcessGroup)
    groups = {"Gradwire": own_group, "Gloo": None}
    values = torch.empty(length // 4, device=race.torch_device)
    seconds: dict[str, list[float]] = {side: [] for side in groups}
    for _ in range(1 + _ROUNDS):
        for side, group in groups.items():
            values.fill_(rank + 1)
            dist.all_reduce(torch.zeros(1))  # This is a barrier that does not involve the card.
            start = race.now()
            dist.all_reduce(values, group=group)
            seconds[side].append(race.now() - start)
            assert (values == sum(range(1, _RANKS + 1))).all(), f"the sum of {side} is wrong"
    if rank == 0:
        own_s, peer_s = (statistics.median(times[1:]) for times in seconds.values())
        race.report(own_s, "Gloo", peer_s, 2, f"{length / 1e6:g} MB, {_RANKS} processes")
    dist.destroy_process_group()


def race(race: Race, length: int) -> None:
    spawn(_rank, (race, _TRIAL_LEN if race.is_trial else length), _RANKS)
