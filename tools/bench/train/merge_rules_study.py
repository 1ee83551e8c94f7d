# SPDX-License-Identifier: MIT
"""The comparisons of the study of merge rules. Each asks for the losses that it needs."""

import dataclasses
import statistics
from collections.abc import Callable

import merge_rules_runs as runs
import tables
from merge_rules_runs import FOUR, MEAN, ONE, OWN, RESTORED, SEEDS, Group, Rule, Run, damped, default


@dataclasses.dataclass
class Study:
    loss_of: Callable[[Run], float]
    seeds: tuple[int, ...] = SEEDS
    rate_divisor: int = 1

    def rate(self, name: str) -> float:
        training, grid = runs.TRAININGS[name]
        return min(grid, key=lambda rate: self.loss_of(Run(training, ONE, MEAN, rate, SEEDS[0]))) / self.rate_divisor

    def losses(self, name: str, group: Group, rule: Rule) -> list[float]:
        return [self.loss_of(Run(runs.TRAININGS[name][0], group, rule, self.rate(name), seed)) for seed in self.seeds]

    def row(self, name: str, group: Group, **rules: Rule) -> tables.Row:
        plain = self.losses(name, group, MEAN)
        cells: tables.Row = {"task": name, "rate": f"{self.rate(name):g}", **dataclasses.asdict(group),
                             "loss of the mean": f"{statistics.mean(plain):.3f}"}
        for label, rule in rules.items():
            changes = [loss - base for loss, base in zip(self.losses(name, group, rule), plain, strict=True)]
            cells[label] = f"{statistics.mean(changes):+.3f} [{min(changes):+.3f} .. {max(changes):+.3f}]"
        return cells


def show(loss_of: Callable[[Run], float]) -> None:
    row = Study(loss_of).row
    tables.show("Rules", (
        row(name, group, default=default(group), damped=damped(group), undamped=OWN, restored=RESTORED)
        for name, group in [*((name, FOUR) for name in runs.TRAININGS), *runs.OTHER_GROUPS]))
    tables.show("Low learning rates", (
        Study(loss_of, rate_divisor=divisor).row(name, FOUR, default=default(FOUR), damped=damped(FOUR))
        for name, divisor in runs.LOW_RATES))
    tables.show("Long rounds", [
        *(row(name, runs.LONG, default=default(runs.LONG)) for name in runs.LONG_TRAININGS),
        *(row(name, runs.SLOW, unfaded=runs.unfaded(runs.SLOW)) for name in ("LoRA", "CNN"))])
    tables.show("Fresh seeds", [Study(loss_of, runs.FRESH_SEEDS).row("LoRA", runs.SLOW, damped=damped(runs.SLOW))])
    tables.show("One machine", (row(name, ONE, damped=damped(ONE)) for name in runs.TRAININGS))
    tables.show("Variants", ({"variant": label, **row(name, FOUR, change=rule)}
                             for label, (rule, names) in runs.VARIANTS.items() for name in names))
    tables.show("Codecs", (row(name, Group(bits=bits), default=default(FOUR))
                           for name in runs.CODEC_TRAININGS for bits in (32, 8, 4)))
    tables.show("Schedules on a link that needs 12 steps for the model", (
        row(name, group, damped=damped(group))
        for name in runs.STAGGERED_TRAININGS for group in (runs.SLOW, runs.BUSY, runs.STAGGERED)))
