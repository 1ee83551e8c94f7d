# SPDX-License-Identifier: MIT
"""The configurations that both sides train, and how both are limited to AVX2."""
import json
import random
import struct
from pathlib import Path

import records
import training

AVX2 = {"GRADWIRE_ISA": "avx2", "ATEN_CPU_CAPABILITY": "avx2", "ONEDNN_MAX_CPU_ISA": "AVX2",
        "MKL_ENABLE_INSTRUCTIONS": "AVX2", "OPENBLAS_CORETYPE": "Haswell"}


def has_avx512() -> bool:
    return "avx512f" in Path("/proc/cpuinfo").read_text()


def has_bfloat16() -> bool:
    """Whether the CPU has instructions that multiply in bfloat16."""
    return not {"avx512_bf16", "amx_bf16", "bf16"}.isdisjoint(Path("/proc/cpuinfo").read_text().split())


def example(name: str) -> records.Record:
    lines = (records.ROOT / f"examples/{name}.json").read_text().splitlines()
    return json.loads("\n".join(line.partition("//")[0] for line in lines))


def write_config(directory: Path, model: str, batch: int, steps: int, fast_math: bool) -> Path:
    path = training.write_config(directory, model if model in training.EXAMPLES else "mlp", steps)
    config = json.loads(path.read_text())
    if model == "wide":
        config["model"]["layers"] = [{"dense": 2048}, "relu", {"dense": 2048}, "relu", {"dense": 10}]
    if model.startswith("resnet"):
        count = batch * steps
        pixels = random.Random(1).randbytes(count * 3 * 224 * 224)
        (directory / "images").write_bytes(struct.pack(">5I", 0x804, count, 3, 224, 224) + pixels)
        (directory / "labels").write_bytes(struct.pack(">2I", 0x801, count) + bytes(i % 10 for i in range(count)))
        config = example(model) | {"data": {"train": {"images": "images", "labels": "labels"}}}
        config["train"] |= {"epochs": 1, "batch": batch, "leaf": batch}
    config["model"].pop("math", None)
    if fast_math:
        config["model"]["math"] = "fast"
    path.write_text(json.dumps(config))
    return path
