# SPDX-License-Identifier: MIT
"""A test's forked processes clean up what they start, and leave what their parent started."""

import os
import subprocess
import sys
import unittest
from pathlib import Path

from children import Child
from elastic_case import GroupCase, in_scratch_directory
from forked_python import forking
from gradwire._coordinator_process import Coordinator
from ports import free_port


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

    def test_the_coordinator_of_a_launcher_ends_with_the_directory(self):
        with in_scratch_directory():
            run = Path("machine/runs/script-group-7").absolute()
            coordinator = Coordinator.group(run, f"127.0.0.1:{free_port()}")
            self.addCleanup(coordinator.kill)
            coordinator.wait_for_address()
        self.assertEqual(coordinator.process.wait(60), 4)  # This is the exit code of a stopped run.


class ForkedPrograms(unittest.TestCase):
    def run_code(self, code):
        done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
        return done.returncode, done.stdout, done.stderr.splitlines()[-1:]

    def test_a_forked_program_ends_as_a_started_one_does(self):
        for ending in ("pass", "sys.exit(3)", "sys.exit(True)", "sys.exit('why')", "assert False"):
            code = f"import atexit, sys; atexit.register(print, 'handled'); {ending}"
            expected = self.run_code(code)
            with forking():
                self.assertEqual(self.run_code(code), expected)

    def test_a_forked_program_keeps_the_libraries_but_not_gradwire(self):
        with forking():
            printed = self.run_code("import sys; print('torch' in sys.modules, 'gradwire' in sys.modules)")[1]
        self.assertEqual(printed, "True False\n")


if __name__ == "__main__":
    unittest.main()
