#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""tools/bench/transport works: a small round of it, over loopback, and the document it writes."""
import json
import pathlib
import subprocess
import sys
import tempfile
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
        self.assertNotIn("FAILED", done.stdout)
        self.assertIn("too short", done.stdout)
        for who in ("rdt ", "tcp-cubic", "enet", "udp-uring"):
            self.assertIn(who, done.stdout)

    def test_a_document(self):
        with tempfile.TemporaryDirectory() as place:
            page = pathlib.Path(place) / "page.md"
            done = run("--suite", "ping,idle", "--contenders", "tcp-cubic", "--rounds", "1", "--scale",
                       "0.005", "--write", page, "--json", f"{place}/saved")
            self.assertEqual(done.returncode, 0, done.stderr)
            text = page.read_text()
            for part in ("## Method", "## Round trips", "## Idle", "| rdt | ", "| tcp-cubic | "):
                self.assertIn(part, text)
            page.unlink()
            run("--from", f"{place}/saved", "--write", page)
            self.assertEqual(page.read_text(), text)

    def test_usage(self):
        for wrong in (["--suite", "flying"], ["--rounds", "0"], ["--build", "/nowhere"]):
            done = run(*wrong)
            self.assertNotEqual(done.returncode, 0)
            self.assertTrue(done.stderr.strip())

    def test_what_would_mislead_is_refused_at_the_start(self):
        for wrong, said in ((["--cc", "reno"], "bbr"), (["--json", "x.json"], "too short"),
                            (["--write", "x.md"], "too short")):
            done = run("--quick", *wrong)
            self.assertEqual((done.returncode, done.stdout), (2, ""), wrong)
            self.assertIn(said, done.stderr.splitlines()[-1])


class Pages(unittest.TestCase):
    def generate(self, tool, lines):
        with tempfile.TemporaryDirectory() as place:
            saved, page = pathlib.Path(place, "saved"), pathlib.Path(place, "page.md")
            saved.write_text("".join(json.dumps(line) + "\n" for line in lines))
            done = subprocess.run([HERE.parent / tool / "run", "--from", saved, "--write", page],
                                  capture_output=True, text=True, check=False)
            return page.read_text() if done.returncode == 0 else done.stderr

    def test_the_newest_result_counts_and_failures_are_shown(self):
        text = self.generate("train", [
            {"case": "mlp-lan-2", "side": side, "link": "", "setup": {},
             "rounds": [rate and {"sps": rate, "vectors": 1} for rate in rates]}
            for side, rates in (("gradwire", [1]), ("ddp", [10, 90, 20]), ("gradwire", [20, None, 40]))])
        self.assertIn("| 20 [10 .. 90] | 30 [20 .. 40] (1 failed) | 1.50x |", text)

    def test_ratios_are_taken_within_a_round(self):
        text = self.generate("nn", [
            {"job": {"who": who, "task": "infer", "model": "lenet5", "batch": 1}, "setup": {},
             "rounds": [{"sps": rate} for rate in rates]}
            for who, rates in (("nn", [10, 30, 2]), ("torch", [2, 10, 4]))])
        self.assertIn("| 3.00 [0.50 .. 5.00] |", text)

    def test_a_file_of_another_kind_is_refused(self):
        for tool in ("transport", "nn", "train"):
            self.assertIn("saved:1: expected a JSON object", self.generate(tool, [{"step": 1}]))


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
