# SPDX-License-Identifier: MIT
"""The link between each pair of ranks, by the library's probes."""
from typing import NamedTuple

from ._group import Group


class Link(NamedTuple):
    latency: float = 0  # one way, in seconds
    seconds_per_byte: float = 0


def measure_links(group: Group) -> list[list[Link]]:
    """By both ranks. In each round a rank sends to one peer and receives from one. The slower direction counts."""
    own = [Link()] * group.size
    for offset in range(1, group.size):
        peer = (group.rank + offset) % group.size
        own[peer] = Link(*group.probe(peer))
        group.gather(None)
    links = group.gather(own)
    return [[Link(*map(max, links[a][b], links[b][a])) for b in range(group.size)] for a in range(group.size)]
