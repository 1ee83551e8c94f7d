# SPDX-License-Identifier: MIT
"""The clusters of the churn benchmark, and what happens to their nodes."""
from dataclasses import dataclass
from typing import Literal

CPU_LIMIT = 10  # percent of a core for each node
WARMUP_S, BASELINE_S = 3, 8
LAPTOP_LINK = "rate=2mbit,delay=2ms,queue=96k"
LAPTOP_OUTAGES = "12s:4s:16s"
Action = Literal["start", "kill", "suspend", "continue", "disconnect", "reconnect", "start-laptop"]


@dataclass(frozen=True)
class Case:
    title: str
    seconds: float
    actions: tuple[tuple[float, Action, int], ...]  # when, what, and to which node, from 1


@dataclass(frozen=True)
class Cluster:
    nodes: int  # at the start; there is one more machine
    batch: int  # its leaves of 64 divide evenly among the nodes, also with one fewer
    spare_link: str  # of that machine; "": like the others
    cases: dict[str, Case]  # they follow each other in one run


CLUSTERS = {
    "laptop": Cluster(2, 2048, LAPTOP_LINK, {
        "laptop": Case("Two wired nodes, and a laptop on 2 Mbit/s that is cut off for 4 s in every 16", 48,
                       ((0, "start-laptop", 3),))}),
    "four": Cluster(4, 3072, "", {
        "suspended": Case("One of four nodes is suspended for 4 s", 10, ((1, "suspend", 4), (5, "continue", 4))),
        "cut-off": Case("One of four is cut off for 4 s", 10, ((1, "disconnect", 3), (5, "reconnect", 3))),
        "restarted": Case("One of four is killed and restarted every 30 s", 60,
                          ((1, "kill", 2), (2, "start", 2), (31, "kill", 2), (32, "start", 2))),
        "killed": Case("One of four is killed with `kill -9`", 5, ((1, "kill", 1),)),
        "added": Case("A fourth node is added to three", 8, ((1, "start", 5),))}),
}
