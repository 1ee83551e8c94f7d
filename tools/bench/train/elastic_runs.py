# SPDX-License-Identifier: MIT
"""The runs of the elastic benchmark."""

import dataclasses
from collections.abc import Sequence

SEEDS = (0, 1, 2)
TWO = (1.0, 1.0)


@dataclasses.dataclass(frozen=True)
class Run:
    side: str
    setting: str = ""
    link: str = ""
    speeds: Sequence[float] = (1.0,)
    seed: int = 0
    batch: int = 16
    task: str = "gpt"
    samples: int = 9600
    kill_every_s: int = 0  # the last machine is killed and started again at once

    def key(self) -> str:
        return repr(dataclasses.replace(self, speeds=tuple(self.speeds)))


LINKS = {
    "`lan`": ("lan", TWO),
    "`wifi`": ("wifi", TWO),
    "`wifi-shared`": ("wifi-shared", TWO),
    "`wan`": ("wan", TWO),
    "`wifi`, speeds 1 and 0.25": ("wifi", (1.0, 0.25)),
}
OTHER_BATCHES = [Run("alone", batch=8), Run("alone", batch=4)]
PEERS = {
    "DDP, float16": [Run("ddp", link="wifi", speeds=TWO, batch=batch) for batch in (16, 32)],
    "Post-local SGD": [Run("post-local", period, "wifi", TWO) for period in ("10", "30")],
    "torchft LocalSGD": [Run("torchft", period, "wifi", TWO) for period in ("10", "30")],
}
LORA = [
    Run("alone", task="lora", batch=8, samples=400),
    Run("elastic", "auto", "wifi", TWO, task="lora", batch=8, samples=400),
]
OVERHEAD = Run("elastic", "auto")
CHURN = Run("elastic", "auto", "wifi", TWO, samples=2 * 9600, kill_every_s=60)


def with_seed(seed: int) -> list[Run]:
    return [Run("alone", seed=seed), *(Run("elastic", "auto", link, speeds, seed) for link, speeds in LINKS.values())]


SUITES = {
    **{f"seed{seed}": with_seed(seed) for seed in SEEDS},
    "batches": OTHER_BATCHES,
    "peers": [run for runs in PEERS.values() for run in runs],
    "lora": LORA,
    "overhead": [OVERHEAD],
    "churn": [CHURN],
}
