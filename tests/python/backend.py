# SPDX-License-Identifier: MIT
"""Runs the backend's test modules in one process, because importing PyTorch is slow."""
import unittest

import test_devices
import test_interfaces
import test_torch


def load_tests(loader, _tests, _pattern):
    return unittest.TestSuite(map(loader.loadTestsFromModule, (test_torch, test_devices, test_interfaces)))


if __name__ == "__main__":
    unittest.main()
