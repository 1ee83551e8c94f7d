# SPDX-License-Identifier: MIT
"""The package loads its larger parts on first use. Each case runs in a new interpreter, where nothing is imported."""

import subprocess
import sys
import unittest

COMMANDS_WITHOUT_NUMPY = """
import sys
from gradwire.cli import make_parser
make_parser(["train", "run", "join", "status"])
assert not {"numpy", "pathspec", "python_calamine"} & set(sys.modules)
"""
PASSED_ON_COMMANDS = """
import sys
import gradwire.cli
assert not {"gradwire.rdt", "gradwire._communicator", "json", "logging", "subprocess"} & set(sys.modules)
"""
EXIT_HANDLER = """
import atexit, gradwire
atexit.register(print, "own handler")
gradwire.Request
gradwire._communicator.close_all = lambda: print("groups closed")
"""
NAMES = """
import gradwire
assert {*gradwire.__all__, "cluster", "group", "model", "run"} <= set(dir(gradwire))
assert gradwire.run.Run is gradwire.Run and gradwire.group.Group is gradwire.Group
assert gradwire.cluster.Cluster is gradwire.Cluster and gradwire.model.Model is gradwire.Model
assert gradwire.rdt.__name__ == "gradwire.rdt"
from gradwire import *
assert all(globals()[name].__name__.endswith(name) for name in gradwire.__all__)
"""


class LazyImports(unittest.TestCase):
    def test_commands_start_without_numpy(self):
        subprocess.run([sys.executable, "-c", COMMANDS_WITHOUT_NUMPY], check=True)

    def test_commands_of_the_coordinator_start_without_the_modules_for_jobs(self):
        subprocess.run([sys.executable, "-c", PASSED_ON_COMMANDS], check=True)

    def test_groups_close_after_exit_handlers_that_precede_their_first_use(self):
        printed = subprocess.check_output([sys.executable, "-c", EXIT_HANDLER], text=True)
        self.assertEqual(printed, "own handler\ngroups closed\n")

    def test_every_name_and_module_is_there_after_importing_the_package(self):
        subprocess.run([sys.executable, "-c", NAMES], check=True)


if __name__ == "__main__":
    unittest.main()
