# SPDX-License-Identifier: MIT
"""What was observed in one run of the churn benchmark, and the figures that follow from it."""
import itertools
import math
from dataclasses import dataclass, field


@dataclass
class Timeline:
    progress: list[tuple[float, int]] = field(default_factory=list)  # when the log first held so many steps
    live: list[tuple[float, int]] = field(default_factory=list)  # from when so many nodes were able to work

    def steps_at(self, time: float) -> float:
        """Steps are logged in batches, so this interpolates between them."""
        for (start, before), (end, after) in itertools.pairwise(self.progress):
            if start <= time < end:
                return before + (after - before) * (time - start) / (end - start)
        return self.progress[0 if time < self.progress[0][0] else -1][1]

    def node_seconds(self, start: float, end: float) -> float:
        return sum(count * max(0.0, min(end, until) - max(start, since))
                   for (since, count), (until, _) in itertools.pairwise([*self.live, (math.inf, 0)]))

    def rate(self, start: float, end: float) -> float:
        """Steps per second and live node."""
        return (self.steps_at(end) - self.steps_at(start)) / self.node_seconds(start, end)

    def longest_pause(self, start: float, end: float, usual_rate: float) -> float:
        """The most time between two batches of steps that computing them does not explain."""
        pauses = [0.0]
        for (since, before), (until, after) in itertools.pairwise(self.progress):
            if since < end and until > start:
                explained = (after - before) / (usual_rate * self.node_seconds(since, until))
                pauses.append((until - since) * (1 - explained))
        return max(pauses)
