# SPDX-License-Identifier: MIT
"""The runs of the benchmark of split models."""

import dataclasses

GPT2, LLAMA = "openai-community/gpt2", "llama"


@dataclasses.dataclass(frozen=True)
class Run:
    side: str  # "plain", "split" or "fsdp"
    ranks: int = 1
    link: str = ""
    codec: str = "f32"
    model: str = GPT2
    context: int = 64
    batch: int = 16
    micro_batch: int = 1
    steps: int = 4  # the first is not timed
    reshards: bool = True  # FSDP2 frees the gathered weights after the forward pass
    limit_mib: int = 0  # RLIMIT_DATA of each rank
    evaluates: bool = False


PLAIN = [Run("plain"), Run("plain", micro_batch=8)]
SPEED = [
    *PLAIN,
    Run("split"),
    Run("split", 2, "lan"),
    Run("split", 2, "wifi"),
    Run("split", 2, "wifi", "int8"),
    Run("fsdp", 2, "lan", micro_batch=8, steps=2),
    Run("fsdp", 2, "wifi", micro_batch=8, steps=2, reshards=False),
]
QUALITY = [Run("split", 2, "lan", codec, context=32, batch=8, steps=20, evaluates=True) for codec in ("f32", "int8")]
LIMITS = [
    Run("plain", context=128, batch=6, micro_batch=2, steps=2, limit_mib=1074),
    Run("split", 3, "lan", context=128, batch=6, micro_batch=2, steps=2, limit_mib=1074),
    Run("split", 3, "lan", model=LLAMA, context=32, batch=6, steps=2, limit_mib=3072),
]
SUITES = {"speed": SPEED, "quality": QUALITY, "limits": LIMITS}
