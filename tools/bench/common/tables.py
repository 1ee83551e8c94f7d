# SPDX-License-Identifier: MIT
"""Markdown tables of repeated measurements. None stands for a failed round."""
import statistics
from collections.abc import Iterable, Sequence

from records import Record

Rounds = Sequence[float | None]


def spread(rounds: Rounds, digits: int = 0) -> str:
    """The median, the range and the number of failed rounds."""
    values = [value for value in rounds if value is not None]
    if not values:
        return "failed" if rounds else "-"
    text = f"{statistics.median(values):,.{digits}f}"
    if len(values) > 1:
        text += f" [{min(values):,.{digits}f} .. {max(values):,.{digits}f}]"
    return text + (f" ({len(rounds) - len(values)} failed)" if None in rounds else "")


def ratios(ours: Rounds, theirs: Rounds) -> list[float]:
    """The ratio within each round that both sides completed."""
    return [a / b for a, b in zip(ours, theirs, strict=False) if a and b]


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    return "\n".join("| " + " | ".join(cell.replace("|", r"\|") for cell in row) + " |"
                     for row in [head, ["---"] * len(head), *rows])


def setup_table(records: Iterable[Record]) -> str:
    """Lists every distinct value, so a page that mixes machines or commits says so."""
    seen: dict[str, set[str]] = {}
    for record in records:
        for key, value in record["setup"].items():
            seen.setdefault(key, set()).add(value)
    return table(["Setup", ""], ([key, "; ".join(sorted(values))] for key, values in seen.items()))
