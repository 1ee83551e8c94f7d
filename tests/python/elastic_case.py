# SPDX-License-Identifier: MIT
"""What the tests of Elastic share."""
import contextlib
import gc
import subprocess
import sys
import tempfile
import time
import types
import unittest
from pathlib import Path
from unittest import mock

from children import LIMIT_S, start_script
from gradwire._native import program
from ports import free_port

SLOW_FOR_FLOATS = "rate=60mbit"  # a gradient of 100,000 floats is then sent during the backward pass


def wait_for(name):
    deadline = time.monotonic() + LIMIT_S
    while not Path(name).exists():
        assert time.monotonic() < deadline, f"{name} did not appear"
        time.sleep(0.01)


def is_check(run):
    """Before run.step: whether the body runs only so that members can compare its result."""
    return run._checks.is_running


def wait_for_members(count):
    """Waits until so many members have joined the test's only coordinator."""
    deadline = time.monotonic() + LIMIT_S
    while next(Path().glob("*/run/events.log")).read_text().count(" joined ") < count:
        assert time.monotonic() < deadline, f"fewer than {count} members have joined"
        time.sleep(0.01)


def pause_for_newcomer(marker):
    """Creates the file and sleeps. The pauses grow with its age, so that a run lasts longer on a slower machine."""
    path = Path(marker)
    if not path.exists():
        path.touch()
    age_s = time.time() - path.stat().st_mtime
    time.sleep(min(0.05 + abs(age_s) / 8, 1))


@contextlib.contextmanager
def watching_overlap():
    """Yields the member's latest `status`, and the `steps` in which it may send during the backward pass.

    The first of those comes once the coordinator has measured the link.
    """
    from gradwire._elastic._member import Member
    seen = types.SimpleNamespace(steps=set())

    def next_task(member, original=Member.next):
        original(member)
        seen.status = member.status()
        if member.task.may_hand_in:
            seen.steps.add(member.task.step)

    with mock.patch.object(Member, "next", next_task):
        yield seen


def local_address():
    """For manual.commands: replaces the coordinator's address."""
    return {r"\w*:7171": f"127.0.0.1:{free_port()}"}


@contextlib.contextmanager
def in_scratch_directory():
    """The coordinator that a launcher's rank 0 starts can outlive it, and is stopped before its files are removed."""
    with tempfile.TemporaryDirectory() as directory, contextlib.chdir(directory):
        try:
            yield
        finally:
            for run in list(Path(directory).glob("**/runs/*-group-*")):
                subprocess.run([program("coordinator"), "stop", run], capture_output=True, timeout=LIMIT_S, check=False)


class GroupCase(unittest.TestCase):
    def setUp(self):
        gc.freeze()  # members then need not search the libraries' objects for the script's
        self.enterContext(in_scratch_directory())

    def coordinator(self, nodes, use_all=True):
        address = f"127.0.0.1:{free_port()}"
        self.start([program("coordinator"), "group", "--listen", address, "--nodes", str(nodes),
                    "--out", tempfile.mkdtemp(dir=".") + "/run", *["--use-all-nodes"] * use_all])
        return address

    def start(self, words):
        process = subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def run_by_hand(self, coordinator, member):
        """Runs a guide's commands for a coordinator and for each of its two members."""
        process = self.start([sys.executable, "-m", *coordinator])
        for child in [start_script(self, member) for _ in range(2)]:
            child.result()
        self.assertEqual(process.wait(LIMIT_S), 0)
        self.assertRegex(Path("runs/x/events.log").read_text(), r"plan .* nodes=2 ")
