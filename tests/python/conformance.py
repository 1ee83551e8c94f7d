# SPDX-License-Identifier: MIT
"""PyTorch's own distributed test suite, from the installed torch package, against the backend.

  conformance.py [--ranks N] [--backend gloo] [--short | TEST...]

Runs the CPU tests that the suite enables for Gloo, and the all-to-all tests that it enables only for MPI.
"""
import argparse
import multiprocessing
import os
import sys
import types
import unittest

import gradwire.torch  # noqa: F401
import torch

SHORT = """all_reduce_sum_async all_reduce_coalesced_max sparse_all_reduce_sum reduce_product
    broadcast_full_group all_gather_complex all_gather_coalesced_with_empty gather scatter scatter_object_list
    all_to_all all_to_all_single_unequal_split send_recv_any_source batch_isend_irecv_gloo_tags
    DistributedDataParallelCPU""".split()


def load_suite(backend, ranks):
    os.environ.update(BACKEND="gloo", WORLD_SIZE=str(ranks), GRADWIRE_BIND="127.0.0.1:0", GLOO_SOCKET_IFNAME="lo")
    os.environ["INIT_METHOD"] = "file://"  # completed in setUp
    # PyTorch's test base class derives from this package's, but these tests use none of it.
    sys.modules["expecttest"] = types.ModuleType("expecttest")
    sys.modules["expecttest"].TestCase = unittest.TestCase
    from torch.testing._internal.distributed import distributed_test as suite

    # The import has selected the tests. They read the backend's name again when they run.
    suite.BACKEND = os.environ["BACKEND"] = backend

    class Conformance(suite.TestDistBackend, suite.DistributedTest._DistTestBase):
        def setUp(self):
            super().setUp()
            suite.INIT_METHOD = f"file://{os.environ['TEMP_DIR']}/second-store"
            self._start_processes(multiprocessing.get_context("fork").Process)

        def _test_accumulate_gradients_no_sync(self, *arguments, **options):
            suite.BACKEND = "gloo"  # only selects the CPU model: the process group already exists
            super()._test_accumulate_gradients_no_sync(*arguments, **options)

        def _barrier(self, wait_for=None, timeout=None):
            super()._barrier(wait_for, timeout=100)  # the default of 10 s assumes an idle machine

    for name in unittest.defaultTestLoader.getTestCaseNames(Conformance) if backend == "gradwire" else ():
        test = getattr(Conformance, name)
        if getattr(test, "__unittest_skip_why__", "").startswith("Only MPI"):
            test.__unittest_skip__ = False
        if name.startswith("test_monitored_barrier"):
            setattr(Conformance, name, unittest.skip("PyTorch allows monitored_barrier only on Gloo")(test))
    return Conformance


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("tests", nargs="*", help="names without test_ (all)")
    parser.add_argument("--short", action="store_true", help="the subset that CI runs")
    parser.add_argument("--ranks", type=int, default=3)
    parser.add_argument("--backend", choices=("gradwire", "gloo"), default="gradwire")
    options = parser.parse_args()
    torch.set_num_threads(1)
    torch.optim.SGD([torch.zeros(1)]).zero_grad()  # PyTorch imports much on first use; do that before forking
    case = load_suite(options.backend, options.ranks)
    names = [f"test_{name}" for name in (SHORT if options.short else options.tests)]
    tests = unittest.TestSuite(map(case, names or unittest.defaultTestLoader.getTestCaseNames(case)))
    result = unittest.TextTestRunner(verbosity=2).run(tests)
    return not result.wasSuccessful() or bool(options.short and result.skipped)


if __name__ == "__main__":
    sys.exit(main())
