# SPDX-License-Identifier: MIT
"""Draws each side's time against packet loss, with a panel for each sweep. Time has a logarithmic axis."""

import math
import statistics
from collections.abc import Iterator

from catalog import SWEEPS, Sweep
from records import Record
from shapes import BLUE, GRID, ORANGE, box, line, opening, text

_PEER_COLOURS = (ORANGE, "#777777", "#b5433a")
_PANEL_WIDTH, _HEIGHT = 465, 300
_PLOT_LEFT, _PLOT_TOP, _PLOT_WIDTH, _PLOT_HEIGHT = 72, 40, 240, 195
_LEGEND_LEFT, _LEGEND_STEP, _DOT = 326, 20, 7


def curves(sweep: Sweep, results: dict[str, Record]) -> dict[str, dict[int, float]]:
    """Returns each side's median seconds by the loss. A side has no point where most of its rounds failed."""
    found: dict[str, dict[int, float]] = {}
    for percent, name in sweep.names().items():
        if "error" in results[name]:
            continue
        for side, rounds in ({"Gradwire": results[name]["gradwire_s"]} | results[name]["peers_s"]).items():
            seconds = statistics.median(each or math.inf for each in rounds)
            if seconds < math.inf:
                found.setdefault(side, {})[percent] = seconds
    return found


def _panel(sweep: Sweep, results: dict[str, Record]) -> Iterator[str]:
    sides = curves(sweep, results)
    yield text(_PLOT_LEFT, _PLOT_TOP - 16, sweep.case.title, 15)
    if not sides:
        yield text(_PLOT_LEFT, _PLOT_TOP + 16, "Not measured yet")
        return
    exponents = [math.log10(seconds) for curve in sides.values() for seconds in curve.values()]
    lowest, highest = math.floor(min(exponents)), math.floor(max(exponents)) + 1
    bottom = _PLOT_TOP + _PLOT_HEIGHT

    def x_of(percent: int) -> float:
        return _PLOT_LEFT + _PLOT_WIDTH * percent / max(sweep.loss_percents)

    def y_of(seconds: float) -> float:
        return bottom - _PLOT_HEIGHT * (math.log10(seconds) - lowest) / (highest - lowest)

    for seconds in (10.0**exponent for exponent in range(lowest, highest + 1)):
        yield box(_PLOT_LEFT, y_of(seconds), _PLOT_WIDTH, 1, GRID)
        yield text(_PLOT_LEFT - 8, y_of(seconds) + 4, f"{seconds:,g} s", 11, "end")
    for percent in sweep.loss_percents:
        yield text(x_of(percent), bottom + 16, str(percent), 11, "middle")
    yield text(_PLOT_LEFT + _PLOT_WIDTH / 2, bottom + 34, "Packets lost, %", 12, "middle")
    for row, (side, curve) in enumerate(sides.items()):
        colour, legend_y = (BLUE, *_PEER_COLOURS)[row], _PLOT_TOP + row * _LEGEND_STEP
        places = [(x_of(percent), y_of(seconds)) for percent, seconds in curve.items()]
        yield line(places, colour)
        yield from (box(x - _DOT / 2, y - _DOT / 2, _DOT, _DOT, colour) for x, y in places)
        yield box(_LEGEND_LEFT, legend_y, _DOT, _DOT, colour)
        yield text(_LEGEND_LEFT + 2 * _DOT, legend_y + _DOT + 1, side)


def draw(results: dict[str, Record]) -> Iterator[str]:
    yield from opening(len(SWEEPS) * _PANEL_WIDTH, _HEIGHT)
    for column, sweep in enumerate(SWEEPS):
        yield f'<g transform="translate({column * _PANEL_WIDTH},0)">'
        yield from _panel(sweep, results)
        yield "</g>"
    note = "Lower is better. The links are emulated. Only Gradwire encrypts. A line ends where nothing arrived in time."
    yield text(_PLOT_LEFT, _HEIGHT - 8, note, 11)
    yield "</svg>"
