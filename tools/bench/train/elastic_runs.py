# SPDX-License-Identifier: MIT
"""The runs of the elastic benchmark, and how long each takes."""

import dataclasses
from typing import NamedTuple

SEEDS = (0, 1, 2)
COUNTS = (2, 4, 8)
SLOW = "rate=4mbit,delay=2ms,loss=1%"
LINKS = ("wifi", "wifi-shared", SLOW)
CORES = 1.5  # that the machines of a group use together; the rest is for their network threads and the emulator
SLOW_MACHINE = 0.25
KILL_AT_S, DOWN_S = 5, 3


class Workload(NamedTuple):
    batch: int
    samples: int  # of a group
    fixed_s: float  # of a forward and backward pass on one core
    sample_s: float
    evaluation_s: float

    def pass_s(self, samples: int) -> float:
        return self.fixed_s + samples * self.sample_s


WORKLOADS = {"gpt": Workload(16, 7680, 0.002, 0.0025, 0.1), "lora": Workload(8, 384, 0.08, 0.19, 1.4)}


@dataclasses.dataclass(frozen=True)
class Run:
    side: str  # "plain" and "muon" are for one machine; "elastic", "post-local" and "torchft" for groups
    setting: str = ""  # Elastic's merge rule, or a peer's method and period
    link: str = ""
    machines: int = 1
    variant: str = ""  # "unequal": the last machine is slower; "restart": it is killed and started again
    task: str = "gpt"
    batch: int = 16
    length: float = 1  # times the samples of a group
    seed: int = 0
    mode: str = "local"  # of Elastic
    limit_s: float = 15  # A peer stops at its first exchange after this time.

    @property
    def samples(self) -> int:
        return int(self.length * WORKLOADS[self.task].samples)

    @property
    def is_peer(self) -> bool:
        return self.side in PEERS

    @property
    def points(self) -> int:
        return round(self.length * (12 if self.task == "gpt" else 4))

    def speed(self, rank: int = 0) -> float:
        is_slow = self.variant == "unequal" and rank == self.machines - 1
        return min(1, CORES / self.machines) * (SLOW_MACHINE if is_slow else 1)

    def with_seed(self, seed: int) -> "Run":
        return dataclasses.replace(self, seed=seed)

    def estimate_s(self) -> float:
        workload = WORKLOADS[self.task]
        step_s = workload.pass_s(self.batch // self.machines) * self.machines
        seconds = self.samples / self.batch * step_s / sum(map(self.speed, range(self.machines)))
        seconds = (
            self.limit_s + (8 if self.link == SLOW else 2) if self.is_peer else seconds * (1.25 if self.link else 1)
        )
        return seconds + self.points * workload.evaluation_s + 1

    def __str__(self) -> str:
        where = f"{self.machines} on {self.link}" if self.link else f"alone, batch {self.batch}"
        mode = "" if self.mode == "local" else f"in mode {self.mode}"
        what = " ".join(filter(None, [self.task, self.side, self.setting, self.variant, mode]))
        return f"{what}, {where}, seed {self.seed}"


PEERS = {"torchft": "torchft", "post-local": "Post-local SGD"}
# Steps between averages for 2, 4 and 8 machines: about four times what an exchange of float32 takes, where a run is
# long enough for that.
PERIODS = {"wifi": (20, 30, 40), "wifi-shared": (30, 60, 120), SLOW: (240, 240, 240)}

PLAIN = Run("plain", length=2.5)
RULE = Run("elastic", "equalize", length=1.25)
ALONE = {
    "gpt": [
        PLAIN,
        Run("plain", batch=4, length=2),
        Run("plain", batch=8, length=1.5),
        RULE,
        dataclasses.replace(RULE, batch=8),
        Run("muon", length=1.25),
    ],
    "lora": [dataclasses.replace(run, task="lora", batch=8, length=1.25) for run in (PLAIN, RULE)],
}
GROUPS = [Run("elastic", "auto", link, count) for link in LINKS for count in COUNTS]
FURTHER = [
    *(Run("elastic", "auto", "wifi", count, mode="auto") for count in COUNTS),
    *(Run("elastic", "mean", "wifi", count) for count in (4, 8)),
    Run("elastic", "auto", "wifi", 2, "unequal"),
]
RESTART = Run("elastic", "auto", "wifi", 4, "restart")
LORA = Run("elastic", "auto", "wifi", 4, task="lora", batch=8)


def peer_runs(side: str, group: Run) -> list[Run]:
    """The settings to try in the place of that group, the most promising one first."""
    period = PERIODS[group.link][COUNTS.index(group.machines)]
    settings = {
        "torchft": [f"streaming:{period}", f"local:{period}", f"diloco:{period}"],
        "post-local": [f"local:{period}", f"local:{period // 2}"],
    }
    if group.link == SLOW:  # With so few exchanges, a fragment that lags by half a period costs too much.
        settings["torchft"] = [f"local:{period}", f"streaming:{period // 2}", f"diloco:{period // 2}"]
    return [dataclasses.replace(group, side=side, setting=setting) for setting in settings[side]]
