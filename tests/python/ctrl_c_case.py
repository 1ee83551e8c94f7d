# SPDX-License-Identifier: MIT
"""Sends Ctrl-C into calls whose peer is silent. Each case runs in a process of its own, beside others."""

import asyncio
import atexit
import contextlib
import faulthandler
import inspect
import os
import re
import select
import shutil
import signal
import sys
import tempfile
import threading
import time
import traceback
import unittest
from pathlib import Path

PROMISED_S = 2
_BLOCKED_S = 0.7  # after which a call gets the signal
_HUNG_S, _SET_UP_S = 15, 60
_exit_now = os._exit  # The package wraps it.
_PROTOCOLS = {"__init__", "__enter__", "__exit__", "__iter__", "__aexit__", "__anext__", "__matmul__", "__rmatmul__"}


def public_calls(*items):
    """Returns the names of these functions, and of the methods and properties that the package gives these classes."""
    names = set()
    for item in items:
        if inspect.isfunction(item):
            names.add(item.__name__)
        elif inspect.isclass(item) and not issubclass(item, BaseException | tuple):
            for base in (base for base in item.__mro__ if base.__module__.startswith("gradwire")):
                for name, member in vars(base).items():
                    is_code = inspect.isfunction(member) or isinstance(member, classmethod | staticmethod | property)
                    if is_code and (name in _PROTOCOLS or not name.startswith("_")):
                        names.add(f"{item.__name__}.{name}")
    return names


def _unscheduled_s():
    """The time for which this thread has waited for a core. It must not count, since other tests run beside it."""
    with contextlib.suppress(FileNotFoundError):
        return int(Path("/proc/self/schedstat").read_text().split()[1]) / 1e9
    return 0


def until(is_so):
    while not is_so():
        time.sleep(0.02)


class Scene:
    """What a case uses to make its peers, and to ask for the signal."""

    def __init__(self):
        self._processes = []  # as descriptors, which cannot reach a later process with the same number
        self.signalled = None  # the clock, less the time without a core

    def own(self, pid):
        self._processes.append(os.pidfd_open(pid))
        return pid

    def peer(self, function):
        """Runs the function in a child, which then stays. Returns its pid."""
        if pid := os.fork():
            return self.own(pid)
        try:
            function()
            time.sleep(_SET_UP_S)
        except BaseException:  # noqa: BLE001  # The child must not return into its parent's code.
            traceback.print_exc()
        _exit_now(1)

    def silence(self, pid):
        """Freezes a child, as a laptop that goes to sleep."""
        os.kill(self.own(pid), signal.SIGSTOP)
        os.waitid(os.P_PID, pid, os.WSTOPPED)

    def ctrl_c_soon(self):
        def press():
            time.sleep(_BLOCKED_S)
            self.signalled = time.monotonic() - _unscheduled_s()
            os.kill(os.getpid(), signal.SIGINT)
            time.sleep(_HUNG_S)
            traceback.print_stack(sys._current_frames()[threading.main_thread().ident])
            self.end(f"still waits {_HUNG_S} s after Ctrl-C")

        threading.Thread(target=press, daemon=True).start()

    def idle_until_ctrl_c(self):
        """For the body of a `with` block."""
        self.ctrl_c_soon()
        time.sleep(_SET_UP_S)

    def end(self, problem):
        for process in self._processes:
            with contextlib.suppress(ProcessLookupError):
                signal.pidfd_send_signal(process, signal.SIGKILL)
        print(problem, file=sys.stderr, flush=True)
        _exit_now(1 if problem else 0)


def blocking(set_up, call):
    """`set_up` returns an object with a silent peer, and `call` waits for that."""

    def case(scene):
        subject = set_up(scene)
        scene.ctrl_c_soon()
        outcome = call(subject)
        if inspect.iscoroutine(outcome):
            asyncio.run(outcome)

    return case


def leaving(set_up):
    """The end of a `with` block waits."""

    def case(scene):
        with set_up(scene):
            scene.ctrl_c_soon()

    return case


def inside(set_up):
    """Ctrl-C comes within a `with` block, whose end must not wait then."""

    def case(scene):
        with set_up(scene):
            scene.idle_until_ctrl_c()

    return case


def unclosed(set_up, count=1):
    """Ctrl-C ends a script, and leaves the objects to the exit handlers."""

    def case(scene):
        scene.kept = [set_up(scene) for _ in range(count)]
        scene.idle_until_ctrl_c()

    return case


def silent_program(_name=None):
    """Takes the place of `program`."""
    Path("silent").write_text("#!/bin/sh\nexec sleep 60\n")
    os.chmod("silent", 0o700)
    return os.path.abspath("silent")


def _problem_of(case, scene):
    """Runs the case as a script, up to the end of its exit handlers."""
    try:
        case(scene)
        return "the call has returned, so it did not wait"
    except KeyboardInterrupt as interrupt:
        sys.last_value = interrupt
    except BaseException:  # noqa: BLE001
        return traceback.format_exc()
    threading._shutdown()
    atexit._run_exitfuncs()
    seconds = time.monotonic() - _unscheduled_s() - scene.signalled
    return "" if seconds < PROMISED_S else f"ended only {seconds:.1f} s after Ctrl-C"


def _start(case, directory):
    if pid := os.fork():
        return pid
    scene = Scene()
    try:
        os.setsid()
        os.chdir(directory)
        os.dup2(os.open("log", os.O_WRONLY | os.O_CREAT | os.O_APPEND), 2)
        os.environ.update(XDG_STATE_HOME=directory, TMPDIR=directory, GRADWIRE_SHARED_MEMORY="off")
        tempfile.tempdir = None
        faulthandler.register(signal.SIGUSR1)
        signal.signal(signal.SIGINT, signal.default_int_handler)  # A test runner may have ignored it.
        scene.end(_problem_of(case, scene))
    finally:
        _exit_now(1)


class CtrlCCase(unittest.TestCase):
    def check_complete(self, public, cases, never_wait):
        """A case is named after its call, and may add a situation after a space."""
        listed = {name.split()[0] for name in cases} | set(never_wait.split())
        self.assertEqual(public - listed, set(), "each public call needs a case, unless it waits for no other process")
        self.assertEqual(listed - public, set())

    def check(self, cases, at_once):
        """The variable CASE selects cases by a regular expression."""
        chosen = [(name, case) for name, case in cases.items() if re.search(os.environ.get("CASE", ""), name)]
        for first in range(0, len(chosen), at_once):
            self._check_together(chosen[first : first + at_once])

    def _check_together(self, cases):
        started = {}
        for name, case in cases:
            directory = tempfile.mkdtemp()  # The exit handlers of each child would remove a TemporaryDirectory.
            self.addCleanup(shutil.rmtree, directory, ignore_errors=True)
            started[name] = _start(case, directory), directory
        deadline = time.monotonic() + _SET_UP_S
        for name, (pid, directory) in started.items():
            with open(os.pidfd_open(pid)) as process:
                if not select.select([process], [], [], max(0, deadline - time.monotonic()))[0]:
                    os.kill(pid, signal.SIGUSR1)  # It logs where its set-up hangs.
                    time.sleep(1)
            with contextlib.suppress(ProcessLookupError):
                os.killpg(pid, signal.SIGKILL)
            with self.subTest(name):
                self.assertEqual(os.waitpid(pid, 0)[1], 0, Path(directory, "log").read_text())
