# SPDX-License-Identifier: MIT
"""usage: selection.py BUILD_DIR

The passes of tools/passes.py leave out no test of this build.
"""

import re
import sys
import unittest
from collections import Counter
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.dont_write_bytecode = True
sys.path.insert(1, str(ROOT / "tools"))
import passes  # noqa: E402

BUILD = Path(sys.argv.pop())
ALL = passes.selected(BUILD, passes.Selection())
NAMES = {name: {test.name for test in passes.selected(BUILD, each)} for name, each in passes.SELECTIONS.items()}


class Coverage(unittest.TestCase):
    def test_each_test_runs_once_on_the_optimized_build(self):
        optimized = "release", "finetune", "pytorch", "pytorch-shared", "long", "realtime", "integration"
        counts = Counter(name for selection in optimized for name in NAMES[selection])
        counts.update(test.name for test in ALL if "installed" in test.labels and test.name in NAMES["versions"])
        self.assertEqual({test.name: counts[test.name] for test in ALL if counts[test.name] != 1}, {})

    def test_core_and_the_rest_make_up_the_release_pass(self):
        core, rest = NAMES["core-without-unit"], NAMES["release-without-core"]
        self.assertEqual(core | rest, NAMES["release"])
        self.assertLessEqual(NAMES["core"] - core, NAMES["asan-unit"])
        self.assertLessEqual({"test_rdt_ack", "test_gemm", "sim", "e2e_quickstart", "netem_training"}, NAMES["core"])

    def test_core_needs_no_pytorch(self):
        with_torch = {test.name for test in ALL if "tests/python/with-torch" in test.command}
        self.assertIn("test_pytorch_nets", with_torch)
        self.assertEqual(with_torch & NAMES["core"], set())

    def test_no_selection_is_empty(self):
        self.assertEqual([selection for selection, names in NAMES.items() if not names], [])

    def test_each_file_of_python_tests_is_registered(self):
        registered = {Path(word).stem for test in ALL for word in test.command}
        registered.update(re.findall(r"(?m)^import (test_\w+)", (ROOT / "tests/python/backend.py").read_text()))
        files = {path.stem for path in ROOT.glob("tests/python/test_*.py")}
        self.assertEqual(files - registered, set(), "add these to tests/python/CMakeLists.txt")

    def test_unit_tests_are_short_c_programs(self):
        for test in ALL:
            if "unit" in test.labels:
                self.assertTrue(test.targets, test.name)
                self.assertFalse({"heavy", "slow", "long", "serial"}.intersection(test.labels), test.name)


class Quick(unittest.TestCase):
    def selected(self, folder):
        selection = passes.narrowed(BUILD, passes.SELECTIONS["quick"], folder)
        return {test.name for test in passes.selected(BUILD, selection)}

    def test_a_folder_gets_its_own_tests_only(self):
        sample = {"sim_matmul", "test_local_task", "test_planner", "test_rdt_ack", "fuzz_frame", "test_gemm"}
        self.assertEqual(self.selected("coordinator/dispatch") & sample, {"sim_matmul", "test_local_task"})
        self.assertEqual(self.selected("rdt/core") & sample, {"test_rdt_ack", "fuzz_frame"})
        self.assertEqual(self.selected("tests/nn") & sample, {"test_gemm"})
        self.assertEqual(self.selected("."), NAMES["quick"])

    def test_the_transport_needs_neither_program(self):
        selection = passes.narrowed(BUILD, passes.SELECTIONS["quick"], "rdt")
        self.assertEqual({test.kind() for test in passes.selected(BUILD, selection)}, {"c", "check"})

    def test_pytorch_and_long_tests_are_left_out(self):
        self.assertEqual(NAMES["quick"] - NAMES["asan-unit"] - NAMES["release"], set())

    def test_a_folder_without_tests_is_refused(self):
        self.assertRaisesRegex(SystemExit, "unknown folder 'rtd'.* rdt ", self.selected, "rtd")
        self.assertRaisesRegex(SystemExit, "no quick test concerns 'cmake'", self.selected, "cmake")


if __name__ == "__main__":
    unittest.main()
