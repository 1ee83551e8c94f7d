# SPDX-License-Identifier: MIT
"""Draws the losses of a run as SVG, without a plotting library."""
import math
from collections.abc import Mapping

_WIDTH, _HEIGHT = 720, 400
_LEFT, _RIGHT, _TOP, _BOTTOM = 64, 690, 44, 350  # the edges of the plot
_TRAINING_COLOR, _VALIDATION_COLOR = "#2b7bba", "#d95f02"
_INTERVALS_MAX = 8


class _Axis:
    """Covers the values with round ticks, between two coordinates."""

    def __init__(self, values: list[float], least_interval: float, start: int, end: int) -> None:
        low, high = min(values, default=0), max(values, default=0)
        rough = max((high - low) / _INTERVALS_MAX, least_interval, abs(high) * 1e-5)
        power = 10.0 ** math.floor(math.log10(rough))
        interval = next(factor * power for factor in (1, 2, 5, 10, 20) if factor * power >= rough)
        first = math.floor(low / interval)
        last = max(math.ceil(high / interval), first + 1)
        self.ticks = [index * interval for index in range(first, last + 1)]
        self._start, self._scale = start, (end - start) / (self.ticks[-1] - self.ticks[0])

    def at(self, value: float) -> float:
        return round(self._start + (value - self.ticks[0]) * self._scale, 1)


def _text(x: float, y: float, text: str, anchor: str = "middle", color: str = "#333") -> str:
    return f'<text x="{x}" y="{y}" text-anchor="{anchor}" fill="{color}">{text}</text>'


def loss_chart(training: Mapping[int, float], validation: Mapping[int, float], best_step: int) -> str:
    """Both curves map ascending steps to finite losses."""
    x = _Axis([0, *training, *validation], 1, _LEFT, _RIGHT)
    y = _Axis([*training.values(), *validation.values()], 0.001, _BOTTOM, _TOP)
    parts = [f'<svg xmlns="http://www.w3.org/2000/svg" width="{_WIDTH}" height="{_HEIGHT}" font-family="sans-serif" '
             'font-size="13">', '<rect width="100%" height="100%" fill="white"/>']
    for loss in y.ticks:
        parts.append(f'<path d="M{_LEFT} {y.at(loss)}H{_RIGHT}" stroke="#ddd"/>')
        parts.append(_text(_LEFT - 8, y.at(loss) + 4, f"{loss:g}", "end"))
    parts += [_text(x.at(step), _BOTTOM + 20, f"{step:,.0f}") for step in x.ticks]
    parts.append(_text((_LEFT + _RIGHT) / 2, _BOTTOM + 40, "step"))

    curves = [("training loss", training, _TRAINING_COLOR, 1), ("validation loss", validation, _VALIDATION_COLOR, 3)]
    for index, (name, curve, color, radius) in enumerate(curves if validation else curves[:1]):
        points = [(x.at(step), y.at(loss)) for step, loss in curve.items()]
        line = " ".join(f"{left},{top}" for left, top in points)
        parts.append(f'<polyline points="{line}" fill="none" stroke="{color}" stroke-width="1.5"/>')
        parts += [f'<circle cx="{left}" cy="{top}" r="{radius}" fill="{color}"/>' for left, top in points]
        parts.append(_text(_LEFT + 120 * index, _TOP - 18, name, "start", color))
    if best_step in validation:
        loss = validation[best_step]
        parts.append(f'<circle cx="{x.at(best_step)}" cy="{y.at(loss)}" r="7" fill="none" stroke="#333"/>')
        parts.append(_text(_RIGHT, _TOP - 18, f"best: {loss:.4f} at step {best_step}", "end"))
    return "\n".join([*parts, "</svg>\n"])
