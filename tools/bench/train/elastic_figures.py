# SPDX-License-Identifier: MIT
"""The figures of the elastic benchmark, from as many runs as have results."""

import itertools
from collections import Counter
from collections.abc import Sequence

import tables
from elastic_results import Results
from elastic_runs import ALONE, FURTHER, GROUPS, LORA, PEERS, RESTART, RULE, SEEDS, WORKLOADS, Run


def describe(view: dict[str, str]) -> str:
    shares = [int(part.rpartition(":")[2]) for part in view["shares"].split(",") if ":" in part]
    text = f"{view['nodes']} × {shares[0]}" if len(set(shares)) == 1 else ":".join(map(str, sorted(shares)[::-1]))
    return ", ".join(filter(None, [view["mode"], view.get("codec"), text]))


def choice(results: Results, run: Run) -> str:
    """The mode, codec and shares that were in use for the most steps."""
    views = results.records[run]["views"]
    starts = [*(int(view["step"]) for view in views), run.samples // run.batch]
    steps: Counter[str] = Counter()
    for view, (start, end) in zip(views, itertools.pairwise(starts), strict=True):
        steps[describe(view)] += end - start
    return steps.most_common(1)[0][0]


def summary(results: Results, run: Run) -> str:
    """One run's result in a line."""
    if not results.has(run):
        return f"failed: {results.records[run]['error']}"
    text = "{:.1f} s, {} samples, loss {:.3f}".format(*results.end(run))
    if run.machines > 1 and (figure := results.speed_up(run, ALONE[run.task][:1])):
        text += f", speed-up {'at least ' * figure.is_lower_bound}{figure.value:.2f}"
    return text + (f" ({choice(results, run)})" if run.side == "elastic" else "")


def speed_up(results: Results, seeded: Sequence[Run], baselines: Sequence[Run]) -> str:
    figures = sorted(filter(None, (results.speed_up(run, baselines) for run in seeded)))
    # A bound below the median could lie above it, so it makes the median a bound too.
    is_bound = any(figure.is_lower_bound for figure in figures[: len(figures) // 2 + 1])
    return ">=" * is_bound + tables.spread([figure.value for figure in figures], 2)


def row(results: Results, seeded: Sequence[Run]) -> tables.Row:
    """Combines runs that differ only in their seeds."""
    first = seeded[0]
    cells: tables.Row = {"Run": str(first).rpartition(", seed")[0], "Seeds": len(seeded),
                         "Final loss": tables.spread([results.end(run)[2] for run in seeded], 3)}
    if first.machines == 1:
        losses = [results.loss_after(run, WORKLOADS[run.task].samples) for run in seeded]
        return cells | {"Loss after a group's samples": tables.spread(losses, 3),
                        "Parameters": results.records[first]["parameters"]}
    alone = ALONE[first.task]
    same_rule = [run for run in alone if run.side == RULE.side and run.batch == first.batch]
    for name, baselines in (("plain", alone[:1]), ("same rule", same_rule), ("best", alone)):
        cells[f"Over {name}"] = speed_up(results, seeded, baselines)
    cells["Longest pause, s"] = max(results.records[run]["longest_pause_s"] for run in seeded)
    cells["Late"] = f"{max(results.records[run]['late_s'] / results.end(run)[0] for run in seeded):.0%}"
    if not first.is_peer:
        cells["Mode, codec and shares"] = "; ".join(dict.fromkeys(choice(results, run) for run in seeded))
    return cells


def show(results: Results) -> None:
    peers = [results.best_setting(side, group) for group in GROUPS for side in PEERS]
    for title, runs in (("One machine", [*ALONE["gpt"], *ALONE["lora"]]),
                        ("Elastic", [*GROUPS, *FURTHER, RESTART, LORA]), ("Peers at their best settings", peers)):
        measured = [list(filter(results.has, map(run.with_seed, SEEDS))) for run in runs]
        tables.show(title, (row(results, seeded) for seeded in measured if seeded))
