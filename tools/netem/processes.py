# SPDX-License-Identifier: MIT
"""Finds the processes of a network, and ends them.

A process belongs to a network if it is in one of its namespaces, as a daemon still is, or if it has inherited the
network's variable, as one that made a namespace of its own still has. Process IDs and namespace numbers are reused,
so both are only compared while a descriptor keeps them from changing hands.
"""

import contextlib
import ctypes
import fcntl
import os
import select
import signal
import termios
import time
from collections.abc import Collection, Mapping
from pathlib import Path

from links import Failure

GRACE = 10.0  # seconds that the other nodes have to end after the first one
PATIENCE = 3.0  # seconds between SIGTERM and SIGKILL
# Conda's Python has no wrappers for these. The numbers are the same on x86-64 and AArch64.
_SYS_PIDFD_SEND_SIGNAL, _SYS_PIDFD_OPEN = 424, 434


def started(pid: int) -> int | None:
    """Returns when a process was started, in the kernel's ticks, or None if it has ended."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
    except OSError:
        return None
    return None if fields[0] in b"ZX" else int(fields[19])


def check_grace(seconds: float) -> None:
    if not seconds >= 0:
        raise Failure(f"--grace {seconds:g}: expected seconds, at least 0, or inf", 2)


def split_commands(words: list[str]) -> tuple[list[str], list[list[str]]]:
    """Returns the words before the first --, and the command after each."""
    groups: list[list[str]] = [[]]
    for word in words:
        if word == "--":
            groups.append([])
        else:
            groups[-1].append(word)
    if [] in groups[1:]:
        raise Failure("empty command after --", 2)
    return groups[0], groups[1:]


def bound_to_us(signal_name: str) -> list[str]:
    """Returns the prefix of a command that gets a signal when this process ends, or does not start if it has."""
    return [
        "setpriv",
        "--pdeathsig",
        signal_name,
        "--",
        "sh",
        "-c",
        'test "$PPID" = "$0" && exec "$@"',
        str(os.getpid()),
    ]


def leave_terminal() -> None:
    """Gives a new child its own process group and no terminal, which would stop it if it asked for input.

    setsid does both, but a new session is a new scheduler autogroup, with a share of the CPU that ignores `nice`.
    """
    os.setpgid(0, 0)
    with contextlib.suppress(OSError):  # there may be no terminal
        terminal = os.open("/dev/tty", os.O_RDONLY | os.O_NONBLOCK)  # exec closes it
        fcntl.ioctl(terminal, termios.TIOCNOTTY)


def _syscall(*arguments: int) -> int:
    result: int = ctypes.CDLL(None, use_errno=True).syscall(*map(ctypes.c_long, arguments))
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


class Process:
    """A process by its ID and start time. A later one with the same ID is left alone."""

    def __init__(self, pid: int, start: int | None) -> None:
        self.pid, self.start = pid, start

    def is_running(self) -> bool:
        return self.start is not None and started(self.pid) == self.start

    def _open(self, stack: contextlib.ExitStack) -> int | None:
        try:
            handle = _syscall(_SYS_PIDFD_OPEN, self.pid, 0)
        except OSError:
            return None
        stack.callback(os.close, handle)
        return handle if self.is_running() else None

    def send(self, number: int) -> None:
        with contextlib.ExitStack() as stack, contextlib.suppress(ProcessLookupError, PermissionError):
            if (handle := self._open(stack)) is not None:
                _syscall(_SYS_PIDFD_SEND_SIGNAL, handle, number, 0, 0)
                _syscall(_SYS_PIDFD_SEND_SIGNAL, handle, signal.SIGCONT, 0, 0)  # it may be stopped

    def wait(self, seconds: float | None) -> bool:
        """Returns whether it has ended."""
        with contextlib.ExitStack() as stack:
            handle = self._open(stack)
            return handle is None or bool(select.select([handle], [], [], seconds)[0])

    def end(self) -> None:
        self.send(signal.SIGTERM)
        if not self.wait(PATIENCE):
            self.send(signal.SIGKILL)
            self.wait(PATIENCE)


class Members:
    """The processes of one network, without the caller."""

    def __init__(self, namespaces: Collection[int], variable: str, noted: Mapping[int, int], spared: int) -> None:
        """The descriptors in `namespaces` must stay open. `noted` has start times by process ID."""
        self._namespaces = {f"net:[{os.fstat(descriptor).st_ino}]" for descriptor in namespaces}
        self._setting = f"{variable}=1".encode() if variable else None
        self._noted, self._spared = noted, {spared, os.getpid()}

    def _includes(self, pid: int, start: int) -> bool:
        if self._noted.get(pid) == start or str(Path(f"/proc/{pid}/ns/net").readlink()) in self._namespaces:
            return True
        return self._setting in Path(f"/proc/{pid}/environ").read_bytes().split(b"\0")

    def _find(self) -> list[tuple[Process, str]]:
        found = []
        for folder in Path("/proc").glob("[0-9]*"):
            pid = int(folder.name)
            start = started(pid)
            with contextlib.suppress(OSError):  # it has ended, or belongs to a different user
                if start is not None and pid not in self._spared and self._includes(pid, start):
                    found.append((Process(pid, start), (folder / "comm").read_text(errors="replace").strip()))
        return found

    def end(self) -> dict[int, str]:
        """Ends them, and those that they start meanwhile. Returns their names by process ID."""
        names: dict[int, str] = {}
        kill_at = time.monotonic() + PATIENCE
        # One search can miss a process that forks and exits during it.
        while found := self._find() or self._find():
            now = time.monotonic()
            for process, name in found:
                if now >= kill_at:
                    process.send(signal.SIGKILL)
                elif process.pid not in names:
                    process.send(signal.SIGTERM)
                names[process.pid] = name
            if now >= kill_at + PATIENCE:
                break  # the rest are stuck in the kernel, and die when they return from it
            first, _ = found[0]
            first.wait(kill_at - now if now < kill_at else PATIENCE)
        return names
