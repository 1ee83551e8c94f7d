# SPDX-License-Identifier: MIT
"""The finished runs of a study, as the report and the figure both read them."""

import statistics
from dataclasses import dataclass
from typing import NamedTuple

from study_record import Row


class Spread(NamedTuple):
    median: float
    least: float
    most: float


def has_succeeded(row: Row) -> bool:
    """A training has no status, because one that fails ends the study."""
    return row.get("status", "0") == "0"


def numbers(rows: list[Row], column: str) -> list[float]:
    """A run that failed has measured something else, such as the time until its error."""
    return [float(row[column]) for row in rows if has_succeeded(row) and row[column]]


def spread(values: list[float]) -> Spread:
    return Spread(statistics.median(values), min(values), max(values))


def printable(text: str) -> str:
    """Writes control characters, and bytes that were not UTF-8, as escapes."""
    return "".join(letter if letter.isprintable() else ascii(letter)[1:-1] for letter in text)


@dataclass
class Results:
    key: str  # the swept setting
    rows: list[Row]  # one for each run, in the table's order
    columns: dict[str, str]  # the table's headings, by their names in the CSV
    measures: dict[str, str]  # the columns that get a spread and a panel, with their titles
    facts: list[tuple[str, str]]  # what ran, as pairs of our label and a text that may be the user's

    @property
    def value_column(self) -> str:
        return value_column(self.key)

    def value_text(self, row: Row) -> str:
        return row[self.value_column] + (" %" if self.key == "loss" else "")

    def groups(self) -> dict[tuple[str, str], list[Row]]:
        """The repetitions of each value and named command."""
        found: dict[tuple[str, str], list[Row]] = {}
        for row in self.rows:
            found.setdefault((self.value_text(row), row["command"]), []).append(row)
        return found


def value_column(key: str) -> str:
    """The column "seed" has the seed that a run used, which a swept value need not be."""
    return {"loss": "loss_percent", "seed": "swept_seed"}.get(key, key)
