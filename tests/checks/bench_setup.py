#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""A benchmark page warns unless all its results come from one clean commit, machine and release build."""
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(1, str(Path(__file__).resolve().parents[2] / "tools/bench/common"))
sys.path.append(str(Path(__file__).resolve().parents[2] / "tools/bench/train"))
import records  # noqa: E402
import tables  # noqa: E402
from churn_timeline import Timeline  # noqa: E402

CLEAN = {"CPU": "a", "Commit": "1234567", "Build": "Release", "Date": "2026-01-01"}


class Churn(unittest.TestCase):
    def test_a_lost_node_costs_only_the_pause(self):
        """Each node does a step per second. One of four dies at 10 s, and the others wait for 2 s."""
        progress = [(t, 4 * t) for t in range(11)] + [(t, 40 + 3 * (t - 12)) for t in range(13, 21)]
        timeline = Timeline(progress, [(0, 4), (10, 3)])
        self.assertAlmostEqual(timeline.rate(0.5, 9.5), 1)
        self.assertAlmostEqual(timeline.rate(10, 20), 0.8)
        self.assertAlmostEqual(timeline.longest_pause(0, 10, 1), 0)
        self.assertAlmostEqual(timeline.longest_pause(10, 20, 1), 2)


class Setup(unittest.TestCase):
    def test_one_clean_commit_has_no_warning(self):
        text = tables.setup_table([{"setup": CLEAN}, {"setup": CLEAN | {"Date": "2026-01-02"}}])
        self.assertTrue(text.startswith("| Setup |"), text)

    def test_the_warning_gives_the_reason(self):
        for change, reason in (({"Commit": "7654321"}, "several commits"),
                               ({"Commit": "1234567-dirty"}, "sources that are not committed"),
                               ({"CPU": "b"}, "several machines"),
                               ({"Build": "Debug"}, "a build other than Release")):
            text = tables.setup_table([{"setup": CLEAN}, {"setup": CLEAN | change}])
            self.assertEqual(text.splitlines()[0], f"**Warning: these results come from {reason}.**")

    @unittest.skipUnless(shutil.which("git"), "needs git")
    def test_sources_make_a_tree_dirty_and_results_do_not(self):
        with tempfile.TemporaryDirectory() as directory:
            tree = Path(directory)
            source, results = tree / "main.c", tree / "docs/benchmarks/training.jsonl"
            results.parent.mkdir(parents=True)
            source.touch()
            results.touch()
            for command in ("init -q", "add .", "-c user.name=test -c user.email=test@example.org commit -qm test"):
                subprocess.run(["git", "-C", tree, *command.split()], check=True)
            results.write_text("{}\n")
            clean = records.commit(tree)
            self.assertRegex(clean, "^[0-9a-f]+$")
            source.write_text("\n")
            self.assertEqual(records.commit(tree), f"{clean}-dirty")


if __name__ == "__main__":
    unittest.main()
