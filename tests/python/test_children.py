# SPDX-License-Identifier: MIT
"""A test's forked processes clean up what they start, and leave what their parent started."""

import os
import unittest
from pathlib import Path

from children import Child
from elastic_case import GroupCase


class Cleanups(GroupCase):
    def start_sleeper(self):
        return self.start(["sleep", "60"])

    def test_a_process_that_a_child_starts_ends_with_the_child(self):
        pid = Child(self, lambda: self.start_sleeper().pid).result()
        self.assertRaises(ProcessLookupError, os.kill, pid, 0)

    def test_a_child_that_fails_cleans_up(self):
        def fail():
            self.addCleanup(Path("cleaned").touch)
            raise ValueError("from the test")

        self.assertRaisesRegex(ValueError, "from the test", Child(self, fail).result)
        self.assertTrue(Path("cleaned").exists())

    def test_a_failed_cleanup_is_reported(self):
        child = Child(self, lambda: self.addCleanup(Path("missing").unlink))
        self.assertRaises(FileNotFoundError, child.result)

    def test_a_child_leaves_the_processes_of_its_parent(self):
        sleeper = self.start_sleeper()
        Child(self, lambda: None).result()
        self.assertIsNone(sleeper.poll())


if __name__ == "__main__":
    unittest.main()
