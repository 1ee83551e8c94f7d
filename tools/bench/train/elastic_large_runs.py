# SPDX-License-Identifier: MIT
"""The cases of the benchmark of Elastic with large models."""

import dataclasses


@dataclasses.dataclass(frozen=True)
class Case:
    kind: str  # "join" and "alone" train a transformer; "race" has only matrices
    width: int
    layers: int  # race: matrices
    length: int  # tokens of a sample; race: rows of a matrix
    batch: int
    micro_batch: int
    steps: int  # join: of the first member before the second joins, and then of the second
    mode: str = "auto"
    dtype: str = "float32"
    rounds: int = 1  # alone
    link: str = ""  # race
    step_s: float = 0  # race: what one machine takes


CASES = {
    "join": Case("join", 1536, 18, 16, batch=4, micro_batch=4, steps=5, mode="local"),
    "alone-small": Case("alone", 128, 5, 128, batch=16, micro_batch=8, steps=16, rounds=5),
    "alone-medium": Case("alone", 640, 12, 32, batch=4, micro_batch=2, steps=7, rounds=5),
    "adapter": Case("race", 4096, 306, 16, batch=8, micro_batch=4, steps=60, link="wifi", step_s=2),
    "full": Case("race", 3072, 52, 768, batch=8, micro_batch=4, steps=100, link="lan", step_s=1),
}


def tiny(case: Case) -> Case:
    return dataclasses.replace(case, width=64, layers=2, steps=min(case.steps, 10), step_s=case.step_s / 10)
