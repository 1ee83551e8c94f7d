#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Draws docs/benchmarks/hardware.svg from the speed-ups that the results pages state.

Each curve names the page and the section of its figures, and finds them there with a pattern. With --check, nothing is
written, and the exit code is 1 if the chart is out of date.
"""

import argparse
import math
import re
import sys
from collections.abc import Iterator
from html import escape
from pathlib import Path
from typing import NamedTuple

PAGES = Path(__file__).resolve().parents[3] / "docs/benchmarks"
CHART = PAGES / "hardware.svg"
WIDTH, TOP, PANEL_WIDTH, PANEL_HEIGHT = 930, 50, 305, 330
PLOT_LEFT, PLOT_TOP, PLOT_SIZE = 44, 28, 200
LINE_HEIGHT = 15
GRID = "#e6e6e6"


class Style(NamedTuple):
    colour: str
    dashes: str
    marker: str  # an SVG path around the origin
    is_filled: bool


MEASURED = Style("#1764ab", "none", "M-4.5,0a4.5,4.5 0 1,0 9,0a4.5,4.5 0 1,0 -9,0", True)
IMITATED = Style("#c4650a", "6 3", "M-4,-4h8v8h-8z", False)
SIMULATED = Style("#555555", "1.5 3", "M0,-5l5,9h-10z", False)
KINDS = {
    "Measured on real cores": MEASURED,
    "Imitated: real code on slowed or imitated hardware": IMITATED,
    "Simulated: modelled times": SIMULATED,
}


class Curve(NamedTuple):
    label: str
    style: Style
    counts: tuple[int, ...]
    section: str  # PAGE#TITLE
    pattern: str  # Each @ stands for the speed-up at one of the counts.


def measured(label: str, job: str, column: int) -> Curve:
    return Curve(label, MEASURED, (2,), "hardware.md#Two real cores", rf"\| {job}[^|]*(?:\|[^|]*){{{column}}}\| @")


def imitated_cores(label: str, example: str) -> Curve:
    return Curve(label, IMITATED, (8, 64, 192), "training.md#Many cores", rf"`{example}` \| @ .*?\| @ .*?\| @")


PANELS = {
    ("Training", "Cores"): [
        measured("LeNet-5, batch 2,048", "Training", 0),
        imitated_cores("The same", "cluster"),
        imitated_cores("LeNet-5, small batch", "lenet5"),
    ],
    ("A product", "Cores"): [measured("Order 6,000", "A product", 0)],
    ("A search", "Cores"): [measured("40,000 rows", "A search", 0)],
    ("Training", "Nodes"): [
        measured("LeNet-5, over loopback", "Training", 1),
        Curve("A residual CNN", IMITATED, (8,), "training.md#Sharing every step", r"Residual CNN.*\| @ \|$"),
        Curve("A model for a table", IMITATED, (4,), "training.md#The models that init writes", r"rows \| @"),
        Curve("4 ms for each sample", SIMULATED, (64, 256, 1024), "training.md#Sharing every step", "are @, @ and @"),
    ],
    ("A product", "Nodes"): [
        measured("Order 6,000, over loopback", "A product", 1),
        Curve("Genotypes", IMITATED, (4, 8), "matrices.md#The model against real nodes", r"G G'.*?\| @ \|.*?\| @"),
        Curve(
            "Order 50,000",
            SIMULATED,
            (2, 4, 8, 16, 32, 64),
            "matrices.md#A large product, simulated",
            r"arithmetic \| 1.0" + r" \| @" * 6,
        ),
    ],
    ("A search", "Nodes"): [
        measured("40,000 rows, over loopback", "A search", 1),
        Curve("28,000 rows", IMITATED, (4, 16), "neighbours.md#On several nodes", "nodes are @ times.*?were @"),
        Curve(
            "A million rows",
            SIMULATED,
            (16, 64, 256, 1000),
            "matrices.md#Many nodes, simulated",
            "Search of 1M x 384" + r".*\n\|".join([r" \| \S+ \| \S+ \| @"] * 4),
        ),
    ],
}


def points(curve: Curve) -> list[tuple[int, float]]:
    page, title = curve.section.split("#")
    text = (PAGES / page).read_text().replace("**", "")
    section = re.split(r"(?m)^#+ ", text.partition(f"# {title}\n")[2])[0]
    found = re.search(curve.pattern.replace("@", r"(\d+(?:\.\d+)?)"), section + "|", re.MULTILINE)
    if not found:
        sys.exit(f"{curve.section} has no figures for '{curve.label}' that match {curve.pattern}")
    return list(zip(curve.counts, map(float, found.groups()), strict=True))


def text(x: float, y: float, words: str, size: int = 11, anchor: str = "start") -> str:
    return f'<text x="{x:.1f}" y="{y:.1f}" font-size="{size}" text-anchor="{anchor}">{escape(words)}</text>'


def line(places: list[tuple[float, float]], colour: str, dashes: str = "none") -> str:
    corners = " ".join(f"{x:.1f},{y:.1f}" for x, y in places)
    return f'<polyline points="{corners}" fill="none" stroke="{colour}" stroke-dasharray="{dashes}"/>'


def marker(x: float, y: float, style: Style) -> str:
    fill = style.colour if style.is_filled else "white"
    return f'<path transform="translate({x:.1f},{y:.1f})" d="{style.marker}" fill="{fill}" stroke="{style.colour}"/>'


def draw_panel(title: str, axis: str, curves: list[Curve]) -> Iterator[str]:
    """Both axes are logarithmic and equal, so a perfect speed-up follows the diagonal."""
    largest = max(count for curve in curves for count in curve.counts)
    doublings = max(2, 2 * math.ceil(math.log2(largest) / 2))
    bottom = PLOT_TOP + PLOT_SIZE

    def place(count: float, speed_up: float) -> tuple[float, float]:
        step = PLOT_SIZE / doublings
        return PLOT_LEFT + step * math.log2(count), bottom - step * math.log2(speed_up)

    end = 2**doublings
    yield text(PLOT_LEFT, PLOT_TOP - 12, f"{title}: speed against {axis.lower()}", 13)
    for tick in (2**power for power in range(0, doublings + 1, 1 if doublings == 2 else 2)):
        x, y = place(tick, tick)
        yield line([place(tick, end), place(tick, 1)], GRID) + line([place(1, tick), place(end, tick)], GRID)
        yield text(x, bottom + 16, str(tick), 10, "middle") + text(PLOT_LEFT - 6, y + 4, str(tick), 10, "end")
    yield line([place(1, 1), place(end, end)], "#bbbbbb")
    for number, curve in enumerate(curves, 1):
        places = [place(*point) for point in points(curve)]
        yield line([place(1, 1), *places], curve.style.colour, curve.style.dashes)
        yield from (marker(x, y, curve.style) for x, y in places)
        yield text(places[-1][0] + 8, places[-1][1] + 4, str(number), 10)
        legend_y = bottom + 20 + number * LINE_HEIGHT
        yield marker(PLOT_LEFT + 4, legend_y - 4, curve.style)
        yield text(PLOT_LEFT + 14, legend_y, f"{number}: {curve.label}")


def draw() -> Iterator[str]:
    height = TOP + 2 * PANEL_HEIGHT
    yield f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" font-family="sans-serif">'
    yield f'<rect width="{WIDTH}" height="{height}" fill="white"/>'
    for left, (meaning, style) in zip((PLOT_LEFT, 260, 640), KINDS.items(), strict=True):
        yield marker(left + 4, 24, style) + text(left + 14, 28, meaning, 12)
    for index, ((title, axis), curves) in enumerate(PANELS.items()):
        row, column = divmod(index, 3)
        yield f'<g transform="translate({column * PANEL_WIDTH},{TOP + row * PANEL_HEIGHT})">'
        yield from draw_panel(title, axis, curves)
        yield "</g>"
    yield "</svg>"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--check", action="store_true", help="only compare the chart with the pages")
    is_check = parser.parse_args().check
    chart = "\n".join(draw()) + "\n"
    if not is_check:
        CHART.write_text(chart)
    elif CHART.read_text() != chart:
        sys.exit(f"{CHART.name} differs from the results pages; run tools/bench/scaling/curves.py")


if __name__ == "__main__":
    main()
