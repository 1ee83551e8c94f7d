# SPDX-License-Identifier: MIT
"""The networks, sides and settings that slow-links compares."""

from typing import NamedTuple

import training
from records import Record

SIDES = {"sync": "`sync`", "auto": "`auto`", "ddp": "DDP", "post-local": "Post-local SGD"}
SEEDS = (1, 2, 3)
TRAIN_SAMPLES, TEST_SAMPLES = 60000, 10000
TOLERANCE = 0.005  # The goal is this far below one node's final accuracy.
CPU_PERCENT = 128  # All nodes together have this share of a core.
PEER_EPOCH_FACTOR = 4  # PyTorch may take this many times one node's epochs.


class Setting(NamedTuple):
    """How PyTorch trains."""

    batch: int  # For DDP this is the total, and for post-local SGD each rank's.
    lr: float
    averages: int = 0  # How often post-local SGD averages in an epoch; 0 for DDP.

    def period(self, ranks: int) -> int:
        return round(TRAIN_SAMPLES / (self.batch * ranks * self.averages))

    def epoch_steps(self, ranks: int) -> int:
        """The batch is adjusted slightly, so that an epoch has whole steps and whole periods."""
        return self.period(ranks) * self.averages if self.averages else round(TRAIN_SAMPLES / self.batch)


class Network(NamedTuple):
    title: str
    epochs: tuple[int, ...]  # The first is one node's. If `auto` misses the goal, it starts again with the next.
    leaves: int  # A batch has this many, so `sync` can use no more nodes.
    ddp: tuple[Setting, ...]
    post_local: tuple[Setting, ...]


NETWORKS = {
    "mlp-200x3": Network("3 x 200", (6, 8, 12), 4, (Setting(1024, 0.4),), (Setting(128, 0.2, 4), Setting(128, 0.3, 1))),
    "lenet": Network(
        "LeNet-5",
        (2, 3, 4),
        2,
        (Setting(1024, 0.008),),
        (Setting(64, 0.004, 8), Setting(64, 0.004, 2)),
    ),
}


class Cell(NamedTuple):
    """One figure of the table."""

    side: str
    network: str
    nodes: int = 1
    link: str = ""  # A rate in Mbit/s or a profile of tools/netem. One node has no link.


class Run(NamedTuple):
    """One measurement, which several cells may share. Its kind decides what its record holds.

    goal        Gradwire's "accuracy" after each epoch on one node
    sync, auto  "accuracy" and "seconds" after each epoch
    curve       PyTorch's mean "accuracy" after each epoch, until that reaches `goal`
    step        "each_s", the time of a step of PyTorch, with DDP if there are several nodes
    exchange    "each_s", the time in which post-local SGD averages the weights
    """

    kind: str
    network: str
    nodes: int = 1
    link: str = ""
    epochs: int = 0
    seeds: tuple[int, ...] = (1,)
    setting: Setting | None = None
    goal: float = 0
    overrides: tuple[str, ...] = ()

    @property
    def is_timed(self) -> bool:
        return self.kind not in ("goal", "curve")

    @property
    def name(self) -> str:
        return " ".join(f"{key}={value}" for key, value in self._asdict().items() if value)


def read_config(network: str) -> Record:
    """Returns the shipped example, with the files of Fashion-MNIST."""
    config, fashion = training.read_example(network), training.read_example("lenet")["data"]
    config["data"] |= {part: fashion[part] for part in ("train", "test")}
    return config


def example_setting(network: str) -> Setting:
    train = read_config(network)["train"]
    return Setting(train["batch"], train["optimizer"]["lr"])
