# SPDX-License-Identifier: MIT
"""What the tests of Elastic share."""
import contextlib
import gc
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

from children import LIMIT_S, free_port
from gradwire._native import program


def wait_for(name):
    deadline = time.monotonic() + LIMIT_S
    while not Path(name).exists():
        assert time.monotonic() < deadline, f"{name} did not appear"
        time.sleep(0.01)


class GroupCase(unittest.TestCase):
    def setUp(self):
        gc.freeze()  # members then need not search the libraries' objects for the script's
        self.enterContext(contextlib.chdir(self.enterContext(tempfile.TemporaryDirectory())))

    def coordinator(self, nodes, use_all=True):
        address = f"127.0.0.1:{free_port()}"
        process = subprocess.Popen([program("coordinator"), "group", "--listen", address, "--nodes", str(nodes),
                                    "--out", tempfile.mkdtemp(dir=".") + "/run", *["--use-all-nodes"] * use_all],
                                   stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return address
