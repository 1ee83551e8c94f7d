# SPDX-License-Identifier: MIT
"""Draws loss against time for one link of the elastic benchmark, with a panel for each number of machines."""

import subprocess
from pathlib import Path

from elastic_results import Results
from elastic_runs import ALONE, GROUPS, PEERS, SEEDS, Run

STYLES = {
    "Elastic": "lc rgb '#2b7bba' lw 2.5",
    PEERS["torchft"]: "lc rgb '#d95f02' lw 1.5",
    PEERS["post-local"]: "lc rgb '#1b9e77' lw 1.5",
    "One machine": "lc rgb '#999999' lw 1.5",
    "One machine, best": "lc rgb 'black' lw 1.5 dashtype 2",
}
TIME_SHOWN = 2.5  # times the longest run of Elastic in the chart
LOSS_SHOWN = 0.8  # above the lowest


def best_alone(results: Results, group: Run) -> Run:
    """The first to reach the group's final loss."""
    measured = [run for run in ALONE[group.task] if results.has(run)] or ALONE[group.task]
    return min(measured, key=lambda run: results.time_to(run, results.end(group)[2]) if results.has(run) else (0,))


def panel(results: Results, group: Run) -> list[str]:
    peers = [results.best_setting(side, group) for side in PEERS]
    script, lines = [f"set title '{group.machines} machines'"], []
    for index, (name, run) in enumerate(
        zip(STYLES, [group, *peers, ALONE[group.task][0], best_alone(results, group)], strict=True)
    ):
        script.append(f"$curve{index} << END")
        for seeded in filter(results.has, map(run.with_seed, SEEDS)):
            scale = run.speed() / group.speed()
            script += [*(f"{s * scale:.2f} {loss}" for s, _, loss in results.records[seeded]["curve"]), ""]
        script.append("END")
        if results.has(run):
            marks = "linespoints pt 7 ps 0.3" if run.is_peer else "lines"
            lines.append(f"$curve{index} with {marks} {STYLES[name]} title '{name}'")
    return [*script, f"plot {', '.join(reversed(lines))}"]


def draw(results: Results, link: str, path: Path) -> None:
    """Writes an SVG file, or nothing if no group has been measured."""
    groups = [group for group in GROUPS if group.link == link and results.has(group)]
    if not groups:
        return
    seconds, lowest = max(results.end(run)[0] for run in groups), min(results.end(run)[2] for run in groups)
    title = f"Validation loss on {link}, one line for each seed"
    script = [
        "set terminal svg size 1020,360 font 'sans-serif,12' noenhanced background 'white'",
        f"set multiplot layout 1,{len(groups)} title '{title}'",
        "set border 3; set tics out nomirror; set xlabel 'seconds'; set key top right samplen 2 invert",
        f"set xrange [0:{TIME_SHOWN * seconds}]; set yrange [{lowest - 0.15}:{lowest + LOSS_SHOWN}]",
    ]
    for group in groups:
        script += [*panel(results, group), "unset key"]
    path.write_text(subprocess.check_output(["gnuplot"], input="\n".join([*script, "unset multiplot"]), text=True))
