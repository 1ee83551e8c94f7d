# SPDX-License-Identifier: MIT
"""The stored runs of slow-links: which of them a cell needs, and its time to the goal."""

from collections.abc import Sequence
from pathlib import Path
from statistics import fmean
from typing import NamedTuple

import records
from records import Record
from slow_cases import NETWORKS, PEER_EPOCH_FACTOR, SEEDS, TOLERANCE, Cell, Run, Setting, example_setting


class Outcome(NamedTuple):
    """The first epoch that reaches the goal, or else the last one."""

    is_reached: bool
    epochs: int
    accuracy: float
    seconds: float
    timings: list[Record]
    setting: Setting | None = None


def mean_by_epoch(found: Sequence[Record], key: str) -> list[float]:
    return [fmean(values) for values in zip(*(record[key] for record in found), strict=True)]


def peer_settings(cell: Cell) -> tuple[Setting, ...]:
    network = NETWORKS[cell.network]
    if cell.nodes == 1:
        return (example_setting(cell.network), *network.ddp)
    return network.ddp if cell.side == "ddp" else network.post_local


class Results:
    """A later record of a run replaces an earlier one. `overrides` are further settings of the side `auto`."""

    def __init__(self, path: Path, seeds: Sequence[int] = SEEDS, overrides: Sequence[str] = ()) -> None:
        self._path, self._seeds, self._overrides = path, tuple(seeds), tuple(overrides)
        self.stored = {record["run"]: record for record in records.load(path, "run")} if path.exists() else {}

    def add(self, run: Run, record: Record) -> None:
        self.stored[run.name] = {"run": run.name} | record
        records.append(self._path, self.stored[run.name])

    def _found(self, runs: Sequence[Run]) -> list[Record]:
        """Returns the records of all these runs, or none if one is missing."""
        return [self.stored[run.name] for run in runs] if all(run.name in self.stored for run in runs) else []

    def goal_runs(self, network: str) -> list[Run]:
        return [Run("goal", network, epochs=NETWORKS[network].epochs[0], seeds=(seed,)) for seed in SEEDS]

    def _one_node_curve(self, network: str) -> list[float]:
        return mean_by_epoch(self._found(self.goal_runs(network)), "accuracy")

    def has_goal(self, network: str) -> bool:
        return bool(self._one_node_curve(network))

    def goal(self, network: str) -> float:
        return round(self._one_node_curve(network)[-1] - TOLERANCE, 6)

    def _gradwire_attempts(self, cell: Cell) -> list[list[Run]]:
        """Returns the runs for each number of epochs, up to the first that is not known to miss the goal."""
        lengths = NETWORKS[cell.network].epochs
        if cell.side == "sync":
            seeds = self._seeds if cell.nodes == 1 else self._seeds[:1]
            return [[Run(*cell, lengths[0], (seed,)) for seed in seeds]]
        attempts = []
        for epochs in lengths:
            attempts.append([Run(*cell, epochs, (seed,), overrides=self._overrides) for seed in self._seeds])
            outcome = self._gradwire_outcome(cell, attempts[-1])
            if not outcome or outcome.is_reached:
                break
        return attempts

    def _peer_runs(self, cell: Cell, setting: Setting) -> list[Run]:
        """Returns the curve, the step and, for post-local SGD, the exchange."""
        limit = PEER_EPOCH_FACTOR * NETWORKS[cell.network].epochs[0]
        curve = Run("curve", cell.network, epochs=limit, seeds=SEEDS, setting=setting, goal=self.goal(cell.network))
        if not setting.averages:
            return [curve, Run("step", cell.network, cell.nodes, cell.link, setting=setting)]
        return [
            curve._replace(nodes=cell.nodes),
            Run("step", cell.network, setting=setting._replace(averages=0)),
            Run("exchange", cell.network, cell.nodes, cell.link),
        ]

    def runs(self, cell: Cell) -> list[Run]:
        """Returns the runs that the cell is known to need. Their results may call for more."""
        if not self.has_goal(cell.network):
            return self.goal_runs(cell.network)
        if cell.side in ("sync", "auto"):
            return [run for attempt in self._gradwire_attempts(cell) for run in attempt]
        return [run for setting in peer_settings(cell) for run in self._peer_runs(cell, setting)]

    def _first_at_goal(self, network: str, curve: list[float], seconds: list[float], timings: list[Record]) -> Outcome:
        goal = self.goal(network)
        idx = next((i for i, accuracy in enumerate(curve) if accuracy >= goal), len(curve) - 1)
        return Outcome(curve[idx] >= goal, idx + 1, curve[idx], seconds[idx], timings)

    def _gradwire_outcome(self, cell: Cell, runs: list[Run]) -> Outcome | None:
        if not (found := self._found(runs)):
            return None
        curve = self._one_node_curve(cell.network) if cell.side == "sync" else mean_by_epoch(found, "accuracy")
        return self._first_at_goal(cell.network, curve, mean_by_epoch(found, "seconds"), found)

    def _peer_outcome(self, cell: Cell, setting: Setting) -> Outcome:
        curve, *timings = self._found(self._peer_runs(cell, setting))
        epoch_s = setting.epoch_steps(cell.nodes) * timings[0]["each_s"]
        if setting.averages:
            epoch_s += setting.averages * timings[1]["each_s"]
        seconds = [epoch_s * (i + 1) for i in range(len(curve["accuracy"]))]
        return self._first_at_goal(cell.network, curve["accuracy"], seconds, timings)._replace(setting=setting)

    def outcome(self, cell: Cell) -> Outcome | None:
        """Returns None if the cell has not been measured."""
        if not self.has_goal(cell.network):
            return None
        if cell.side in ("sync", "auto"):
            attempts = (self._gradwire_outcome(cell, runs) for runs in reversed(self._gradwire_attempts(cell)))
            return next(filter(None, attempts), None)
        if not self._found(self.runs(cell)):
            return None
        outcomes = (self._peer_outcome(cell, setting) for setting in peer_settings(cell))
        return min(outcomes, key=lambda outcome: (not outcome.is_reached, outcome.seconds))
