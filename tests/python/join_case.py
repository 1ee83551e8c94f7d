# SPDX-License-Identifier: MIT
"""Runs `gradwire` commands, each with the home directory of a machine of its own."""
import ipaddress
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path

LIMIT_S = 300
# A host needs its port again to resume. So each test program has an address of its own.
LISTEN = f"{ipaddress.IPv4Address('127.64.0.0') + os.getpid()}:0"
LOOPBACK = ("--listen", LISTEN)


def wait_until(condition, explain=lambda: ""):
    deadline = time.monotonic() + LIMIT_S
    while not (value := condition()):
        assert time.monotonic() < deadline, explain()
        time.sleep(0.03)
    return value


class Command:
    def __init__(self, case, home, *words, prefix=(), answer="", environment=()):
        home.mkdir(exist_ok=True)
        with tempfile.NamedTemporaryFile(dir=case.root, delete=False) as log:
            self._log = Path(log.name)
        inherited = {name: value for name, value in os.environ.items()
                     if name not in ("GRADWIRE_CACHE", "XDG_CACHE_HOME", "XDG_STATE_HOME")}
        if not inherited.get("HF_ENDPOINT", "").startswith("http://127."):  # a joiner may try only a mock of the hub
            inherited["HF_HUB_OFFLINE"] = "1"
        with self._log.open("a") as log:
            self.process = subprocess.Popen(
                [*prefix, sys.executable, "-m", "gradwire", *map(str, words)], cwd=home, stdin=subprocess.PIPE,
                stdout=log, stderr=log, env={**inherited, "HOME": str(home), **dict(environment)},
                preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL))  # a test runner may have ignored it
        case.addCleanup(self.kill)
        with self.process.stdin as pipe:
            pipe.write(answer.encode())

    def log(self):
        return self._log.read_text()

    def wait_for(self, pattern):
        wait_until(lambda: self.process.poll() is not None or re.search(pattern, self.log()), self.log)
        found = re.search(pattern, self.log())
        assert found, self.log()
        return found

    def ticket(self):
        return self.wait_for(r"gradwire join (gw1\w+)\n")[1]

    def expect(self, code, *texts):
        wait_until(lambda: self.process.poll() is not None, self.log)
        assert self.process.returncode == code and "Traceback" not in self.log(), (self.process.returncode, self.log())
        for text in texts:
            assert text in self.log(), (text, self.log())

    def kill(self):
        self.process.kill()
        self.process.wait()


class InThisProcess:
    """Replaces `Worker`, to save the time of importing transformers for each command."""

    def __init__(self, _purpose, _environment):
        pass

    def create(self, factory, *arguments):
        return factory(*arguments)

    def preload(self, _load):
        pass

    def drop(self):
        return 0

    def become(self, *_):
        return None

    def kill(self):
        pass

    def close(self):
        pass


class JoinCase(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        self.addCleanup(self.check_no_strays)
        self.addCleanup(os.umask, os.umask(0o022))  # files that only their owner may read would not be shipped

    def write(self, files, below="host"):
        for name, content in files.items():
            path = self.root / below / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content if isinstance(content, bytes) else content.encode())

    def start(self, machine, *words, **options):
        return Command(self, self.root / machine, *words, **options)

    def processes(self, machine=""):
        """Those that work below that machine's home."""
        found = []
        for process in Path("/proc").glob("[0-9]*"):
            try:
                if Path(os.readlink(process / "cwd")).is_relative_to(self.root / machine):
                    found.append(int(process.name))
            except OSError:
                continue
        return found

    def check_no_strays(self, machine=""):
        wait_until(lambda: not self.processes(machine), lambda: self.processes(machine))
