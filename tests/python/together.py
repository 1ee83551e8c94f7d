# SPDX-License-Identifier: MIT
"""Runs test files, each in a process of its own that is forked after the slow imports.

  together.py BUILD_DIR SELECTION JOBS LOGS

Runs a selection of tools/passes.py with this Python and the package that is installed there, JOBS tests at a time.
The label imports_torch lets a test find PyTorch imported, and imports_transformers adds transformers and peft.
The output of each goes to the directory LOGS, and is shown if it fails.
The libraries read the environment when they are imported, so this program first restarts under tests/supervise.c.
"""
import gc
import os
import runpy
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from forked_python import run_and_exit

sys.path.append(str(Path(__file__).resolve().parents[2] / "tools"))
import passes  # noqa: E402

sys.path.pop()  # its folders "datasets" and "bench" must not be found as packages

LIMIT_S = 3000  # only ends a hang


def import_torch():
    import torch

    torch.optim.SGD([torch.zeros(1)]).step()  # loads what optimizers import on first use
    # PyTorch rebuilds its thread pool after a fork without a lock, and aborts if autograd's thread does so at once.
    os.register_at_fork(after_in_child=lambda: torch.set_num_threads(torch.get_num_threads()))


def import_transformers():
    os.environ.update(HF_HUB_OFFLINE="1", HF_HUB_DISABLE_TELEMETRY="1", HF_HUB_DISABLE_PROGRESS_BARS="1")  # read once
    import peft
    import torch

    # The first adapter imports bitsandbytes, and with it PyTorch's compiler.
    peft.get_peft_model(torch.nn.Sequential(torch.nn.Linear(1, 1)), peft.LoraConfig(target_modules=["0"]))


class Tests:
    def __init__(self, supervise, logs):
        self._supervise, self._logs, self._running, self.has_failed = supervise, logs, {}, False

    def start(self, name, file, *arguments):
        """The child becomes tests/supervise.c. Its child exits as a script does, so that its exit handlers run."""
        gc.freeze()  # a collection would otherwise copy every page that holds an object of the libraries
        log = self._logs / f"{name}.log"
        home = tempfile.mkdtemp(prefix="", dir=Path.home())
        if pid := os.fork():
            self._running[pid] = name, log, home, time.monotonic()
            return
        os.environ["HOME"] = home
        os.setpgid(0, 0)
        with log.open("w") as output:
            os.dup2(output.fileno(), 1)
            os.dup2(output.fileno(), 2)
        if pid := os.fork():
            os.execv(self._supervise, [self._supervise, name, "--child", str(pid)])
        signal.alarm(LIMIT_S)
        sys.argv = [os.path.abspath(file), *arguments]
        sys.path.insert(0, os.path.dirname(sys.argv[0]))
        run_and_exit(lambda: runpy.run_path(sys.argv[0], run_name="__main__"))

    def wait_until_at_most(self, count):
        while len(self._running) > count:
            try:
                pid, status, usage = os.wait4(-1, 0)
            except KeyboardInterrupt:  # the terminal does not signal the tests' process groups
                for pid in self._running:
                    os.kill(pid, signal.SIGINT)
                raise
            name, log, home, start = self._running.pop(pid)
            shutil.rmtree(home, ignore_errors=True)  # what is left goes with this program's own home
            if status:
                self.has_failed = True
                print(log.read_text(errors="replace"))
            verdict = f"FAILED with exit code {os.waitstatus_to_exitcode(status)}" if status else "ok"
            print(f"== {name}: {verdict} ({time.monotonic() - start:.0f} s, "
                  f"CPU {usage.ru_utime + usage.ru_stime:.0f} s)", flush=True)


def imports_of(test):
    if "imports_transformers" in test.labels:
        return [import_torch, import_transformers]
    return [import_torch] if "imports_torch" in test.labels else []


def restart_under(supervise):
    """Also activates this Python's environment. Only the single tests record times and have a deadline."""
    settings = [f"PATH={os.path.dirname(sys.executable)}:{os.environ['PATH']}", "OMP_NUM_THREADS=1",
                "GRADWIRE_CACHE=off", "ORT_DISABLE_TELEMETRY=1", "GRADWIRE_TEST_SUPERVISED=1"]
    for name in "GRADWIRE_TEST_TIMES", "GRADWIRE_TEST_DEADLINE", "GRADWIRE_ONLY":
        if value := os.environ.pop(name, None):
            settings.append(f"{name}={value}")
    os.execv(supervise, [supervise, "together.py", "env", "-u", "GRADWIRE_BIN", *settings, sys.executable, *sys.argv])


def main(build, selection, jobs, logs):
    supervise = Path(build, "supervise").resolve()
    if not os.environ.pop("GRADWIRE_TEST_SUPERVISED", None):
        restart_under(supervise)
    selected = passes.selected(Path(build), passes.SELECTIONS[selection])
    if not selected:
        return f"together.py: '{selection}' selects no test in {build}"
    os.makedirs(logs, exist_ok=True)
    tests, imported = Tests(supervise, Path(logs)), []
    deadline = os.environ.pop("GRADWIRE_TEST_DEADLINE", None)
    for test in sorted(selected, key=lambda test: len(imports_of(test))):
        tests.wait_until_at_most(int(jobs) - 1)
        if deadline and time.time() >= int(deadline):
            # The supervisor notes that the test came too late.
            subprocess.run(["env", "GRADWIRE_TEST_DEADLINE=0", supervise, test.name, "false"], check=False)
            continue
        for load in imports_of(test)[len(imported):]:
            load()
            imported.append(load)
        script_index = test.command.index("tests/python/with-torch") + 1
        tests.start(test.name, *test.command[script_index:])
    tests.wait_until_at_most(0)
    gc.unfreeze()  # or Triton would list its objects as leaks
    return tests.has_failed


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
