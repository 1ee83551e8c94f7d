# SPDX-License-Identifier: MIT
"""The JSON Lines file with each model's answer to each record."""

import contextlib
import json
import math
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from ...errors import Error, InputError
from ...torch._common._checkpointing import replacing
from ._measures import Measured, Outcome, mean_loss
from ._records import Record

ANSWERS = "eval-answers.jsonl"
_START = b'{"record": "'  # of every line


def _entry(model: str, record: Record, outcome: Outcome) -> dict[str, Any]:
    entry: dict[str, Any] = {"record": record.place, "model": model}
    if isinstance(record.sample, str):
        entry["text"] = record.sample
    elif answer := outcome.answer:
        entry["prompt"] = record.sample.messages[: record.sample.answers[-1]]
        entry |= {"expected": answer.expected, "generated": answer.generated}
        entry |= {"match": answer.is_match, "cut_off": answer.is_cut_off}
    if loss := mean_loss([outcome]):
        entry |= {"loss": loss.value if math.isfinite(loss.value) else None, "tokens": loss.tokens}
    return entry


def _is_answers_file(path: Path) -> bool:
    if not path.is_file():
        return False
    with path.open("rb") as file:
        start = file.readline(1 << 13)
    return not start or (start.startswith(_START) and b'", "model": "' in start)


class AnswersFile:
    def __init__(self, path: Path) -> None:
        """Refuses a path that cannot be written, before any work is done."""
        self.path = path
        self._lines: list[bytes] = []
        if path.exists() and not _is_answers_file(path):
            raise InputError(f"{path} is not a file of earlier answers, and is kept; name a new one with --answers")
        with self._explaining(InputError):
            tempfile.TemporaryFile(dir=path.parent).close()

    @contextlib.contextmanager
    def _explaining(self, kind: type[Error]) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise kind(f"cannot write {self.path}: {error.strerror}; name a different file with --answers") from None

    def add(self, model: Measured, records: Sequence[Record]) -> None:
        """Writes the file at once, so that a later model's failure loses nothing."""
        for record, outcome in zip(records, model.outcomes, strict=True):
            line = json.dumps(_entry(model.name, record, outcome), ensure_ascii=False, default=str)
            self._lines.append(f"{line}\n".encode(errors="backslashreplace"))  # which gives JSON's own escapes
        with self._explaining(Error), replacing(self.path.resolve()) as file:
            file.writelines(self._lines)
