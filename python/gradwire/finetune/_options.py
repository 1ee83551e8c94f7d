# SPDX-License-Identifier: MIT
"""What the user asks of `gradwire finetune`. Fields are named after the arguments, and None lets the plan choose."""

import dataclasses
from collections.abc import Sequence
from pathlib import Path

from .._hosting.host._options import HostOptions


@dataclasses.dataclass(frozen=True)
class FinetuneOptions:
    model: str
    data: Path
    more_data: Sequence[Path] = ()
    revision: str | None = None
    plan: bool = False
    host: HostOptions = HostOptions()
    out: Path | None = None
    steps: int | None = None
    epochs: float = 1
    merge: bool = False
    full: bool = False

    context: int | None = None
    validation: int | None = None
    validation_data: Sequence[Path] = ()
    fields: tuple[str, ...] = ()
    system: str | None = None
    template: str | None = None
    encoding: str | None = None

    batch: int | None = None
    lr: float | None = None
    rank: int | None = None
    alpha: float | None = None
    targets: list[str] | None = None
    seed: int = 0

    mode: str | None = None
    micro_batch: int | None = None
    precision: str | None = None
    split: bool = False
