# SPDX-License-Identifier: MIT
"""Writes a study's results as CSV and as Markdown. In both, what a user or a command supplied stays text."""

import csv
import io
import re

from study_record import Row
from study_results import Results, has_succeeded, numbers, printable, spread

_CSV_ONLY_COLUMNS = ("engine", "link", "directory")
_PLAIN = r"[A-Za-z0-9 ,%()/+-]*|[0-9.]+ ?[a-z%]*"  # Markdown changes nothing in these, and makes no link of them.


def _guarded(text: str) -> str:
    """Puts an apostrophe before what a spreadsheet would run. The rule is that of nn/internal/formula_guard.h."""
    start = text.lstrip("'").lstrip()
    is_formula = start.startswith(("=", "@", "+", "-")) and not re.fullmatch(r"[+-][0-9.]*", start)
    return f"'{text}" if is_formula else text


def as_csv(results: Results) -> str:
    *first, last = results.columns
    names = [*first, *(name for name in ("run", "seed", *_CSV_ONLY_COLUMNS) if name not in first), last]
    file = io.StringIO()
    table = csv.writer(file, lineterminator="\n")
    table.writerow(names)
    for row in results.rows:
        table.writerow(row[name] if name in results.measures else _guarded(printable(row[name])) for name in names)
    return file.getvalue()


def from_csv(text: str) -> list[Row]:
    """The inverse of as_csv, except that escapes stay."""

    def unguarded(cell: str) -> str:
        return cell[1:] if cell == _guarded(cell[1:]) else cell

    names, *lines = csv.reader(io.StringIO(text))
    return [dict(zip(names, map(unguarded, line), strict=True)) for line in lines]


def literal(text: str) -> str:
    """Returns Markdown that shows this text as it is."""
    text = printable(text)
    if re.fullmatch(_PLAIN, text):
        return text
    fence = "`" * (1 + max(map(len, re.findall("`+", text)), default=0))
    padding = " " if "`" in text else ""
    return f"{fence}{padding}{text}{padding}{fence}"


def _table(headings: list[str], rows: list[list[str]]) -> str:
    def line(cells: list[str]) -> str:
        return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |\n"

    return line(list(map(literal, headings))) + "|" + "---|" * len(headings) + "\n" + "".join(map(line, rows))


def _number_text(number: float) -> str:
    return f"{number:.10g}"


def _spread_text(rows: list[Row], column: str) -> str:
    values = numbers(rows, column)
    if not values:
        return ""
    median, least, most = map(_number_text, spread(values))
    count = "" if len(values) == sum(map(has_succeeded, rows)) else f" from {len(values)} of the runs"
    return (f"{median} ({least} to {most})" if len(values) > 1 else median) + count


def _summary(results: Results) -> str:
    names = ["command"] if "command" in results.columns else []
    headings = [results.key, *names, "runs", "failed", *results.measures.values()]
    lines = []
    for (value, _), rows in results.groups().items():
        counts = [len(rows), len(rows) - sum(map(has_succeeded, rows))]
        spreads = [_spread_text(rows, column) for column in results.measures]
        lines.append([literal(value), *(literal(rows[0][name]) for name in names), *map(str, counts), *spreads])
    return "The median and the range of the runs that succeeded:\n\n" + _table(headings, lines)


def _runs(results: Results) -> str:
    def cell(row: Row, column: str) -> str:
        if column in results.measures and not column.endswith("_percent"):
            return row[column]
        return literal(f"{row[column]} %" if column.endswith("_percent") else row[column])

    cells = [[cell(row, column) for column in results.columns] for row in results.rows]
    introduction = "Each row is one run. The measured loss omits what queues and downlinks dropped.\n\n"
    return introduction + _table(list(results.columns.values()), cells)


def facts_text(facts: list[tuple[str, str]]) -> str:
    return "".join(f"- {literal(label)}: {literal(text)}\n" for label, text in facts)


def as_markdown(results: Results, notes: list[str]) -> str:
    """The notes are paragraphs of Markdown."""
    parts = [facts_text(results.facts)]
    if len(results.groups()) < len(results.rows):
        parts.append(_summary(results))
    return "\n".join([*parts, _runs(results), *(f"{note}\n" for note in notes)])
