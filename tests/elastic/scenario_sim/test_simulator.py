#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""test_simulator.py PROGRAM: sim_scenarios must measure what arithmetic predicts, and fail when it should."""

import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

PROGRAM = sys.argv.pop(1)
JOB = "scenario s\njob parameters=20k batch=8 micro-batch=2 steps=100"
ALONE = f"{JOB}\nmachine a sample=100ms pass=25ms optimizer=100ms noise=0\n"  # 1 s a step
PAIR = f"{JOB} mode=sync use-all\nmachine a count=2 sample=100ms noise=0"  # 0.4 s a step


class SimulatorTest(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def simulate(self, text, *options, code=0):
        path = self.folder / "case.txt"
        path.write_text(text)
        done = subprocess.run([PROGRAM, "--files", path, *options], capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def seconds(self, text, *options):
        return float(self.simulate(text, "--default-only", *options).splitlines()[1].split()[4].rstrip("~"))

    def test_times_and_events_add_up(self):
        events = {
            "": 100,
            "at step=50 a speed=0.5": 150,
            "at time=20s a speed=2": 60,
            "at step=10 a pause=5s every=10 times=3": 115,
            "at step=10 a long-sample=7s": 107,
        }
        for event, expected in events.items():
            with self.subTest(event):
                self.assertAlmostEqual(self.seconds(ALONE + event), expected, delta=1)

    def test_a_medium_carries_both_gradients_in_turn(self):
        gradient_seconds = 20_000 * 32 / 1e6
        for network, gradients in ((" link=rate=1mbit,mtu=1500", 1), (" link=mtu=1500\nmedium rate=1mbit", 2)):
            ratio = self.seconds(PAIR + network) / (100 * (0.4 + gradients * gradient_seconds))
            self.assertTrue(0.9 < ratio < 1.2, ratio)  # one member may compute while the other receives

    def test_extrapolation_agrees_with_a_whole_run(self):
        for mode in ("sync", "local"):
            text = f"{JOB}0 mode={mode}\nmachine a count=2 sample=100ms link=rate=20mbit"
            self.assertIn("~", self.simulate(text, "--default-only"))
            self.assertAlmostEqual(self.seconds(text) / self.seconds(text, "--whole"), 1, delta=0.02)

    def test_a_bad_policy_fails_with_and_without_the_cache(self):
        text = f"{JOB} fine-tuning\nmachine a count=2 sample=100ms link=rate=1mbit,mtu=1500"
        cache = self.folder / "cache"
        for _ in range(2):
            self.assertIn("the ratio", self.simulate(text, "--set", "inexact_gain=100", "--cache", cache, code=1))
        self.assertEqual(len(cache.read_text().splitlines()), 1)
        self.simulate(text.replace("100ms", "900ms"), "--cache", cache)

    def test_each_expectation_can_fail(self):
        met = [
            "mode=sync",
            "never codec=rot4",
            "overlap=no",
            "works=a",
            "never stands-by=a",
            "members=2",
            "pause-seconds=0.4..0.6",
            "speed-up=1.9..2",
        ]
        missed = [
            "mode=local",
            "never codec=f32",
            "overlap=yes",
            "never works=a",
            "stands-by=a",
            "members=3..",
            "batch=..1",
            "views=0",
            "transfers=5..",
            "round-steps=1..",
            "pause-seconds=..0.39",
            "speed-up=..1.9",
        ]
        self.simulate("\nexpect ".join([PAIR, *met]))
        output = self.simulate("\nexpect ".join([PAIR, *missed]), code=1)
        self.assertEqual(re.findall(r"expected ([^,;\n]+)", output), missed)

    def test_a_crash_spares_the_next_scenario(self):
        doomed = ALONE.replace("scenario s", "scenario doomed") + "at step=5 a kill\n"
        self.assertRegex(self.simulate(doomed + ALONE, code=1), r"doomed +CRASHED: .*\ns .* ok\n")

    def test_errors_name_the_file_and_line(self):
        errors = {
            "machine b sample=5": "units: us, ms",
            "machine b count=16 sample=1s": "up to 16 machines",
            "at step=3 b kill": "called 'b'",
            "at step=3 a kill restart": "exactly one",
            "expect views=4..2": "not a range",
            "medium wifi": "neither a link",
            "scenario s": "already",
            "scenario t\n\n": "needs a job",
            "machines": "allowed: link",
        }
        for line, message in errors.items():
            self.assertRegex(self.simulate(ALONE + line, code=2), rf"\A.*case.txt:4: .*{message}.*\n\Z")


if __name__ == "__main__":
    unittest.main()
