# SPDX-License-Identifier: MIT
"""Runs the backend's test modules in one process, because importing PyTorch is slow."""
import unittest

import test_devices
import test_diloco
import test_faults
import test_interfaces
import test_internals
import test_torch


def load_tests(loader, _tests, _pattern):
    modules = (test_torch, test_devices, test_interfaces, test_faults, test_diloco, test_internals)
    return unittest.TestSuite(map(loader.loadTestsFromModule, modules))


if __name__ == "__main__":
    unittest.main()
