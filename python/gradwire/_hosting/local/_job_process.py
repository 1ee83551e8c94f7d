# SPDX-License-Identifier: MIT
"""Runs the coordinator of a built-in job under this command's session, for --pool and --hosts alike.

The session outlives its terminal and answers `gradwire status` and `stop`. The coordinator inherits the ignored SIGHUP,
gets each request to stop, and alone decides what to save. If this process is killed, so is the coordinator, whose nodes
then end.
"""

import contextlib
import os
import select
import signal
from collections.abc import Callable, Sequence
from pathlib import Path

from ..._native import program
from ..._terminal import log
from ...errors import STOPPED
from ._processes import Process, Processes, ending_text
from ._session import SESSION

_POLL_MS = 30
_PATH_MAX = 4096  # A pipe delivers that much in one piece.
_STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGUSR2)


class JobProcess:
    def __init__(self, processes: Processes, run: str | None = None) -> None:
        """`run` is the identity in the job's ticket."""
        self._processes, self._run = processes, run
        self._is_ready = False
        self._has_passed_on_stop = False
        self._coordinator: Process | None = None

    def run(
        self,
        command: Sequence[str],
        descriptors: Sequence[int],
        *,
        uses_terminal: bool = False,
        on_ready: Callable[[], None] = lambda: None,
        on_turn: Callable[[], None] = lambda: None,
    ) -> int:
        """Returns the command's exit code.

        `command` starts with the name under which the coordinator runs, which inherits the descriptors. `on_ready` is
        called when it has accepted its input and nodes can join, and `on_turn` many times a second.
        """
        name, verb, *arguments = command
        SESSION.note_run(self._run, None, lambda: "running" if self._is_ready else "preparing")
        ready, announcing = os.pipe()
        with open(ready, "rb", buffering=0) as announcement, open(announcing, "wb"):
            poller = select.poll()
            poller.register(announcement, select.POLLIN)
            coordinator = self._coordinator = self._processes.start(
                [name, verb, "--ready-fd", str(announcing), *arguments],
                signal.SIGKILL,  # The same command then continues the job, as after any crash.
                uses_terminal=uses_terminal,
                executable=program("coordinator"),
                stdin=None,  # It is inherited, because an argument may be /dev/stdin.
                pass_fds=[*descriptors, announcing],
            )
            with SESSION.passing_on_stops(lambda: self._pass_on_stop(coordinator)):
                while (code := self._processes.poll(coordinator)) is None:
                    if poller.poll(_POLL_MS):
                        self._note_ready(os.fsdecode(announcement.read(_PATH_MAX).rstrip(b"\0")))
                        on_ready()
                    on_turn()
                return self._end(code)

    def stop(self) -> None:
        """Asks the coordinator to save its work and exit. Call it from `on_turn`."""
        assert self._coordinator
        if not self._has_passed_on_stop:
            self._pass_on_stop(self._coordinator)

    def _pass_on_stop(self, coordinator: Process) -> None:
        """The terminal, a service manager or `gradwire-coordinator stop` may already have asked the coordinator.

        The first request therefore uses the signal that never forces an exit without saving.
        """
        number = signal.SIGTERM if self._has_passed_on_stop else signal.SIGUSR2
        self._has_passed_on_stop = True
        if coordinator.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(coordinator.pid, number)

    def _note_ready(self, directory: str) -> None:
        self._is_ready = True
        if directory:
            SESSION.note_coordinator_directory(Path(directory))
            SESSION.note_coordinator(is_running=True)

    def _end(self, code: int) -> int:
        SESSION.note_stopping()
        SESSION.note_coordinator(is_running=False)
        if -code in _STOP_SIGNALS:  # It had not yet begun to handle signals.
            return STOPPED
        if code < 0:
            log(f"error: the coordinator {ending_text(code)}")
            return 1
        return code
