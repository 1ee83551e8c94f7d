# SPDX-License-Identifier: MIT
"""Compares the curves of the elastic benchmark. A curve's points are (seconds, samples, validation loss)."""

import itertools
from collections.abc import Iterable
from typing import NamedTuple

from elastic_runs import ALONE, Run, peer_runs
from records import Record


class Figure(NamedTuple):
    value: float
    is_lower_bound: bool = False


class Results:
    """The newest record of each run."""

    def __init__(self, records: Iterable[Record]) -> None:
        self.records = {Run(**record["run"]): record for record in records}

    def has(self, run: Run) -> bool:
        return "curve" in self.records.get(run, {})

    def end(self, run: Run) -> tuple[float, int, float]:
        seconds, samples, loss = self.records[run]["curve"][-1]
        return seconds, samples, loss

    def loss_after(self, run: Run, samples: int) -> float:
        curve = self.records[run]["curve"]
        return float(min(curve, key=lambda point: abs(point[1] - samples))[2])

    def time_to(self, run: Run, loss: float) -> Figure:
        """Interpolated at the first crossing."""
        for (start, _, above), (end, _, below) in itertools.pairwise(self.records[run]["curve"]):
            if below <= loss:
                return Figure(start + (end - start) * (above - loss) / (above - below) if loss < above else start)
        return Figure(self.end(run)[0], is_lower_bound=True)

    def speed_up(self, run: Run, baselines: Iterable[Run]) -> Figure | None:
        """Over the baseline that is first to reach the run's final loss. None unless all have been measured."""
        baselines = [baseline.with_seed(run.seed) for baseline in baselines]
        if not all(map(self.has, [run, *baselines])):
            return None
        seconds, _, loss = self.end(run)
        first = min(self.time_to(baseline, loss) for baseline in baselines)
        return Figure(first.value / run.speed() / seconds, first.is_lower_bound)

    def best_setting(self, side: str, group: Run) -> Run:
        """Of that peer in the place of that group, as far as the first seed shows."""

        def score(run: Run) -> Figure:
            return self.speed_up(run, ALONE[run.task][:1]) or Figure(-1)

        return max(peer_runs(side, group.with_seed(0)), key=score).with_seed(group.seed)
