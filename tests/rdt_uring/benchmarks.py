#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""tools/bench/transport works: a small round of it, over loopback, and the tables it prints."""
import pathlib
import subprocess
import sys
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
BUILD = pathlib.Path(sys.argv.pop(1) if len(sys.argv) > 1 else "build").resolve()
LIMIT_S = 300  # only ends a hang
HERE = ROOT / "tools" / "bench" / "transport"
sys.dont_write_bytecode = True
sys.path.insert(0, str(HERE))
import measure  # noqa: E402


def run(*words):
    return subprocess.run([HERE / "run", "--build", BUILD, *words], capture_output=True, text=True,
                          timeout=LIMIT_S, check=False)


class Run(unittest.TestCase):
    def test_a_small_round(self):
        done = run("--quick")
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        self.assertNotIn("failed", done.stdout)
        self.assertIn("too short", done.stdout)
        for who in ("rdt ", "tcp-cubic", "enet", "udp-uring"):
            self.assertIn(who, done.stdout)

    def test_only_the_chosen_cases_and_contenders_run(self):
        done = run("--suite", "ping", "--case", "1 KiB, sleeping", "--contenders", "tcp-cubic", "--rounds", "1",
                   "--scale", "0.005")
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertIn("\n1 KiB, sleeping\n", done.stdout)
        rows = [line.split()[1] for line in done.stdout.splitlines() if line.startswith("|")]
        self.assertEqual(rows[2:], ["rdt", "tcp-cubic"])

    def test_usage(self):
        for wrong in (["--suite", "flying"], ["--rounds", "0"], ["--build", "/nowhere"]):
            done = run(*wrong)
            self.assertNotEqual(done.returncode, 0)
            self.assertTrue(done.stderr.strip())

    def test_what_would_mislead_is_refused_at_the_start(self):
        for wrong, said in ((["--cc", "reno"], "bbr"), (["--case", "flying"], "Offloads on")):
            done = run("--quick", *wrong)
            self.assertEqual((done.returncode, done.stdout), (2, ""), wrong)
            self.assertIn(said, done.stderr.splitlines()[-1])


class Measuring(unittest.TestCase):
    def test_a_transfer_that_ended_early_has_no_speed(self):
        whole, early, late = ({"bytes": b, "secs": s} for b, s in ((10, 1.0), (6, 1.0), (6, 2.0)))
        self.assertEqual(measure.seconds_taken("rdt", whole, 10, 2), 1.0)
        self.assertEqual(measure.seconds_taken("rdt", late, 10, 2), 2.0)
        self.assertIsNone(measure.seconds_taken("rdt", early, 10, 2))
        self.assertEqual(measure.seconds_taken("enet", early, 10, 2), 2)
        self.assertEqual(measure.seconds_taken("udp", early, 10, 2), 1.0)

    def test_nobody_does_more_than_the_possible(self):
        """A link full of packets that arrive, while a fifth of what was sent is lost before it."""
        arrived = 1e9 * 1424 / 1500
        figures = measure.against_link({"bps": arrived, "wire": 1e9 / 0.8 / arrived}, "rdt",
                                       {"rate": 1e9, "loss": 0.2})
        self.assertAlmostEqual(figures["possible"], 1)
        self.assertAlmostEqual(figures["over_ideal"], 1)


if __name__ == "__main__":
    unittest.main()
