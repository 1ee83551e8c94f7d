# SPDX-License-Identifier: MIT
"""The trial of tools/bench/calls/run, and how it judges a race."""

import subprocess
import sys
import unittest
from pathlib import Path

BENCH = Path(__file__).resolve().parents[2] / "tools/bench/calls"
sys.path.insert(1, str(BENCH))
import catalog  # noqa: E402
from racing import Race, Setup, Timed, measure  # noqa: E402


class Trial(unittest.TestCase):
    def test_every_case_agrees_with_its_peers(self):
        groups = [group for group in catalog.RACED if group != "images"]  # The tests' environment lacks Pillow.
        command = [sys.executable, BENCH / "run", "--trial", "--seed", "1", *groups]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        cases = [line.split()[1] for line in done.stdout.splitlines() if line.startswith("|")]
        self.assertEqual({case.split("/")[0] for case in cases if "/" in case}, set(groups))


class Judging(unittest.TestCase):
    def test_the_fastest_peer_counts_and_every_peer_is_checked(self):
        peers = {"slow": lambda: Timed(3, "other"), "fast": lambda: Timed(1, "same")}
        outcome = measure(Race("", lambda: Timed(4, "same"), peers, str.__eq__), rounds=2, is_trial=True)
        self.assertEqual((outcome.peer, outcome.ratios), ("fast", [0.25, 0.25]))
        self.assertEqual((outcome.is_right, outcome.note), (False, "WRONG: differs from slow"))

    def test_the_seed_chooses_the_sizes(self):
        sizes = [Setup("case", seed, is_trial=False).size(10_000) for seed in (0, 1, 1, 2)]
        self.assertEqual(sizes[0], 10_000)
        self.assertEqual(sizes[1], sizes[2])
        self.assertEqual(len(set(sizes)), 3)


if __name__ == "__main__":
    unittest.main()
