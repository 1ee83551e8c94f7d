# SPDX-License-Identifier: MIT
"""Generates the results page's table, the README's headlines and their chart from the scoreboard's file."""

import statistics
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path

import chart
import loss_chart
import scores
from catalog import CASES, HEADLINES, TABLE
from records import Record

PUBLISHED = "docs/benchmarks/scoreboard.json"
BEGIN, END = "<!-- tools/bench/scoreboard writes from here -->\n", "<!-- to here -->\n"
_CHART_TITLE = "Gradwire's speed against the fastest peer in each case"


def _median_text(seconds: list[float | None]) -> str:
    median = statistics.median(filter(None, seconds))
    return f"{median:,.0f}" if median >= 100 else f"{median:#.3g}"


def _ratio_text(result: Record) -> str:
    rounds = scores.ratios(result)
    if not rounds:
        return "**Unequal quality**"
    median = round(statistics.median(rounds), 2)
    text = f"**{median:.2f}**" if median < 1 else f"{median:.2f}"
    return f"{text} ({min(rounds):.2f} to {max(rounds):.2f})" if len(rounds) > 1 else text


def _cells(result: Record) -> list[str]:
    if result == scores.NOT_MEASURED:
        return ["Not measured yet", "", "", ""]
    if "error" in result:
        return ["**Failed**", "", "", ""]
    seconds = f"{_median_text(result['gradwire_s'])}, {_median_text(result['peers_s'][result['peer']])}"
    return [_ratio_text(result), result["peer"], seconds, scores.quality_text(result)]


def _measured(board: Record) -> list[str]:
    return [name for name in CASES if board["cases"][name] != scores.NOT_MEASURED]


def _origin(board: Record, name: str) -> tuple[str, str, str]:
    setup = scores.setup_of(board, name)
    return setup["Release"], setup["Commit"], setup["CPU"]


def _run_numbers(board: Record) -> dict[tuple[str, str, str], int]:
    """Numbers the origins in the table's order."""
    origins = dict.fromkeys(_origin(board, name) for name in _measured(board))
    return {origin: number for number, origin in enumerate(origins, 1)}


def _table(board: Record) -> Iterator[str]:
    run_numbers = _run_numbers(board)
    yield f"![{_CHART_TITLE}](scoreboard.svg)\n"
    yield "| Case | Ratio | Fastest peer | Seconds: Gradwire, peer | Quality: Gradwire, peer | Run |"
    yield "|---|---|---|---|---|---|"
    for name, case in TABLE.items():
        run = run_numbers[_origin(board, name)] if name in _measured(board) else ""
        yield f"| [{case.title}]({case.suite.page}) | {' | '.join(_cells(board['cases'][name]))} | {run} |"
    yield ""
    for (release, commit, cpu), number in run_numbers.items():
        yield f"Run {number} measured release {release}, at commit {commit} on this CPU: {cpu}."
    yield "[scoreboard.json](scoreboard.json) has the libraries' versions, and every setting that was tried."


def _headlines(board: Record) -> Iterator[str]:
    yield "| Case | Gradwire against the fastest peer | Release |"
    yield "|---|---|---|"
    for name in HEADLINES:
        release = scores.setup_of(board, name)["Release"] if name in _measured(board) else ""
        yield f"| {CASES[name].title} | {scores.verdict(board['cases'][name])} | {release} |"
    yield "\nEach ran on one computer with two cores and emulated links. See [all results](docs/benchmarks/README.md)."


def _with_block(page: Path, lines: Iterable[str]) -> str:
    before, _, rest = page.read_text().partition(BEGIN)
    _, end, after = rest.partition(END)
    if not end:
        sys.exit(f"{page}: expected the line {BEGIN.strip()}, and later {END.strip()}")
    return "\n".join([before + BEGIN, *lines, "", END + after])


def generate(board: Record, tree: Path) -> dict[Path, str]:
    """Returns the whole text of each file. No case can be left out: one that failed is shown as such."""
    if missing := [name for name in CASES if name not in board["cases"]]:
        sys.exit(f"these cases have not been measured: {', '.join(missing)}; measure them, or use --keep-others")
    readme, page = tree / "README.md", tree / "docs/benchmarks/README.md"
    return {
        tree / PUBLISHED: scores.as_text(board),
        page.with_name("scoreboard.svg"): "\n".join(chart.draw(board["cases"])) + "\n",
        page.with_name("loss.svg"): "\n".join(loss_chart.draw(board["cases"])) + "\n",
        page: _with_block(page, _table(board)),
        readme: _with_block(readme, _headlines(board)),
    }
