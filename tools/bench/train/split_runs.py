# SPDX-License-Identifier: MIT
"""The runs of the benchmark of split models."""

import dataclasses
from typing import Any

GPT2, LLAMA, SMALL, LARGE = "openai-community/gpt2", "llama", "llama-small", "llama-8b"
_KEYS = ("vocab_size", "hidden_size", "intermediate_size", "num_hidden_layers", "num_attention_heads",
         "num_key_value_heads")
SHAPES: dict[str, dict[str, Any]] = {
    name: dict(zip(_KEYS, sizes, strict=True))
    for name, sizes in {
        LLAMA: (50257, 2048, 5632, 22, 32, 4),
        SMALL: (2048, 256, 768, 9, 4, 4),
        LARGE: (128256, 4096, 14336, 32, 32, 8),
    }.items()
}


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
    limit_mib: int = 0  # what RLIMIT_DATA leaves each rank after its imports
    evaluates: bool = False
    frozen_dtype: str | None = None
    memory_mib: int = 0  # Split's `memory`
    round: int = 0
    failure: str = ""  # of the last rank: "kill", or "silence", in which its link goes down first


PLAIN = [Run("plain"), Run("plain", micro_batch=8)]
TIMED = [Run(side, ranks, link, model=SMALL, steps=21)
         for side, ranks, link in (("plain", 1, ""), ("split", 1, ""), ("split", 2, "lan"), ("split", 2, "wifi"),
                                   ("plain", 2, ""))]
ROUNDS = [[dataclasses.replace(run, round=number) for run in TIMED] for number in range(3)]
MEMORY = [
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
    Run("plain", context=128, batch=6, micro_batch=2, steps=2, limit_mib=704),
    Run("split", 3, "lan", context=128, batch=6, micro_batch=2, steps=2, limit_mib=704),
    Run("split", 3, "lan", model=LLAMA, context=32, batch=6, steps=2, limit_mib=2304),
]
EIGHT_BILLION = Run("split", 3, "lan", model=LARGE, context=8, batch=1, steps=1, frozen_dtype="nf4", memory_mib=3584)
RECOVERY = [Run("split", 3, "lan", steps=3, failure=failure) for failure in ("kill", "silence")]
SUITES = {"speed": [run for each in ROUNDS for run in each], "memory": MEMORY, "quality": QUALITY, "limits": LIMITS,
          "8b": [EIGHT_BILLION], "recovery": RECOVERY}
