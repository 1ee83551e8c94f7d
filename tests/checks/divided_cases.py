# SPDX-License-Identifier: MIT
"""tests/python/some_cases.py divides the cases of a file without losing or repeating one."""

import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

SOME_CASES = Path(__file__).resolve().parents[1] / "python/some_cases.py"
PLANTED = """import unittest

def case(name):
    def run(self):
        print(name)
        assert name != "f"
    return run

A = type("A", (unittest.TestCase,), {f"test_{name}": case(name) for name in "abc"})
B = type("B", (unittest.TestCase,), {f"test_{name}": case(name) for name in "def"})
if __name__ == "__main__":
    unittest.main()
"""


class Dividing(unittest.TestCase):
    def ran(self, words):
        """Returns the exit code and the cases."""
        with tempfile.TemporaryDirectory() as folder:
            Path(folder, "FILE").write_text(PLANTED)
            command = [sys.executable, SOME_CASES, *words.split()]
            done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=300, check=False)
        return done.returncode, "".join(done.stdout.split())

    def test_the_parts_make_up_the_file(self):
        self.assertEqual(self.ran("--part 1/2 FILE"), (0, "ace"))
        self.assertEqual(self.ran("--part 2/2 FILE"), (1, "bdf"))

    def test_names_and_patterns_are_left_out(self):
        self.assertEqual(self.ran("FILE --except B A.test_b"), (0, "ac"))
        self.assertEqual(self.ran("--part 2/2 FILE --except -k test_a -k test_f"), (0, "ce"))
        self.assertEqual(self.ran("FILE A --except -k test_a"), (0, "bc"))

    def test_a_selection_of_nothing_fails(self):
        for words in "FILE --except C", "FILE --except -k test_g", "FILE A --except A", "--part 7/7 FILE":
            self.assertEqual(self.ran(words), (1, ""), words)


if __name__ == "__main__":
    unittest.main()
