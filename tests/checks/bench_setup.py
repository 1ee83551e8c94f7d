#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""The benchmarks' arithmetic and tables."""
import contextlib
import io
import sys
import tempfile
import unittest
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(1, str(Path(__file__).resolve().parents[2] / "tools/bench/common"))
sys.path.append(str(Path(__file__).resolve().parents[2] / "tools/bench/train"))
import slow_results  # noqa: E402
import tables  # noqa: E402
from churn_timeline import Timeline  # noqa: E402
from slow_cases import Cell, Setting  # noqa: E402


class TimeToAccuracy(unittest.TestCase):
    def setUp(self):
        """One node ends at a mean of 88 %, so the goal is 87.5 %."""
        self.path = Path(self.enterContext(tempfile.TemporaryDirectory())) / "results.jsonl"
        self.results = slow_results.Results(self.path)
        for run, accuracy in zip(self.results.goal_runs("lenet"), (0.87, 0.88, 0.89), strict=True):
            self.results.add(run, {"accuracy": [0.5, accuracy]})

    def test_further_epochs_count_and_survive_a_restart(self):
        cell = Cell("auto", "lenet", 4, "100")
        for run, accuracy in zip(self.results.runs(cell), (0.88, 0.87, 0.87), strict=True):
            self.results.add(run, {"accuracy": [0.5, accuracy], "seconds": [1, 2]})
        self.assertFalse(self.results.outcome(cell).is_reached)
        for run, seconds in zip(self.results.runs(cell)[3:], (3, 4, 8), strict=True):
            self.results.add(run, {"accuracy": [0.5, 0.87, 0.876], "seconds": [1, 2, seconds]})
        outcome = slow_results.Results(self.path).outcome(cell)
        self.assertEqual((outcome.is_reached, outcome.epochs, outcome.seconds), (True, 3, 5))
        self.assertEqual(len(self.results.runs(cell)), 6)

    def test_a_peer_gets_its_fastest_setting_that_reaches_the_goal(self):
        """Two epochs have 2 x 232 steps of 10 ms, and 2 x 8 exchanges of 1 s."""
        cell = Cell("post-local", "lenet", 4, "100")
        for run in self.results.runs(cell):
            accuracy = 0.88 if run.setting == Setting(64, 0.004, 8) else 0.87
            self.results.add(run, {"accuracy": [0.5, accuracy], "each_s": 1 if run.kind == "exchange" else 0.01})
        self.assertAlmostEqual(self.results.outcome(cell).seconds, 20.64)


class Churn(unittest.TestCase):
    def test_a_lost_node_costs_only_the_pause(self):
        """Each node does a step per second. One of four dies at 10 s, and the others wait for 2 s."""
        progress = [(t, 4 * t) for t in range(11)] + [(t, 40 + 3 * (t - 12)) for t in range(13, 21)]
        timeline = Timeline(progress, [(0, 4), (10, 3)])
        self.assertAlmostEqual(timeline.rate(0.5, 9.5), 1)
        self.assertAlmostEqual(timeline.rate(10, 20), 0.8)
        self.assertAlmostEqual(timeline.longest_pause(0, 10, 1), 0)
        self.assertAlmostEqual(timeline.longest_pause(10, 20, 1), 2)


class Tables(unittest.TestCase):
    def test_failed_rounds_are_shown(self):
        self.assertEqual(tables.spread([20, None, 40]), "30 [20 .. 40] (1 failed)")
        self.assertEqual(tables.median_ratio([20, None, 40], [10, 90, 20]), "1.50x")

    def test_ratios_are_taken_within_a_round(self):
        self.assertEqual(tables.spread(tables.ratios([10, 30, 2], [2, 10, 4]), 2), "3.00 [0.50 .. 5.00]")

    def test_every_key_has_a_column(self):
        with contextlib.redirect_stdout(io.StringIO()) as output:
            tables.show("Title", [{"a": 100}, {"bb": 2, "a": 1}])
        self.assertEqual(output.getvalue(), "\nTitle\n\n| a   | bb |\n| --- | -- |\n| 100 | -  |\n| 1   | 2  |\n")


if __name__ == "__main__":
    unittest.main()
