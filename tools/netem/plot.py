# SPDX-License-Identifier: MIT
"""Draws linkemu's history as SVG: for each link, its capacity and throughput, and below them its queue delay."""

import html
import itertools
import math
import re
from collections.abc import Sequence
from dataclasses import dataclass, field

_UNLIMITED = 2**64 - 1
_WIDTH, _LEFT, _RIGHT = 960, 72, 936
_LEGEND_HEIGHT, _TITLE_HEIGHT, _RATE_HEIGHT, _GAP, _QUEUE_HEIGHT, _AXIS_HEIGHT = 36, 34, 140, 20, 70, 44
_LINK_HEIGHT = _TITLE_HEIGHT + _RATE_HEIGHT + _GAP + _QUEUE_HEIGHT + _AXIS_HEIGHT
_SETTINGS_MAX = 110  # characters beside a title
_TITLES = {"up": "From node", "down": "To node", "out": "From zone", "in": "To zone"}
_COLORS = {"capacity": "#cfd8e3", "throughput": "#1f63b0", "queue delay": "#c0504d"}


@dataclass
class _Series:
    """Value i holds from edges_s[i] to edges_s[i + 1]."""

    edges_s: list[float] = field(default_factory=lambda: [0.0])
    capacity_mbit: list[float] = field(default_factory=list)
    throughput_mbit: list[float] = field(default_factory=list)
    queue_ms: list[float] = field(default_factory=list)


def _read(history: str) -> dict[tuple[int, str], _Series]:
    links: dict[tuple[int, str], _Series] = {}
    for line in history.splitlines():
        node, direction, *numbers = line.split()
        length_ns, capacity, delivered, queue_ns = map(int, numbers)
        series = links.setdefault((int(node), direction), _Series())
        series.edges_s.append(series.edges_s[-1] + length_ns / 1e9)
        series.capacity_mbit.append(math.inf if capacity == _UNLIMITED else capacity * 8e3 / length_ns)
        series.throughput_mbit.append(delivered * 8e3 / length_ns)
        series.queue_ms.append(queue_ns / 1e6)
    return links


def _ticks(largest: float, count: int) -> list[float]:
    """Returns round numbers from 0 to at least `largest`, in at most `count` steps."""
    power = 10.0 ** math.floor(math.log10(largest / count))
    step = next(factor * power for factor in (1, 2, 5, 10, 20) if factor * power * count >= largest)
    return [i * step for i in range(math.ceil(largest / step) + 1)]


def _text(x: float, y: float, text: str, attributes: str = "") -> str:
    printable = "".join(character if character.isprintable() else "?" for character in text)
    return f'<text x="{x:.1f}" y="{y:.1f}" {attributes}>{html.escape(printable)}</text>'


class _Panel:
    def __init__(self, top: int, height: int, edges_s: list[float], ticks: list[float]) -> None:
        self._top, self._bottom, self._edges_s, self._ticks = top, top + height, edges_s, ticks
        self._times_s = [time_s for time_s in _ticks(edges_s[-1], 12) if time_s <= edges_s[-1]]

    def _x(self, time_s: float) -> float:
        return _LEFT + (_RIGHT - _LEFT) * time_s / self._edges_s[-1]

    def _y(self, value: float) -> float:
        return self._bottom - (self._bottom - self._top) * min(value / self._ticks[-1], 1)

    def _points(self, values: list[float]) -> str:
        points = []
        for edges, value in zip(itertools.pairwise(self._edges_s), values, strict=True):
            points += [f"{self._x(edge):.1f},{self._y(value):.1f}" for edge in edges]
        return " ".join(points)

    def area(self, name: str, values: list[float]) -> str:
        points = f"{_LEFT},{self._bottom} {self._points(values)} {_RIGHT},{self._bottom}"
        return f'<polygon aria-label="{name}" fill="{_COLORS[name]}" points="{points}"/>'

    def line(self, name: str, values: list[float]) -> str:
        style = f'fill="none" stroke="{_COLORS[name]}" stroke-width="1.3"'
        return f'<polyline aria-label="{name}" {style} points="{self._points(values)}"/>'

    def grid(self, unit: str) -> list[str]:
        lines = [f"M{_LEFT} {self._y(tick):.1f}H{_RIGHT}" for tick in self._ticks]
        lines += [f"M{self._x(time_s):.1f} {self._top}V{self._bottom}" for time_s in self._times_s]
        middle = (self._top + self._bottom) / 2
        return [
            f'<path stroke="black" stroke-opacity="0.12" d="{"".join(lines)}"/>',
            *(_text(_LEFT - 6, self._y(tick) + 4, f"{tick:g}", 'text-anchor="end"') for tick in self._ticks),
            _text(-middle, 20, unit, 'text-anchor="middle" transform="rotate(-90)"'),
        ]

    def time_axis(self) -> list[str]:
        centered = 'text-anchor="middle"'
        labels = [_text(self._x(time_s), self._bottom + 16, f"{time_s:g}", centered) for time_s in self._times_s]
        return [*labels, _text((_LEFT + _RIGHT) / 2, self._bottom + 32, "time, s", centered)]


def _draw_link(top: int, series: _Series) -> list[str]:
    largest_mbit = max(filter(math.isfinite, series.capacity_mbit + series.throughput_mbit))
    rates = _Panel(top, _RATE_HEIGHT, series.edges_s, _ticks(largest_mbit or 1, 5))
    queue = _Panel(top + _RATE_HEIGHT + _GAP, _QUEUE_HEIGHT, series.edges_s, _ticks(max(1, *series.queue_ms), 3))
    shaded_mbit = [mbit if math.isfinite(mbit) else 0 for mbit in series.capacity_mbit]
    return [
        rates.area("capacity", shaded_mbit),
        *rates.grid("Mbit/s"),
        rates.line("throughput", series.throughput_mbit),
        *queue.grid("queue, ms"),
        queue.line("queue delay", series.queue_ms),
        *queue.time_axis(),
    ]


def _shorten(settings: str) -> str:
    without_folders = re.sub(r"=/[^,]*/", "=", settings) or "no impairments, unlimited capacity"
    is_long = len(without_folders) > _SETTINGS_MAX
    return without_folders[:_SETTINGS_MAX] + ("..." if is_long else "")


def draw(history: str, settings: list[str], warning: str, zone_settings: Sequence[str] = ()) -> str:
    """`settings` has the link of each node, and `zone_settings` of each zone. A warning is printed at the bottom."""
    parts = []
    for i, (name, color) in enumerate(_COLORS.items()):
        x = _LEFT + 120 * i
        parts += [f'<rect x="{x}" y="16" width="18" height="10" fill="{color}"/>', _text(x + 24, 25, name)]
    top = _LEGEND_HEIGHT
    for (index, direction), series in _read(history).items():
        title = f"{_TITLES[direction]} {index}"
        link = zone_settings[index] if direction in ("out", "in") else settings[index]
        parts.append(_text(_LEFT, top + 22, title, 'font-weight="bold" font-size="14"'))
        parts.append(_text(_RIGHT, top + 22, _shorten(link), 'text-anchor="end" fill="#555"'))
        parts += _draw_link(top + _TITLE_HEIGHT, series)
        top += _LINK_HEIGHT
    if warning:
        parts.append(_text(10, top + 8, f"Warning: {warning}", 'fill="#a00" font-size="11"'))
    height = top + _GAP
    size = f'width="{_WIDTH}" height="{height}" viewBox="0 0 {_WIDTH} {height}"'
    head = [
        f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="12">',
        "<title>Capacity, throughput and queue delay over time</title>",
        '<rect width="100%" height="100%" fill="white"/>',
    ]
    return "\n".join([*head, *parts, "</svg>\n"])
