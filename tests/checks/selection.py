# SPDX-License-Identifier: MIT
"""usage: selection.py BUILD_DIR

The passes of tools/passes.py leave out no test of this build, and run none twice.
"""

import itertools
import re
import sys
import unittest
from collections import Counter, defaultdict
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.dont_write_bytecode = True
sys.path.insert(1, str(ROOT / "tools"))
import passes  # noqa: E402

BUILD = Path(sys.argv.pop())
ALL = passes.selected(BUILD, passes.Selection())
NAMES = {name: {test.name for test in passes.selected(BUILD, each)} for name, each in passes.SELECTIONS.items()}
GATE = "core", "release", "finetune", "pytorch", "pytorch-shared"


class Coverage(unittest.TestCase):
    def test_each_test_runs_once_on_the_optimized_build(self):
        optimized = *GATE, "long", "realtime", "integration", "integration-shared"
        counts = Counter(name for selection in optimized for name in NAMES[selection])
        counts.update(test.name for test in ALL if test.name == "python_installed" and test.name in NAMES["versions"])
        self.assertEqual({test.name: counts[test.name] for test in ALL if counts[test.name] != 1}, {})

    def test_no_two_tests_have_the_same_name_or_command(self):
        """The second word of a command is the name."""
        self.assertEqual([name for name, count in Counter(test.name for test in ALL).items() if count > 1], [])
        commands = Counter(tuple(test.command[2:]) for test in ALL if test.command)
        self.assertEqual([command for command, count in commands.items() if count > 1], [])

    def test_no_case_of_a_python_file_is_in_two_tests(self):
        """Only some_cases.py can tell whether a pattern overlaps other selections, so those must use it."""
        selections = defaultdict(list)
        for test in ALL:
            if "tests/python/some_cases.py" not in test.command:
                for index, word in enumerate(test.command):
                    if word.startswith("tests/python/test_") and "env" not in test.command[3:]:
                        selections[word].append(test.command[index + 1 :])
        for file, of_file in selections.items():
            for first, second in itertools.permutations(of_file, 2):
                self.assertTrue(first and "-k" not in first, f"all of {file} may repeat {second}")
                repeated = [name for name in second if name in first or name.partition(".")[0] in first]
                self.assertEqual(repeated, [], file)

    def test_each_unit_test_runs_once_with_sanitizers(self):
        units = {test.name for test in ALL if "unit" in test.labels}
        self.assertLessEqual(units, NAMES["asan-rdt"] | NAMES["asan"])
        self.assertEqual(NAMES["asan-rdt"] & NAMES["asan"], set())
        self.assertLessEqual({"test_rdt_ack", "test_uring_driver", "fuzz_frame"}, NAMES["asan-rdt"])

    def test_core_has_the_main_tests_of_the_c_system(self):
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
        self.assertEqual(NAMES["quick"] - NAMES["core"] - NAMES["release"], set())

    def test_a_folder_without_tests_is_refused(self):
        self.assertRaisesRegex(SystemExit, "unknown folder 'rtd'.* rdt ", self.selected, "rtd")
        self.assertRaisesRegex(SystemExit, "no quick test concerns 'cmake'", self.selected, "cmake")


if __name__ == "__main__":
    unittest.main()
