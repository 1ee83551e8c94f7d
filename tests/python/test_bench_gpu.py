# SPDX-License-Identifier: MIT
"""The trial of tools/bench/gpu/run, on the CPU and on the stand-in for the driver."""

import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

BENCH = Path(__file__).resolve().parents[2] / "tools/bench/gpu"
sys.path.insert(1, str(BENCH))
from catalog import DEFAULT_CASES  # noqa: E402

FAULTS = """
import os, sys, time
if sys.argv[1] == "product-cached": time.sleep(3000)
if sys.argv[1] == "elastic": os._exit(3)
"""


class Case(unittest.TestCase):
    def setUp(self):
        self.scratch = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def bench(self, code, *words, minutes=50, **variables):
        """Returns the output, and the rows of its table."""
        command = [sys.executable, BENCH / "run", "--minutes", str(minutes), *words]
        environment = os.environ | {"TMPDIR": str(self.scratch), "OMP_NUM_THREADS": "1"} | variables
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        logs = [log.read_text() for log in self.scratch.glob("gpu-logs-*/*")]
        self.assertEqual(done.returncode, code, "\n".join([done.stdout, done.stderr, *logs]))
        lines = [line.strip("|").split("|") for line in done.stdout.splitlines() if line.startswith("|")]
        cells = [[cell.strip() for cell in line] for line in lines]
        return done.stdout + done.stderr, [dict(zip(cells[0], row, strict=True)) for row in cells[2:]]


class Cpu(Case):
    def test_every_case_has_its_rows(self):
        output, rows = self.bench(0, "--trial")
        self.assertEqual(tuple(dict.fromkeys(row["Case"] for row in rows)), DEFAULT_CASES)
        for row in rows:
            self.assertRegex(f"{row['Gradwire']}, {row['Its time']}", r"^[\d.]+ [um]?s, [\d.]+ [um]?s$")
        self.assertIn("Its figures mean nothing", output)
        self.assertIn("Card: none", output)
        self.assertEqual(list(self.scratch.glob("gpu-*")), [])

    def test_only_a_trial_runs_without_a_card(self):
        output, rows = self.bench(1, CUDA_VISIBLE_DEVICES="")
        self.assertIn("finds no CUDA card", output)
        self.assertEqual(rows, [])

    def test_a_case_that_hangs_is_stopped_and_the_next_starts(self):
        (self.scratch / "sitecustomize.py").write_text(FAULTS)
        path = os.pathsep.join([str(self.scratch), os.environ.get("PYTHONPATH", "")])
        _, rows = self.bench(1, "--trial", "product-cached", "elastic", minutes=0.2, PYTHONPATH=path)
        self.assertEqual([row["Case"] for row in rows], ["product-cached", "elastic"])
        self.assertRegex(rows[0]["Note"], r"FAILED: stopped after \d+ s")
        self.assertEqual(rows[1]["Note"], "FAILED: exit code 3")


class StandIn(Case):
    def test_the_card_has_the_hash_of_the_cpu(self):
        _, rows = self.bench(0, "--trial", "--device", "gpu", "200x3", "search-pairs", "product-cached")
        self.assertRegex(rows[0]["Note"], r"^hash (\w{16}) on gpu, \1 on cpu$")

    def test_the_hosts_costs_are_counted(self):
        cases = "quickstart", "product-4000", "product-cached", "product-files", "search-200k", "search-pairs"
        _, rows = self.bench(0, "--trial", "--host", *cases)
        self.assertEqual(tuple(dict.fromkeys(row["Case"] for row in rows)), cases)
        [product] = (row for row in rows if row["Case"] == "product-4000")
        self.assertEqual((product["Uploaded"], product["Downloaded"]), (f"{2 * 96 * 96 * 4:,}", f"{96 * 96 * 4:,}"))

    def test_a_lost_card_fails_only_the_cases_that_use_it(self):
        cases = "200x3", "product-4000", "elastic"
        _, rows = self.bench(1, "--trial", "--device", "gpu", *cases, STAND_IN_LOST_AFTER_LAUNCHES="2")
        self.assertEqual([row["Note"].startswith("FAILED") for row in rows], [True, True, False], rows)


if __name__ == "__main__":
    unittest.main()
