# SPDX-License-Identifier: MIT
"""gradwire.__version__ against the project's version."""

import os
import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import gradwire

WITHOUT_A_BUILD = """
import gradwire
assert not hasattr(gradwire, "__version__")
gradwire.__version__
"""


class VersionTest(unittest.TestCase):
    def test_it_is_that_of_the_project_and_the_command(self):
        project = (Path(__file__).resolve().parents[2] / "CMakeLists.txt").read_text()
        self.assertEqual(gradwire.__version__, re.search(r"project\(gradwire VERSION (\S+)", project)[1])
        printed = subprocess.check_output([sys.executable, "-m", "gradwire", "--version"], text=True)
        self.assertEqual(printed, f"gradwire {gradwire.__version__}\n")

    def test_other_names_are_still_missing(self):
        self.assertRaisesRegex(AttributeError, "no attribute 'version'", getattr, gradwire, "version")

    def test_a_checkout_without_a_build_can_be_imported(self):
        environment = os.environ | {"GRADWIRE_BIN": f"{self.enterContext(tempfile.TemporaryDirectory())}/bin"}
        done = subprocess.run([sys.executable, "-c", WITHOUT_A_BUILD], env=environment, capture_output=True, text=True)
        self.assertRegex(done.stderr, "AttributeError: gradwire.__version__ is unknown: .*libgradwire.so not found")


if __name__ == "__main__":
    unittest.main()
