# SPDX-License-Identifier: MIT
"""Markdown tables of repeated measurements. None stands for a failed round."""
import statistics
from collections.abc import Iterable, Mapping, Sequence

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


def median_ratio(ours: Rounds, theirs: Rounds) -> str:
    a, b = ([value for value in rounds if value] for rounds in (ours, theirs))
    return f"{statistics.median(a) / statistics.median(b):.2f}x" if a and b else "-"


def setup_warning(seen: Mapping[str, set[str]]) -> str:
    """A paragraph on why results with these setups cannot be compared or repeated, or nothing."""
    commits = seen.get("Commit", set())
    reasons = [reason for reason, applies in (
        ("several commits", len({name.removesuffix("-dirty") for name in commits}) > 1),
        ("sources that are not committed", any(name.endswith(("-dirty", "unknown")) for name in commits)),
        ("several machines", len(seen.get("CPU", ())) > 1),
        ("a build other than Release", bool(seen.get("Build", set()) - {"Release"}))) if applies]
    if not reasons:
        return ""
    return (f"**Warning: these results come from {' and from '.join(reasons)}.**\n"
            "They may not be comparable with each other, or repeatable.\n\n")


def setup_table(records: Iterable[Record]) -> str:
    """Lists every distinct value, under a warning unless all results are of one clean commit and machine."""
    seen: dict[str, set[str]] = {}
    for record in records:
        for key, value in record["setup"].items():
            seen.setdefault(key, set()).add(value)
    rows = ([key, "; ".join(sorted(values))] for key, values in seen.items())
    return setup_warning(seen) + table(["Setup", ""], rows)
