# SPDX-License-Identifier: MIT
"""Bar and line charts as SVG, drawn by gnuplot."""
import shutil
import statistics
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from tables import Rounds

OURS, OTHERS = 0x2B7BBA, 0xB4B4B4


def quoted(text: str) -> str:
    return "'" + " ".join(text.split()).replace("'", "''") + "'"


def draw(path: Path, title: str, script: Sequence[str]) -> str:
    if not shutil.which("gnuplot"):
        sys.exit("plots need gnuplot: apt-get install gnuplot-nox")
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(subprocess.check_output(["gnuplot"], input="\n".join(script), text=True))
    return f"![{title}]({path.name})"


def bar_chart(path: Path, title: str, groups: Mapping[str, Mapping[str, Rounds]], ours: str, digits: int = 0) -> str:
    """Draws medians and ranges, highlighting names that start with `ours`. Returns the Markdown image."""
    data, labels, y, largest = [], [], 0.0, 0.0
    for group, bars in groups.items():
        labels.append(f"set label {quoted(group)} at 0,{y} offset 0.5,0")
        for name, rounds in bars.items():
            values = [value for value in rounds if value is not None]
            if not values:
                continue
            y += 1
            median, largest = statistics.median(values), max(largest, *values)
            data.append(f"{y} {median} {min(values)} {max(values)} {OURS if name.startswith(ours) else OTHERS}")
            labels += [f"set label {quoted(name)} at 0,{y} right offset -0.5,0",
                       f"set label '{median:,.{digits}f}' at {max(values)},{y} offset 0.7,0"]
        y += 1.5
    if not data:
        return ""
    script = [f"set terminal svg size 760,{int(80 + 19 * y)} font 'sans-serif,13' noenhanced background 'white'",
              f"set title {quoted(title)}; set lmargin 20",
              "unset key; unset ytics; set border 3; set xtics out nomirror",
              f"set xrange [0:{largest * 1.14}]; set yrange [{y - 0.7}:-0.7]; set style fill solid noborder",
              *labels, "$bars << END", *data, "END",
              "plot $bars using 2:1:(0):2:($1-0.4):($1+0.4):5 with boxxyerror lc rgb variable, "
              "$bars using 3:1:($4-$3):(0) with vectors nohead lc 'black'"]
    return draw(path, title, script)


def line_chart(path: Path, title: str, axes: tuple[str, str], curves: Mapping[str, Sequence[tuple[float, float]]],
               goal: float) -> str:
    """Draws the curves and a dashed line at y = goal. Returns the Markdown image."""
    if not curves:
        return ""
    script = ["set terminal svg size 860,380 font 'sans-serif,13' noenhanced background 'white'",
              f"set title {quoted(title)}; set xlabel {quoted(axes[0])}; set ylabel {quoted(axes[1])}",
              "set key outside right Left reverse; set border 3; set tics out nomirror; set xrange [0:]",
              "set linetype 5 lc rgb '#8c564b'"]  # instead of yellow
    for i, points in enumerate(curves.values()):
        script += [f"$curve{i} << END", *(f"{x} {y}" for x, y in points), "END"]
    lines = [f"$curve{i} with linespoints lw 2 ps 0.7 title {quoted(name)}" for i, name in enumerate(curves)]
    return draw(path, title, [*script, f"plot {', '.join(lines)}, {goal} dashtype 2 lc 'gray' notitle"])
