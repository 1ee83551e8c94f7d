# SPDX-License-Identifier: MIT
"""Draws the scoreboard's ratios as bars on a logarithmic axis, so that a loss looks as large as the same gain."""

import math
from collections.abc import Iterator
from fractions import Fraction

import scores
from catalog import TABLE
from records import Record
from shapes import BLUE, GRID, INK, ORANGE, box, opening, text

_WIDTH, _MARGIN, _TOP, _ROW_HEIGHT, _BAR_HEIGHT = 1020, 16, 62, 24, 14
_PLOT_LEFT, _PLOT_WIDTH = 475, 260


def draw(results: dict[str, Record]) -> Iterator[str]:
    exponents = {name: math.log2(scores.ratio(results[name]) or 1) for name in TABLE}
    lowest, highest = math.floor(min(-1, *exponents.values())), math.ceil(max(1, *exponents.values()))
    doubling_width = _PLOT_WIDTH / (highest - lowest)
    tie_x = _PLOT_LEFT - lowest * doubling_width
    plot_height = len(TABLE) * _ROW_HEIGHT
    height = _TOP + plot_height + 2 * _MARGIN

    yield from opening(_WIDTH, height)
    yield text(_MARGIN, 28, "Gradwire's speed against the fastest peer tried", 16)
    for exponent in range(lowest, highest + 1):
        x = tie_x + exponent * doubling_width
        yield box(x, _TOP, 1, plot_height, GRID if exponent else INK)
        yield text(x, _TOP - 6, str(Fraction(2) ** exponent), 11, "middle")
    for row, (name, case) in enumerate(TABLE.items()):
        middle, length = _TOP + (row + 0.5) * _ROW_HEIGHT, exponents[name] * doubling_width
        colour = BLUE if length > 0 else ORANGE
        yield text(_MARGIN, middle + 4, case.title)
        yield box(tie_x + min(0, length), middle - _BAR_HEIGHT / 2, abs(length), _BAR_HEIGHT, colour)
        yield text(_PLOT_LEFT + _PLOT_WIDTH + _MARGIN, middle + 4, scores.verdict(results[name]))
    yield text(_MARGIN, height - 10, "Machines and links are emulated on one computer.", 11)
    yield "</svg>"
