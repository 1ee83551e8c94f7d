#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""The scoreboard's bookkeeping, with made-up times in temporary trees. Nothing is measured."""

import contextlib
import io
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock
from xml.etree import ElementTree

sys.dont_write_bytecode = True
ROOT = Path(__file__).resolve().parents[2]
sys.path[1:1] = [str(ROOT / "tools/bench" / folder) for folder in ("board", "common")]
import comparison  # noqa: E402
import loss_chart  # noqa: E402
import needs  # noqa: E402
import pages  # noqa: E402
import records  # noqa: E402
import runner  # noqa: E402
import scores  # noqa: E402
from catalog import CASES, HEADLINES, SWEEPS, Case, Suite, Sweep  # noqa: E402

# For the case NAME, this suite runs the Python file NAME of its tree, which sets `seconds`.
SUITE = """import json, pathlib, sys
exec((pathlib.Path(__file__).parents[2] / sys.argv[1]).read_text())
pathlib.Path(sys.argv[2]).write_text(json.dumps({"gradwire_s": [1], "peer": "P", "peers_s": {"P": [seconds]}}))
"""


def result(*peer_seconds):
    return {"gradwire_s": [2] * len(peer_seconds), "peer": "P, tuned", "peers_s": {"P, tuned": peer_seconds}}


def board(**results):
    cases = dict.fromkeys(CASES, result(4)) | results
    setup = {"CPU": "some", "Commit": "abc", "Release": "1.0"}
    return {"setup": setup, "date": "", "is_trial": False, "cases": cases}


class InTree(unittest.TestCase):
    def setUp(self):
        self.tree = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        self.file = self.tree / "scores.json"
        self.enterContext(contextlib.redirect_stdout(io.StringIO()))

    def write(self, name, text):
        (self.tree / name).parent.mkdir(parents=True, exist_ok=True)
        (self.tree / name).write_text(text)


class Ratios(InTree):
    def test_the_fastest_peer_counts(self):
        peers = {"stalls": lambda _: None, "lucky": [2, 12, 20].__getitem__, "steady": lambda _: 6}
        self.assertEqual(scores.ratios(comparison.compare([1, 2, 4].__getitem__, peers, 3)), [2, 6, 5])
        self.assertEqual(comparison.compare(lambda _: 1, peers, 3, repeats_all=True)["peer"], "steady")

    def test_a_missed_goal_fails_the_case(self):
        with self.assertRaisesRegex(SystemExit, "Gradwire did not reach the goal in round 2"):
            comparison.compare([1, None].__getitem__, {"P": lambda _: 1}, 2)
        with self.assertRaisesRegex(SystemExit, "no peer reached"):
            comparison.compare(lambda _: 1, {"P": lambda _: None}, 2)

    def test_lost_speed_and_quality_are_named(self):
        fast_but_bad = result(40) | comparison.quality("loss", 2, 1, is_met=False)
        later = board(elastic=result(3.5), product=result(3.7), finetune=fast_but_bad, averaging={"error": ""})
        del later["cases"]["loopback-key"]
        named = {line.split()[0] for line in scores.regressions(board(), later)}
        self.assertEqual(named, {"elastic", "finetune", "averaging"})
        self.assertEqual(list(scores.regressions(later, board())), [])

    def test_a_comparison_says_what_it_covers(self):
        earlier = self.tree / "earlier.json"
        scores.save(board(), earlier)
        for change, code, words in (
            ({"cases": {"product": result(4)}}, 0, "Not compared.*loopback.*\n0 of 1 ratios"),
            ({"cases": {"product": result(3)}}, 1, "product got worse. Before: 2.00 .* Now: 1.50"),
            ({"cases": {}}, 1, "nothing to compare"),
            (
                {"setup": {"CPU": "other", "Commit": "def", "Release": "2.0"}},
                0,
                "^CPU changed from some to other.*\n0 of",
            ),
        ):
            scores.save(board() | change, self.file)
            command = [sys.executable, ROOT / "tools/bench/scoreboard", "compare", earlier, self.file]
            done = subprocess.run(command, capture_output=True, text=True, check=False)
            self.assertRegex(done.stdout + done.stderr, words)
            self.assertEqual(done.returncode, code)


class Publishing(InTree):
    def test_the_pages_agree_with_the_published_file(self):
        files = pages.generate(scores.load_measured(ROOT / pages.PUBLISHED), ROOT)
        stale = [str(path) for path, text in files.items() if path.read_text() != text]
        self.assertEqual(stale, [], "run tools/bench/scoreboard publish")

    def test_the_readme_repeats_losses_too(self):
        published = scores.load_measured(ROOT / pages.PUBLISHED)["cases"]
        losses = [name for name in HEADLINES if (scores.ratio(published[name]) or 1) < 1]
        self.assertGreaterEqual(len(losses), 2)

    def test_losses_and_failures_are_shown(self):
        for name in ("README.md", "docs/benchmarks/README.md"):
            self.write(name, f"before\n{pages.BEGIN}stale\n{pages.END}after\n")
        results = {"loopback-key": result(1, 0.5, 3), "embeddings": {"error": ""}}
        files = pages.generate(board(**results), self.tree)
        _, picture, _, page, readme = files.values()
        self.assertIn("| **0.50** (0.25 to 1.50) | P, tuned | 2.00, 1.00 |", page)
        self.assertIn("**Failed**", page)
        self.assertRegex(readme, r"(?s)^before\n.*embedding \| failed .*loopback \| 0.50 times .* P \|.*after\n$")
        self.assertNotIn("stale", readme)
        self.assertIn("0.50 times the speed of P", ElementTree.fromstring(picture).itertext())

    def test_a_curve_has_medians_and_leaves_out_what_failed(self):
        sweep = Sweep("at", CASES["loopback-key"], (0, 1, 5, 10))
        results = {"at-0": result(3, 9, 4), "at-1": {"error": ""}, "at-5": result(None, 8, 6)}
        results["at-10"] = result(None, None, 7)
        expected = {"Gradwire": {0: 2, 5: 2, 10: 2}, "P, tuned": {0: 4, 5: 8}}
        self.assertEqual(loss_chart.curves(sweep, results), expected)
        picture = ElementTree.fromstring("".join(loss_chart.draw(board()["cases"])))
        self.assertEqual(len(picture.findall(".//{*}polyline")), 2 * len(SWEEPS))

    def test_each_case_keeps_its_commit_and_cpu_through_partial_publications(self):
        for folder in ("tools/bench", "docs/benchmarks"):
            shutil.copytree(ROOT / folder, self.tree / folder)
        shutil.copy(ROOT / "README.md", self.tree)
        published = self.tree / pages.PUBLISHED
        first = board()
        del first["cases"]["request"], first["cases"]["request-tail"]
        scores.save(first, published)
        command = [sys.executable, self.tree / "tools/bench/scoreboard", "publish", self.file]
        for name, commit in (("loopback-key", "def"), ("request", "123")):
            setup = {"CPU": "other", "Commit": commit, "Release": "2.0"}
            scores.save(first | {"setup": setup, "cases": {name: result(6)}}, self.file)
            self.assertEqual(subprocess.run(command, capture_output=True, check=False).returncode, 1)
            subprocess.run([*command, "--keep-others"], capture_output=True, check=True)

        page = published.with_name("README.md").read_text()
        self.assertRegex(page, r"product on one core.* 2.00 .*\| 1 \|\n(?s:.*)Run 1 .* abc .*: some")
        self.assertRegex(page, r"over loopback.* 3.00 .*\| 2 \|\n(?s:.*)Run 2 .* def .*: other")
        self.assertRegex(page, r"median.* 3.00 .*\| 3 \|\n(?s:.*)Run 3 .* 123 .*: other")
        self.assertRegex(page, r"percentile.*Not measured yet[ |]*\n")
        self.assertRegex((self.tree / "README.md").read_text(), r"embedding .*\| 1.0 \|\n.*loopback .*\| 2.0 \|\n")
        last = scores.load(published)
        for path, text in pages.generate(last, self.tree).items():
            self.assertEqual(path.read_text(), text)
        self.assertEqual(scores.setup_changes(last, first | {"cases": {"product": result(4)}}), [])
        self.assertEqual(scores.setup_changes(last, first), ["CPU changed from other to some"])
        self.assertEqual(list(scores.regressions(board(), last)), [])

    def test_trials_partial_runs_and_other_files_are_refused(self):
        for content, reason in (
            (board() | {"is_trial": True}, "from a trial"),
            (board() | {"cases": {}}, "have not been measured"),
            (board(product={"peer": 1}), "expected a file from"),
            (board(product=result(float("nan"))), "product has the times"),
            (board(product=result(0)), "product has the times"),
            (board(product=result(1) | {"quality": {"is_met": True}}), "expected a file from"),
            (board(product=result(1) | {"setup": {"CPU": "some"}}), "expected a file from"),
            ([], "expected a file from"),
        ):
            scores.save(content, self.file)
            with self.assertRaisesRegex(SystemExit, reason):
                pages.generate(scores.load_measured(self.file), self.tree)


@unittest.skipUnless(shutil.which("git"), "needs git")
class Measuring(InTree):
    def setUp(self):
        super().setUp()
        self.enterContext(mock.patch.object(records, "ROOT", self.tree))
        self.write("tools/bench/suite.py", SUITE)
        shutil.copy(ROOT / "CMakeLists.txt", self.tree)
        self.commit()
        self.write("second", "seconds = 2")

    def commit(self):
        commit = "git -c user.name=test -c user.email=test@example.org commit -qm test --allow-empty"
        subprocess.run(f"git init -q && git add tools && {commit}", shell=True, cwd=self.tree, check=True)

    def measure(self, is_trial=False):
        cases = dict.fromkeys(("first", "second"), Case(Suite("suite.py", ""), "", 1))
        runner.measure(runner.open_board(self.file, is_trial), cases, self.file, self.tree / "build")
        return list(map(scores.ratio, scores.load(self.file)["cases"].values()))

    def test_only_a_failed_case_runs_again(self):
        self.assertEqual(self.measure(), [None, 2])
        self.write("first", "seconds = 3")
        self.write("second", "seconds = 4")
        self.assertEqual(self.measure(), [3, 2])

    def test_commits_processors_and_trials_are_not_mixed(self):
        self.measure()
        with self.assertRaisesRegex(SystemExit, "without --trial"):
            self.measure(is_trial=True)
        same_name = records.cpu_info() | {"model": "different"}
        with mock.patch.object(records, "cpu_info", lambda: same_name), self.assertRaisesRegex(SystemExit, "has CPU"):
            self.measure()
        self.commit()
        with self.assertRaisesRegex(SystemExit, "has Commit"):
            self.measure()

    def test_a_case_does_not_count_if_the_sources_changed(self):
        self.write("first", "seconds = 3")
        self.write("second", "seconds = 2; pathlib.Path(__file__).write_text('')")
        with self.assertRaisesRegex(SystemExit, "-dirty"):
            self.measure()
        self.assertEqual(list(scores.load(self.file)["cases"]), ["first"])

    def test_all_unmet_needs_are_listed(self):
        self.write("tools/bench/suite.py", "")
        self.write("build/CMakeCache.txt", f"CMAKE_BUILD_TYPE:S=Debug\nCMAKE_HOME_DIRECTORY:S={self.tree}\n")
        suite = Suite(
            "", "", ("json", "no_module"), ("sh", "no-program"), (str(self.tree), "$NO_DATA/x"), "", ("no-lib",)
        )
        suite = suite._replace(packages=("no-package",))
        unmet = [*needs.of_tree(self.tree / "build", is_trial=False), *needs.of_suites([suite])]
        words = ("-dirty", "release", "no-program", "$NO_DATA/x", "no-lib", "no-package", "no_module")
        for line, word in zip(unmet, words, strict=True):
            self.assertIn(word, line)


if __name__ == "__main__":
    unittest.main()
