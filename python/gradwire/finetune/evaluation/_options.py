# SPDX-License-Identifier: MIT
"""What the user has asked `gradwire eval` to compare."""

from pathlib import Path
from typing import Any, NamedTuple


class EvalOptions(NamedTuple):
    data: tuple[Path, ...] = ()  # without any, the held-out records are used
    fields: tuple[str, ...] = ()
    encoding: str | None = None
    system: str | None = None  # replaces the trained instruction
    limit: int | None = None  # the most records
    max_tokens: int | None = None  # of an answer
    answers: Path | None = None
    measures_base: bool = True
    measures_results: bool = True
    url: str | None = None
    served_model: str | None = None
    added_fields: tuple[tuple[str, Any], ...] = ()  # of each request to the server
    dropped_fields: tuple[str, ...] = ()
