# SPDX-License-Identifier: MIT
"""Prints the suites' figures as plain tables. Among repeated measurements, None stands for a failed round."""
import statistics
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

Rounds = Sequence[float | None]
Row = dict[str, Any]  # cells by the name of their column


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


def median_ratio(ours: Rounds, theirs: Rounds) -> str:
    a, b = ([value for value in rounds if value] for rounds in (ours, theirs))
    return f"{statistics.median(a) / statistics.median(b):.2f}x" if a and b else "-"


def show(title: str, rows: Iterable[Mapping[str, object]]) -> None:
    """Prints a table with a column for every key of any row, or nothing if there are no rows."""
    rows = list(rows)
    if not rows:
        return
    head = list(dict.fromkeys(key for row in rows for key in row))
    body = [[str(row.get(key, "-")) for key in head] for row in rows]
    widths = [max(map(len, column)) for column in zip(head, *body, strict=True)]
    print(f"\n{title}\n")
    for cells in (head, ["-" * width for width in widths], *body):
        print("|", " | ".join(map(str.ljust, cells, widths)), "|", flush=True)
