# SPDX-License-Identifier: MIT
"""Starts a machine's members and the coordinator, and makes sure that they end with the command."""
import contextlib
import errno
import os
import secrets
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import IO, Any, NamedTuple

from ..._memory_file import memory_file
from ..._shares import hard_link, lock_file, replace_record

POLL_S = 0.1
_HANDOVER_S = 150  # a member that stops may take 120 s to hand over its state
_LAUNCHER = ("RANK", "LOCAL_RANK", "WORLD_SIZE", "LOCAL_WORLD_SIZE", "MASTER_ADDR", "MASTER_PORT")
TICKET_VARIABLE = "GRADWIRE_TICKET"

Process = subprocess.Popen[bytes]
# Takes a device's index, a folder and an environment. Returns a process that has now become that member, if it has one.
Takeover = Callable[[int, Path, Mapping[str, str]], Process | None]


class Launch(NamedTuple):
    command: list[str]
    folder: Path
    environment: dict[str, str]
    variable_options: Mapping[str, str] = {}  # The program takes the value of each variable as an option instead.
    # The program finds its device itself, and runs once for each of these. Without any, it runs for the machine's.
    own_devices: Sequence[str] = ()
    is_required: bool = False  # A job that lends machines fails if the program cannot start on the host.

    def command_line(self) -> list[str]:
        pairs = [(option, self.environment[variable]) for variable, option in self.variable_options.items()]
        return [*self.command, *(word for pair in pairs for word in pair)]


def try_lock(directory: Path) -> IO[str] | None:
    """Makes the directory private, and this process its only user while the file is open."""
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    file = (directory / "lock").open("w")
    if not lock_file(file):
        file.close()
        return None
    return file


def write_private(path: Path, text: str) -> None:
    partial = path.with_name(f"{path.name}.partial")
    with open(os.open(partial, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w") as file:
        file.write(text)
        file.flush()
        os.fsync(file.fileno())
    replace_record(partial, path)


def write_record(path: Path, text: str) -> None:
    """Is `write_private` for a file that must also change on a full disk. The text may get trailing spaces.

    A spare file keeps the blocks for the next version. That does not help where every write is a copy, as on Btrfs.
    """
    spare, previous = path.with_name(f"{path.name}.spare"), path.with_name(f"{path.name}.previous")
    try:
        write_private(path, text)
    except OSError as error:
        if error.errno not in (errno.ENOSPC, errno.EDQUOT) or not spare.exists():
            raise
        with spare.open("r+") as file:
            file.write(text.ljust(spare.stat().st_size))
            file.flush()
            os.fsync(file.fileno())
        with contextlib.suppress(OSError):
            previous.unlink(missing_ok=True)
            hard_link(path, previous)
        replace_record(spare, path)
        with contextlib.suppress(OSError):
            previous.replace(spare)
        return
    with contextlib.suppress(OSError):
        if not spare.exists() or spare.stat().st_size < len(text):
            write_private(spare, " " * 2 * len(text))


def inherited_environment() -> dict[str, str]:
    """Returns those of the command's variables that a member gets."""
    inherited = {name: value for name, value in os.environ.items() if name not in (*_LAUNCHER, TICKET_VARIABLE)}
    if search := inherited.get("PYTHONPATH"):  # a relative entry would be searched among the received files
        inherited["PYTHONPATH"] = os.pathsep.join(map(os.path.abspath, search.split(os.pathsep)))
    return inherited


class Processes:
    """A child normally has a session of its own, so Ctrl-C reaches only this process, which passes it on once."""

    def __init__(self, lock: IO[str] | None = None) -> None:
        """The lock stays held until all children have ended, even if this process is killed."""
        self._keeper = subprocess.Popen([sys.executable, "-I", "-S", Path(__file__).with_name("_keeper.py")],
                                        stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, bufsize=0,
                                        pass_fds=[lock.fileno()] if lock else [], start_new_session=True)
        self._running: dict[Process, int] = {}  # Each has its target for kill(2).

    def _tell_keeper(self, target: int | str, number: int) -> None:
        assert self._keeper.stdin
        with contextlib.suppress(BrokenPipeError):
            self._keeper.stdin.write(f"{target} {number:d}\n".encode())

    def start(self, command: Sequence[str | Path], if_orphaned: int, *, uses_terminal: bool = False,
              **options: Any) -> Process:
        """A child that `uses_terminal` stays in this process group, and must itself end whatever it starts."""
        options.setdefault("stdin", subprocess.DEVNULL)
        # This process may be killed or interrupted before it knows the child's ID. The keeper then finds the child by
        # an empty file, which it has had open since the fork.
        mark = f"gradwire-child-{secrets.token_hex(8)}"
        with open(memory_file(mark), "rb") as marker:
            self._tell_keeper(mark, if_orphaned)
            options["pass_fds"] = [*options.get("pass_fds", ()), marker.fileno()]
            process = subprocess.Popen(command, start_new_session=not uses_terminal, **options)
        self.adopt(process, if_orphaned, has_session=not uses_terminal)
        self._tell_keeper(mark, 0)
        return process

    def adopt(self, process: Process, if_orphaned: int, *, has_session: bool = True) -> Process:
        """The process must be a child."""
        self._running[process] = -process.pid if has_session else process.pid
        self._tell_keeper(self._running[process], if_orphaned)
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
                os.kill(self._running[process], signal.SIGKILL)
            self._tell_keeper(self._running.pop(process), 0)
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


def ending_text(code: int) -> str:
    return f"was killed by signal {-code}" if code < 0 else f"failed with exit code {code}"
