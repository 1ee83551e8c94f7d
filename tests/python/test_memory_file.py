# SPDX-License-Identifier: MIT
"""The package works on a Python that was built for an old glibc, as conda's is."""

import os
import re
import resource
import signal
import sys
import unittest
from pathlib import Path
from unittest import mock

import numpy as np

import gradwire
from gradwire._hosting.local._processes import Processes
from gradwire._hosting.net._key_file import key_in_memory
from gradwire._memory_file import memory_file


class OldPython(unittest.TestCase):
    def setUp(self):
        self.enterContext(mock.patch.dict(vars(os)))
        vars(os).pop("memfd_create", None)

    def test_the_service_starts(self):
        with gradwire.Cluster.start(nodes=1) as cluster:
            np.testing.assert_array_equal(cluster.cache(np.eye(3)) @ np.ones((3, 2)), np.ones((3, 2)))

    def test_a_member_starts(self):
        processes = Processes()
        self.addCleanup(processes.close)
        self.assertEqual(processes.start([sys.executable, "-c", "exit(7)"], signal.SIGKILL).wait(), 7)

    def test_a_key_has_a_path(self):
        self.assertEqual(key_in_memory(b"\x01\xff").read_text(), "01ff")

    def test_no_module_calls_what_such_a_python_lacks(self):
        newer_call = re.compile(r"\b(os|signal)\.(memfd_create|copy_file_range|getrandom|pidfd_\w+)\(")
        modules = list(Path(gradwire.__file__).parent.rglob("*.py"))
        self.assertGreater(len(modules), 100)
        self.assertEqual([module for module in modules if newer_call.search(module.read_text())], [])


class MemoryFile(unittest.TestCase):
    def test_it_is_not_inherited(self):
        descriptor = memory_file("test")
        self.addCleanup(os.close, descriptor)
        self.assertFalse(os.get_inheritable(descriptor))

    def test_a_failure_names_its_cause(self):
        limits = resource.getrlimit(resource.RLIMIT_NOFILE)
        self.addCleanup(resource.setrlimit, resource.RLIMIT_NOFILE, limits)
        resource.setrlimit(resource.RLIMIT_NOFILE, (0, limits[1]))
        with self.assertRaisesRegex(OSError, "Too many open files"):
            memory_file("test")


if __name__ == "__main__":
    unittest.main()
