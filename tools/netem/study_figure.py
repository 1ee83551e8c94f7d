# SPDX-License-Identifier: MIT
"""Writes the gnuplot script of a study's figure: a panel of bars for each measure, above a caption of what ran."""

import colorsys
import math
import textwrap

from study_record import Row
from study_results import Results, has_succeeded, numbers, printable, spread

_WIDTH, _PANEL_HEIGHT, _LINE_HEIGHT, _MARGIN = 1100, 380, 18, 14  # pixels
_LINE_CHARACTERS, _FACT_LINES_MAX = 132, 4  # in the caption's font, which has a fixed width
_AXIS_CHARACTERS = 110  # fit across the figure
_GROUP_WIDTH = 0.76  # of the distance between two values
_COLORS = ("#56a0d3", "#e69f00", "#4fb58f", "#cc79a7", "#d55e00", "#999999", "#e5d84a", "#8c7ae6")


def _quoted(text: str) -> str:
    """Every byte is an octal escape, because gnuplot runs what is between backquotes in a string."""
    return '"' + "".join(f"\\{byte:03o}" for byte in text.encode()) + '"'


def _quoted_for_svg(text: str) -> str:
    """gnuplot escapes < and &, except that it passes on "&#x".  XML also forbids "]]>" in a text."""
    return _quoted(text.replace("&#x", "&#x26;#x").replace("]]>", "]]&#x3e;"))


def _wrapped(text: str, width: int, lines_max: int, placeholder: str = "...") -> list[str]:
    lines = textwrap.wrap(printable(text), width, break_on_hyphens=False)
    if len(lines) <= lines_max:
        return lines
    return [*lines[: lines_max - 1], lines[lines_max - 1][: max(0, width - len(placeholder))] + placeholder]


def _caption(results: Results) -> list[str]:
    lines = []
    if len(results.groups()) < len(results.rows):
        lines.append("A bar is the median of the runs that succeeded, its line is their range, and a dot is one run.")
    for label, text in results.facts:
        lines += _wrapped(f"{label}: {text}", _LINE_CHARACTERS, _FACT_LINES_MAX, " ... (see study.md)")
    return lines


def _color(i: int, count: int) -> str:
    if count <= len(_COLORS):
        return _COLORS[i]
    return "#" + "".join(f"{round(255 * part):02x}" for part in colorsys.hsv_to_rgb(i / count, 0.6, 0.9))


def _missing_text(rows: list[Row], column: str) -> str:
    failed = len(rows) - sum(map(has_succeeded, rows))
    counts = {"failed": failed, "without a number": len(rows) - failed - len(numbers(rows, column))}
    return ", ".join(f"{count} {what}" for what, count in counts.items() if count)


class _Panel:
    """Values are evenly spaced, and the named commands stand side by side at each."""

    def __init__(self, results: Results, width_share: float, is_svg: bool) -> None:
        self._quoted = _quoted_for_svg if is_svg else _quoted
        self._groups = results.groups()
        self._values = list(dict.fromkeys(value for value, _ in self._groups))
        self._commands = list(dict.fromkeys(command for _, command in self._groups))
        self._bar_width = _GROUP_WIDTH / len(self._commands)
        self._characters = int(_AXIS_CHARACTERS * width_share)

    def _x(self, value: str, command: str) -> float:
        offset = self._commands.index(command) - (len(self._commands) - 1) / 2
        return self._values.index(value) + offset * self._bar_width

    def _tics(self) -> str:
        width = max(6, self._characters // len(self._values) - 3)
        labels = ("\n".join(_wrapped(value, width, 4)) for value in self._values)
        # A tic's label is a format.
        return ", ".join(f"{self._quoted(label.replace('%', '%%'))} {x}" for x, label in enumerate(labels))

    def _layers(self, column: str) -> list[tuple[str, list[str]]]:
        """Returns the style and the data lines of each layer. A command without bars still has its legend."""
        bars: dict[str, list[str]] = {command: [] for command in self._commands}
        ranges, dots = [], []
        for (value, command), rows in self._groups.items():
            x, values = self._x(value, command), numbers(rows, column)
            if values:
                bars[command].append(f"{x} {spread(values).median}")
            if len(values) > 1:
                ranges.append(f"{x} {min(values)} 0 {max(values) - min(values)}")
                dots += [f"{x} {number}" for number in values]
        layers = []
        for i, (command, lines) in enumerate(bars.items()):
            title = self._quoted("".join(_wrapped(command, self._characters - 16, 1)))
            layers.append((f'with boxes lc rgb "{_color(i, len(bars))}" title {title}', lines))
        if ranges:
            layers.append(('with vectors nohead lc rgb "black" notitle', ranges))
            layers.append(('with points pt 7 ps 0.8 lc rgb "black" notitle', dots))
        return layers

    def draw(self, column: str, title: str) -> list[str]:
        values = [number for rows in self._groups.values() for number in numbers(rows, column)]
        low, high = min([0, *values]), max([0, *values])
        script = [
            "unset label",
            "set title " + self._quoted("\n".join(_wrapped(title, self._characters, 2))),
            f"set xtics ({self._tics()}) nomirror scale 0",
            f"set xrange [-0.6:{len(self._values) - 0.4}]",
            f"set yrange [{1.08 * low}:{1.08 * high if high or low else 1}]",
            f"set boxwidth {0.92 * self._bar_width}",
        ]
        for (value, command), rows in self._groups.items():
            if text := _missing_text(rows, column):
                place = f"at {self._x(value, command)}, graph 0.03 rotate by 90 front offset -1,0"
                script.append(f'set label "{text}" {place} textcolor rgb "#900000"')
        layers = self._layers(column)
        script.append("plot " + ", ".join(f'"-" {style}' if lines else f"NaN {style}" for style, lines in layers))
        for _, lines in layers:
            script += [*lines, "e"] if lines else []
        return script


def script(results: Results, file_name: str) -> str:
    """An SVG is for a report, which has its own captions."""
    is_svg = file_name.endswith(".svg")
    terminal = 'svg background "white"' if is_svg else "pngcairo"
    caption = [] if is_svg else _caption(results)
    caption_height = _LINE_HEIGHT * len(caption) + 2 * _MARGIN if caption else 0
    count = len(results.measures)
    height = math.ceil(count / 2) * _PANEL_HEIGHT + caption_height
    lines = [
        "set encoding utf8",
        f'set terminal {terminal} noenhanced size {_WIDTH},{height} font "Sans,11"',
        f"set output {_quoted(file_name)}",
        "set multiplot",
        "set key below height 1 Left reverse samplen 2" if "command" in results.columns else "set key off",
        'set grid ytics lc rgb "#dddddd"',
        "set style fill solid noborder",
        f"set xlabel {_quoted(results.key)}",
    ]
    # Of an odd number of panels, the first has a whole row.
    for i, (column, title) in enumerate(results.measures.items()):
        is_wide = i == 0 and count % 2 == 1
        row, side = (0, 0) if is_wide else divmod(i + count % 2, 2)
        width_share = 1 if is_wide else 0.5
        lines.append(f"set size {width_share},{_PANEL_HEIGHT / height}")
        lines.append(f"set origin {side / 2},{1 - (row + 1) * _PANEL_HEIGHT / height}")
        lines += _Panel(results, width_share, is_svg).draw(column, title)
    lines += ["unset label", "unset title", "unset xlabel", "unset tics", "unset border", "unset grid"]
    for i, text in enumerate(caption):
        y = (caption_height - _MARGIN - _LINE_HEIGHT * (i + 0.5)) / height
        lines.append(f'set label {_quoted(text)} at screen {_MARGIN / _WIDTH}, screen {y} font "Monospace,10"')
    return "\n".join([*lines, "plot NaN notitle", "unset multiplot", ""])
