# SPDX-License-Identifier: MIT
"""The verdicts of `gradwire check`, and the files in which its processes hand them to the command."""
import json
import traceback
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

RANKS = 2
GROUP_CHECKS = ("collectives", "DDP", "Split", "Elastic sync", "Elastic bfloat16", "Elastic local")
EXPERT_CHECKS = ("4-bit experts", "MXFP4 experts")
FAMILY_CHECKS = ("hybrid", "eager attention", *EXPERT_CHECKS)
GRADIENT_CHECKS = ("float32", "bfloat16", "float16", "4 bits", "recomputation", "offloading", "streaming",
                   "4-bit streaming", "4-bit generation", "joint passes", "shared prefix", *FAMILY_CHECKS)
LANGUAGE_CHECKS = (*GRADIENT_CHECKS, "finetune", "peak memory")
PASSED, FAILED, SKIPPED = "ok", "FAILED", "skipped"


class Verdict(NamedTuple):
    status: str
    text: str
    checksum: int = 0  # of weights that must be the same in all processes


def compared(difference: float, limit: float) -> Verdict:
    """A difference that is not a number fails."""
    return Verdict(PASSED if difference <= limit else FAILED, f"differs by {difference:.1e}; the limit is {limit:g}")


def combined(name: str, results: list[dict[str, Any]]) -> Verdict:
    """Returns the verdict on one check, from what each of its processes has recorded."""
    verdicts = [Verdict(*result[name]) for result in results if name in result]
    if failures := [verdict for verdict in verdicts if verdict.status == FAILED]:
        return failures[0]
    if len(verdicts) < len(results):
        return Verdict(FAILED, "no result: a process has failed or has run out of time")
    if len({verdict.checksum for verdict in verdicts}) > 1:
        return Verdict(FAILED, "the processes have ended with different weights")
    return verdicts[0]


class Results:
    """Each result is appended at once, so that a crash loses only the later ones."""

    def __init__(self, directory: Path, process: str) -> None:
        self._path = directory / f"{process}.jsonl"

    def record(self, name: str, value: object) -> None:
        with self._path.open("a") as file:
            print(json.dumps([name, value]), file=file)

    def run(self, name: str, check: Callable[[], Verdict]) -> None:
        try:
            verdict = check()
        except Exception as error:  # noqa: BLE001  # the report is to show every check
            traceback.print_exc()
            verdict = Verdict(FAILED, f"{type(error).__name__}: {' '.join(str(error).split())}")
        self.record(name, verdict)

    def read(self) -> dict[str, Any]:
        return dict(map(json.loads, self._path.read_text().splitlines())) if self._path.exists() else {}
