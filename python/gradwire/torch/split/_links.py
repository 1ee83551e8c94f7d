# SPDX-License-Identifier: MIT
"""Measures the link between each pair of ranks."""
import time
from typing import NamedTuple

import torch

from .._pieces import tensor_pieces
from ._group import Group

_LARGE_BYTES, _TRIALS = 1 << 19, 3


class Link(NamedTuple):
    latency: float = 0  # one way, in seconds
    seconds_per_byte: float = 0


def _one_way(group: Group, peer: int, nbytes: int) -> float:
    """Half of the fastest round trip. The first includes waiting for the peer, and the transport's slow start."""
    message, times = list(tensor_pieces(torch.zeros(nbytes, dtype=torch.uint8))), []
    for _ in range(_TRIALS):
        start = time.perf_counter()
        if group.rank < peer:
            group.send(message, peer)
        list(group.receive(nbytes, peer))
        if group.rank > peer:
            group.send(message, peer)
        times.append(time.perf_counter() - start)
    return min(times) / 2


def measure_links(group: Group) -> list[list[Link]]:
    """By both ranks. In each round a rank has at most one peer, and the lower rank's times count."""
    own = [Link()] * group.size
    for turn in range(group.size):
        peer = (turn - group.rank) % group.size
        if peer != group.rank:
            latency = _one_way(group, peer, 1)
            own[peer] = Link(latency, max(0, _one_way(group, peer, _LARGE_BYTES) - latency) / _LARGE_BYTES)
    links = group.gather(own)
    return [[Link(*links[min(a, b)][max(a, b)]) for b in range(group.size)] for a in range(group.size)]
