# SPDX-License-Identifier: MIT
"""tools/bench/transport/time_map.py: a few of its cases, and its bookkeeping with made-up results.

time_map.py BUILD
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from xml.etree import ElementTree

sys.dont_write_bytecode = True
ROOT = Path(__file__).resolve().parents[2]
BUILD = Path(sys.argv.pop(1)).resolve()
sys.path[1:1] = [str(ROOT / "tools/bench/transport"), str(ROOT / "tools/bench/common")]
from map_cases import SUITES  # noqa: E402
from map_shares import SHARED_CASES  # noqa: E402

NAMES = [case.name for cases in SUITES.values() for case in cases]


class Map(unittest.TestCase):
    def setUp(self):
        self.tree = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        for folder in ("tools/bench/transport", "tools/bench/common", "docs/benchmarks"):
            shutil.copytree(ROOT / folder, self.tree / folder)

    def run_tool(self, code, *words):
        command = [sys.executable, self.tree / "tools/bench/transport/time_map.py", *words]
        environment = os.environ | {"GRADWIRE_BUILD": str(BUILD)}
        done = subprocess.run(command, cwd=self.tree, env=environment, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def write(self, label, results):
        lines = [json.dumps({"label": label, "case": name} | result) for name, result in results.items()]
        (self.tree / label).write_text("\n".join(lines))

    def test_a_clean_link_is_close_to_the_ideal(self):
        for name in (
            "stream, steady link, 10 Mbit/s, 40 ms, 0 % loss",
            "all-reduce, 100 kB on 4 ranks, 100 Mbit/s, 80 ms, 0 % loss",
            "request, 70 kB, 100 Mbit/s, 80 ms, 0 % loss",
        ):
            self.run_tool(0, "measure", "results", "--only", name)
            result = json.loads((self.tree / "results").read_text())
            self.assertTrue(0.99 < result["ratio"] < 1.25 and 0 < result["extra"] < 0.1, result)

    def test_cubic_keeps_a_share_of_a_policer(self):
        self.run_tool(0, "measure", "results", "--only", "shared, a policer, CUBIC and 8 clients")
        result = json.loads((self.tree / "results").read_text())
        self.assertTrue(0.25 < result["cubic"] < 0.5 and 0.85 < result["used"] < 1.01, result)

    def test_a_library_that_cannot_be_loaded_is_not_replaced_by_ours(self):
        only = "request, 1 kB, 100 Mbit/s, 80 ms, 0 % loss"
        self.assertIn("missing.so", self.run_tool(1, "measure", "results", "--only", only, "--library", "missing.so"))
        self.assertNotIn("ratio", json.loads((self.tree / "results").read_text()))

    def test_slowdowns_and_failures_are_shown(self):
        old = dict.fromkeys(NAMES, {"ratio": 1.5, "extra": 0.02})
        old |= {case.name: {"used": 0.9, "cubic": 0.3, "dropped": 0.01} for case in SHARED_CASES}
        changes = {
            NAMES[0]: {"ratio": 3, "extra": 0.77},
            NAMES[1]: {"ratio": 1.55, "extra": 0},
            NAMES[-1]: {"error": "x"},
            "shared, CoDel, CUBIC and a stream": {"used": 0.88, "cubic": 0.1, "dropped": 0.2},
        }
        self.write("old", old)
        self.write("new", old | changes)
        self.assertIn("0 of 507 cases", self.run_tool(0, "compare", "old", "old"))
        said = self.run_tool(1, "compare", "old", "new")
        self.assertIn(f"{NAMES[0]}: 3.00, was 1.50 (+100%)\n2 of 507 cases", said)
        self.assertIn("shared, CoDel, CUBIC and a stream: CUBIC gets 10% of the link, was 30%\n\n", said)

        self.run_tool(0, "publish", "old", "new")
        page = (self.tree / "docs/benchmarks/transport.md").read_text()
        self.assertIn("| Stream | 287 | 1.50; 1.50 | 1; 0 | 2.2 %; 2.0 % | 100 % |", page)
        self.assertIn("| 1 (1 failed); 0 | 2.0 %; 2.0 % | Fails |", page)
        self.assertIn("| CoDel | CUBIC and a stream | 88 %; 90 % | 10 %; 30 % | 20 %; 1 % |", page)
        texts = list(ElementTree.parse(self.tree / "docs/benchmarks/transport-map.svg").getroot().itertext())
        self.assertEqual([texts.count(text) for text in ("1.50", "3.00", "77%", "fails")], [504, 1, 1, 1])

        self.write("shared", {case.name: old[case.name] for case in SHARED_CASES})
        self.run_tool(0, "publish", "old", "shared")
        page = (self.tree / "docs/benchmarks/transport.md").read_text()
        self.assertIn("| CoDel | CUBIC and a stream | 90 %; 90 % |", page)
        self.assertIn("| Stream | 287 | 1.50; 1.50 | 1; 0 |", page)

        self.write("partial", changes)
        self.assertIn("partial lacks 515 cases", self.run_tool(1, "publish", "old", "partial"))


if __name__ == "__main__":
    unittest.main()
