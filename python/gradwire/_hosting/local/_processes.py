# SPDX-License-Identifier: MIT
"""Starts a machine's members and the coordinator, and makes sure that they end with the command."""
import contextlib
import fcntl
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import IO, Any

from ... import _finished
from ..._terminal import log
from ...errors import STOPPED
from ._machine import Machine, device_environments

POLL_S = 0.1
_HANDOVER_S = 150  # a member that stops may take 120 s to hand over its state
_LATE_S = 5  # after the run's end, for a member to note that it was there
_LAUNCHER = ("RANK", "LOCAL_RANK", "WORLD_SIZE", "LOCAL_WORLD_SIZE", "MASTER_ADDR", "MASTER_PORT")
TICKET_VARIABLE = "GRADWIRE_TICKET"

Process = subprocess.Popen[bytes]
# Takes a device's index, a folder and an environment. Returns a process that has now become that member, if it has one.
Takeover = Callable[[int, Path, Mapping[str, str]], Process | None]


def try_lock(directory: Path) -> IO[str] | None:
    """Makes the directory private, and this process its only user while the file is open."""
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    file = (directory / "lock").open("w")
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        file.close()
        return None
    return file


def write_private(path: Path, text: str) -> None:
    partial = path.with_name(f"{path.name}.partial")
    with open(os.open(partial, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w") as file:
        file.write(text)
        file.flush()
        os.fsync(file.fileno())
    partial.replace(path)


def member_endings(directory: Path) -> list[str]:
    """Returns the role of each of a command's latest members that has reached the end of the run."""
    return [path.read_text() for path in directory.glob("finished-*")]


def inherited_environment() -> dict[str, str]:
    """Returns those of the command's variables that a member gets."""
    inherited = {name: value for name, value in os.environ.items() if name not in (*_LAUNCHER, TICKET_VARIABLE)}
    if search := inherited.get("PYTHONPATH"):  # a relative entry would be searched among the received files
        inherited["PYTHONPATH"] = os.pathsep.join(map(os.path.abspath, search.split(os.pathsep)))
    return inherited


class Processes:
    """Each child has a session of its own, so Ctrl-C reaches only this process, which passes it on once."""

    def __init__(self, lock: IO[str]) -> None:
        """The lock stays held until all children have ended, even if this process is killed."""
        self._keeper = subprocess.Popen([sys.executable, "-I", "-S", Path(__file__).with_name("_keeper.py")],
                                        stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, bufsize=0,
                                        pass_fds=[lock.fileno()], start_new_session=True)
        self._running: list[Process] = []

    def _tell_keeper(self, process: Process, number: int) -> None:
        assert self._keeper.stdin
        with contextlib.suppress(BrokenPipeError):
            self._keeper.stdin.write(f"{process.pid} {number:d}\n".encode())

    def start(self, command: Sequence[str | Path], if_orphaned: int, **options: Any) -> Process:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, start_new_session=True, **options)
        return self.adopt(process, if_orphaned)

    def adopt(self, process: Process, if_orphaned: int) -> Process:
        """The process must be a child with a session of its own."""
        self._running.append(process)
        self._tell_keeper(process, if_orphaned)
        return process

    def poll(self, process: Process) -> int | None:
        """The exit code. Whatever the child has left running ends with it."""
        # Until the child is reaped, no different process can get the number of its group.
        if process in self._running and os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT):
            self.kill(process)
        return process.returncode

    def terminate(self, process: Process) -> None:
        if self.poll(process) is None:
            os.kill(process.pid, signal.SIGTERM)

    def kill(self, process: Process) -> None:
        if process in self._running:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            self._tell_keeper(process, 0)
            self._running.remove(process)
            process.wait()

    def stop(self, processes: Sequence[Process]) -> None:
        """Lets them write their checkpoints. A second Ctrl-C kills them."""
        deadline = time.monotonic() + _HANDOVER_S
        try:
            for process in processes:
                self.terminate(process)
            while None in [self.poll(process) for process in processes] and time.monotonic() < deadline:
                time.sleep(POLL_S)
        finally:
            for process in processes:
                self.kill(process)

    def close(self) -> None:
        for process in list(self._running):
            self.kill(process)
        self._keeper.communicate()


class Members:
    """One process for each of the machine's usable devices."""

    def __init__(self, processes: Processes, directory: Path, takeover: Takeover | None = None) -> None:
        """`directory` is private to this command."""
        self._processes, self._directory, self._takeover = processes, directory, takeover
        self.all: list[Process] = []
        self._late: list[Process] = []
        self._stopped: list[Process] = []
        self._late_time: float | None = None

    def _marker(self, index: int) -> Path:
        return self._directory / f"finished-{index}"

    def start(self, command: Sequence[str | Path], folder: Path, machine: Machine, added: Mapping[str, str],
              devices: Sequence[int]) -> None:
        """`devices` has the indices of the machine's devices that get a member."""
        inherited = inherited_environment()
        self.all, self._late, self._late_time = [], [], None
        environments = device_environments(machine)
        for marker in self._directory.glob("finished-*"):
            marker.unlink()
        for index, device in enumerate(devices):
            own = {"GRADWIRE_LOCAL_MEMBER": str(index), _finished.VARIABLE: str(self._marker(index))}
            environment = {**inherited, **added, **environments[device], **own}
            if self._takeover and (process := self._takeover(device, folder, environment)):
                self.all.append(self._processes.adopt(process, signal.SIGTERM))
            else:
                self.all.append(self._processes.start(command, signal.SIGTERM, cwd=folder, env=environment))

    def note_run_finished(self) -> None:
        """Members that have not taken part in the end are killed soon."""
        self._late_time = self._late_time or time.monotonic() + _LATE_S

    def _codes(self) -> list[int | None]:
        if self._late_time and time.monotonic() > self._late_time:
            for index, process in enumerate(self.all):
                if self._processes.poll(process) is None and not self._marker(index).exists():
                    log("the run has finished while this member was not taking part")
                    self._processes.kill(process)
                    self._late.append(process)
        return [STOPPED if process in self._stopped else self._processes.poll(process)
                for process in self.all if process not in self._late]

    def failure(self) -> int:
        """The exit code of a member that has failed, or 0."""
        return next((code for code in self._codes() if code not in (None, 0, STOPPED) and code), 0)

    def exit_code(self) -> int | None:
        """None while any runs."""
        codes = self._codes()
        return None if None in codes else self.failure() or (STOPPED if STOPPED in codes else 0)

    def stop(self) -> None:
        """Those that were running count as stopped, whatever their exit code."""
        running = [process for process in self.all if self._processes.poll(process) is None]
        self._processes.stop(running)
        self._stopped += running


def ending_text(code: int) -> str:
    return f"was killed by signal {-code}" if code < 0 else f"failed with exit code {code}"
