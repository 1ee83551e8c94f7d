# SPDX-License-Identifier: MIT
"""Draws the scoreboard's ratios as bars on a logarithmic axis, so that a loss looks as large as the same gain."""

import math
from collections.abc import Iterator
from fractions import Fraction
from html import escape

import scores
from catalog import CASES
from records import Record

_BLUE, _ORANGE, _GRID, _INK = "#1764ab", "#e08a2e", "#e6e6e6", "#222222"
_WIDTH, _MARGIN, _TOP, _ROW_HEIGHT, _BAR_HEIGHT = 930, 16, 62, 24, 14
_PLOT_LEFT, _PLOT_WIDTH = 385, 260


def _text(x: float, y: float, words: str, size: int = 12, anchor: str = "start") -> str:
    return f'<text x="{x:.1f}" y="{y:.1f}" font-size="{size}" text-anchor="{anchor}">{escape(words)}</text>'


def _box(x: float, y: float, width: float, height: float, colour: str) -> str:
    return f'<rect x="{x:.1f}" y="{y:.1f}" width="{width:.1f}" height="{height:.1f}" fill="{colour}"/>'


def draw(results: dict[str, Record]) -> Iterator[str]:
    exponents = {name: math.log2(scores.ratio(results[name]) or 1) for name in CASES}
    lowest, highest = math.floor(min(-1, *exponents.values())), math.ceil(max(1, *exponents.values()))
    doubling_width = _PLOT_WIDTH / (highest - lowest)
    tie_x = _PLOT_LEFT - lowest * doubling_width
    plot_height = len(CASES) * _ROW_HEIGHT
    height = _TOP + plot_height + 2 * _MARGIN

    yield f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {_WIDTH} {height}" font-family="sans-serif">'
    yield _box(0, 0, _WIDTH, height, "white")
    yield _text(_MARGIN, 28, "Gradwire's speed against the fastest peer tried", 16)
    for exponent in range(lowest, highest + 1):
        x = tie_x + exponent * doubling_width
        yield _box(x, _TOP, 1, plot_height, _GRID if exponent else _INK)
        yield _text(x, _TOP - 6, str(Fraction(2) ** exponent), 11, "middle")
    for row, (name, case) in enumerate(CASES.items()):
        middle, length = _TOP + (row + 0.5) * _ROW_HEIGHT, exponents[name] * doubling_width
        colour = _BLUE if length > 0 else _ORANGE
        yield _text(_MARGIN, middle + 4, case.title)
        yield _box(tie_x + min(0, length), middle - _BAR_HEIGHT / 2, abs(length), _BAR_HEIGHT, colour)
        yield _text(_PLOT_LEFT + _PLOT_WIDTH + _MARGIN, middle + 4, scores.verdict(results[name]))
    yield _text(_MARGIN, height - 10, "Machines and links are emulated on one computer.", 11)
    yield "</svg>"
