# SPDX-License-Identifier: MIT
"""usage: supervise.py BUILD_DIR

However a test ends, tests/supervise.c leaves none of its processes. It also gives the test its environment.
"""

import json
import os
import signal
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

SUPERVISE = Path(sys.argv.pop(), "supervise").resolve()
ROOT = Path(__file__).resolve().parents[2]
DISTURBING = ("OPENBLAS_CORETYPE", "COLUMNS", "http_proxy", "GRADWIRE_ISA", "XDG_STATE_HOME", "LC_ALL", "PATH_TOO")
# Starts a daemon that has a child, waits until both exist, and runs its argument.
LEAKING = """
mkfifo started
(setsid sh -c 'sleep 600 & echo $$ $! >started; wait' &)
cat started >pids
eval "$1"
"""


class Supervise(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.folder / "leaking").write_text(LEAKING)

    def run_here(self, *command):
        """The daemon inherits the pipe, so this returns only when the daemon has ended."""
        environment = os.environ | {"GRADWIRE_TEST_TIMES": "times", "TMPDIR": str(self.folder)}
        return subprocess.run(command, cwd=self.folder, env=environment, text=True, capture_output=True, timeout=300)

    def assert_nothing_is_left(self):
        pids = (self.folder / "pids").read_text().split()
        self.assertEqual(len(pids), 2)
        for pid in pids:
            try:
                state = Path(f"/proc/{pid}/stat").read_text().split()[2]
            except (FileNotFoundError, ProcessLookupError):
                continue
            self.assertIn(state, "ZX")
        (self.folder / "started").unlink()

    def test_a_test_that_passes_fails_skips_or_crashes(self):
        endings = {"true": 0, "exit 1": 1, "exit 77": 77, "kill -KILL $$": 128 + signal.SIGKILL}
        for ending, code in endings.items():
            self.assertEqual(self.run_here(SUPERVISE, "x", "sh", "leaking", ending).returncode, code)
            self.assert_nothing_is_left()
        self.assertEqual((self.folder / "times").read_text().split()[3::4], list(map(str, endings.values())))

    def test_a_terminated_supervisor(self):
        done = self.run_here(SUPERVISE, "x", "sh", "leaking", "kill $PPID; exec sleep 600")
        self.assertEqual(done.returncode, 128 + signal.SIGTERM)
        self.assert_nothing_is_left()
        self.assertFalse((self.folder / "times").exists())

    def test_a_test_that_was_forked_earlier(self):
        start = f'mkfifo go; (read -r _ <go; exec sh leaking "exit 3") & exec "{SUPERVISE}" x --child $!'
        with subprocess.Popen(["sh", "-c", start], cwd=self.folder, env={"PATH": os.environ["PATH"]}) as supervisor:
            while Path(f"/proc/{supervisor.pid}/comm").read_text() != "supervise\n" or not is_asleep(supervisor.pid):
                self.assertIsNone(supervisor.poll())
            (self.folder / "go").write_text("\n")
        self.assertEqual(supervisor.returncode, 3)
        self.assert_nothing_is_left()

    def test_a_timeout_of_ctest(self):
        """The limit starts when the daemon exists, however slow the machine is."""
        (self.folder / "CTestTestfile.cmake").write_text(
            f'add_test(x [=[{SUPERVISE}]=] x sh leaking "echo ready; sleep 600")\n'
            'set_tests_properties(x PROPERTIES TIMEOUT_AFTER_MATCH "0.1;ready")\n'
        )
        self.assertIn("Timeout", self.run_here("ctest").stdout)
        self.assert_nothing_is_left()

    def test_the_cpu_time_of_an_orphan_is_counted(self):
        busy = "import time\nwhile time.process_time() < 0.1: pass"
        self.run_here(SUPERVISE, "busy", "sh", "-c", '("$0" -Sc "$1" &) | cat', sys.executable, busy)
        cpu_s, _, name, _ = (self.folder / "times").read_text().split()
        self.assertEqual(name, "busy")
        self.assertGreaterEqual(float(cpu_s), 0.1)

    def test_bad_commands(self):
        missing = self.run_here(SUPERVISE, "x", "./missing")
        self.assertEqual(missing.returncode, 127)
        self.assertIn("cannot start ./missing", missing.stderr)
        for arguments in (), ("x",), ("x", "--child"), ("x", "--child", str(os.getpid())):
            self.assertEqual(self.run_here(SUPERVISE, *arguments).returncode, 2)


class Environment(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def output(self, *command, **variables):
        given = {"PATH": os.environ["PATH"], "HOME": self.folder, "TMPDIR": self.folder, **variables}
        return subprocess.check_output(command, cwd=self.folder, env=given, text=True, timeout=300)

    def seen(self, *start, **variables):
        return dict(line.split("=", 1) for line in self.output(SUPERVISE, "x", *start, "env", **variables).splitlines())

    def test_only_allowed_variables_arrive(self):
        kept = {"ASAN_OPTIONS": "a=1:b=2", "RDT_BACKEND": "epoll", "LINKS_SHOW": "1", "CUDA_VISIBLE_DEVICES": ""}
        seen = self.seen(**kept, **dict.fromkeys(DISTURBING, "1"), LANG="tr_TR")
        self.assertEqual(seen.keys() - kept.keys(), {"PATH", "TMPDIR", "HOME", "LANG", "OUTER_http_proxy"})
        self.assertLessEqual((kept | {"LANG": "C.UTF-8"}).items(), seen.items())

    def test_a_download_gets_the_proxy(self):
        self.assertEqual(self.seen(ROOT / "tests/with-proxy", http_proxy="http://a b")["http_proxy"], "http://a b")
        self.assertNotIn("http_proxy", self.seen(ROOT / "tests/with-proxy"))

    def test_the_home_is_empty_private_and_removed(self):
        (self.folder / "kept").mkdir(0o755)
        (self.folder / "kept/file").touch()
        script = 'cd; ls -A; stat -c %a .; mkdir -p a/b; ln -s "$TMPDIR/kept" a/link; chmod 500 a; kill -KILL $$'
        for _ in range(2):
            self.assertEqual(
                self.output("sh", "-c", '"$@" 2>&- || true', "sh", SUPERVISE, "x", "sh", "-c", script), "700\n"
            )
            self.assertEqual(sorted(path.name for path in self.folder.rglob("*")), ["file", "kept"])

    def run_together(self, **variables):
        (self.folder / "supervise").symlink_to(SUPERVISE)
        (self.folder / "probe.py").write_text(
            "import json, os\n"
            "print(json.dumps([dict(os.environ), os.listdir(os.environ['HOME'])]))\n"
            "open(os.path.expanduser('~/key'), 'x').close()\n"
        )
        (self.folder / "CTestTestfile.cmake").write_text(
            "".join(f"add_test({name} env tests/python/with-torch probe.py)\n" for name in "ab")
            + "set_tests_properties(a b PROPERTIES LABELS finetune)\n"
        )
        together = (sys.executable, "-B", ROOT / "tests/python/together.py", ".", "finetune", "1", "logs")
        return self.output(*together, GRADWIRE_TEST_TIMES="times", **variables)

    def test_only_the_named_forked_tests_run(self):
        self.run_together(GRADWIRE_ONLY="b c")
        self.assertEqual((self.folder / "times").read_text().split()[2:], ["b", "0"])

    def test_no_forked_test_starts_after_the_deadline(self):
        self.assertIn("not started", self.run_together(GRADWIRE_TEST_DEADLINE="1"))
        self.assertEqual((self.folder / "times").read_text().split()[3::4], ["-1", "-1"])

    def test_each_forked_test_has_its_own_home(self):
        self.run_together(**dict.fromkeys((*DISTURBING, "GRADWIRE_BIN"), "1"))
        for name in "ab":
            seen, files = json.loads((self.folder / f"logs/{name}.log").read_text())
            self.assertEqual((seen.keys() & {*DISTURBING, "GRADWIRE_BIN"}, files), (set(), []))
            self.assertFalse(os.path.exists(seen["HOME"]))
        self.assertEqual((self.folder / "times").read_text().split()[2::4], ["a", "b"])


def is_asleep(pid):
    return Path(f"/proc/{pid}/stat").read_text().split()[2] == "S"


if __name__ == "__main__":
    unittest.main()
