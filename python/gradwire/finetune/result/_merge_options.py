# SPDX-License-Identifier: MIT
"""What the user asks of `gradwire merge`. Fields are named after the arguments."""

import dataclasses
from pathlib import Path

DTYPES = ("float16", "bfloat16", "float32")
AUTO = "auto"  # The default for GGUF: the type follows from the model's range.
EXACT_GGUF_TYPES = (AUTO, "f16", "f32")
CONVERTED_GGUF_TYPES = (*EXACT_GGUF_TYPES, "bf16", "q8_0")  # The others need llama-quantize.
GGUF_TYPES = (*CONVERTED_GGUF_TYPES, "q6_k", "q5_k_m", "q5_k_s", "q5_0", "q4_k_m", "q4_k_s", "q4_0", "q3_k_m", "q2_k")


@dataclasses.dataclass(frozen=True)
class MergeOptions:
    out: Path | None = None
    dtype: str | None = None
    like_base: bool = False
    gguf: str | None = None
    llama_cpp: Path | None = None
    no_check: bool = False
