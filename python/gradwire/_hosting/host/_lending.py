# SPDX-License-Identifier: MIT
"""Lends a ticket's machines to a coordinator that writes the result and the checkpoints itself.

There is nothing to collect or to remember, so the job has no state machine: its outcome is the coordinator's exit code.
"""

import contextlib
import os
import queue
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path

from ..._native import program
from ..._terminal import log
from ...errors import STOPPED
from .._kind import Offer
from ..local._processes import Launch, Process, Processes, ending_text, inherited_environment
from ..local._session import SESSION
from ..net._messages import Outcome
from ._listener import Listener
from ._roster import Roster

_POLL_S = 0.03
_PATH_MAX = 4096  # A pipe delivers that much in one piece.
_QUOTED_LINES = 3
_OUTCOMES = {0: Outcome.FINISHED, STOPPED: Outcome.STOPPED}


class Lending:
    def __init__(self, listener: Listener, roster: Roster, processes: Processes, launch: Launch) -> None:
        """`launch` starts the host's own member."""
        self._listener, self._roster, self._processes, self._launch = listener, roster, processes, launch
        self._member: Process | None = None
        self._member_log = launch.folder / "member.log"  # Its lines would mix with the coordinator's progress.

    def run(self, command: Sequence[str], descriptors: Sequence[int], offer: Offer) -> int:
        SESSION.note_run(self._listener.ticket.run, None, lambda: "running" if self._roster.offer else "preparing")
        ready, announcing = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        with open(ready, "rb", buffering=0) as announcement, open(announcing, "wb"):
            coordinator = self._start_coordinator(command, descriptors, announcing)
            # The coordinator decides what a first and a second request mean.
            with SESSION.collecting_stops() as stops:
                while (code := self._processes.poll(coordinator)) is None:
                    if stops:
                        stops.pop()
                        self._processes.terminate(coordinator)
                    if directory := announcement.read(_PATH_MAX):
                        self._begin(offer, os.fsdecode(directory.rstrip(b"\0")))
                    self._check_member()
                    with contextlib.suppress(queue.Empty):
                        self._roster.events.get(timeout=_POLL_S)  # None of them needs a decision.
                return self._end(code)

    def _start_coordinator(self, command: Sequence[str], descriptors: Sequence[int], ready_fd: int) -> Process:
        name, verb, *arguments = command
        listener = self._listener
        port_fd = listener.coordinator_end.fileno()
        network = ["--listen", str(listener.address), "--token-file", str(listener.key_file)]
        return self._processes.start(
            [name, verb, *network, "--port-fd", str(port_fd), "--ready-fd", str(ready_fd), *arguments],
            signal.SIGKILL,  # Without this process it reaches no machine. The same command then continues its job.
            executable=program("coordinator"),
            stdin=None,  # It is inherited, because an argument may be /dev/stdin.
            pass_fds=[*descriptors, port_fd, ready_fd],
        )

    def _begin(self, offer: Offer, directory: str) -> None:
        """The coordinator has accepted its input. A job that fails before this starts no process on any machine."""
        if directory:
            SESSION.note_coordinator_directory(Path(directory))
            SESSION.note_coordinator(is_running=True)
        self._roster.offer = offer
        variables = {
            **inherited_environment(),
            **self._launch.environment,
            "GRADWIRE_JOIN": str(self._listener.local_address()),
            "GRADWIRE_KEY_FILE": str(self._listener.key_file),
        }
        with self._member_log.open("w") as output:
            self._member = self._processes.start(
                self._launch._replace(environment=variables).command_line(),
                signal.SIGKILL,
                env=variables,
                stdout=output,
                stderr=subprocess.STDOUT,
            )

    def _check_member(self) -> None:
        if self._member and (code := self._processes.poll(self._member)):
            self._member = None
            lines = self._member_log.read_text(errors="replace").splitlines()[-_QUOTED_LINES:]
            log("\n  | ".join([f"the node on this machine {ending_text(code)}; the job is left to the others", *lines]))

    def _end(self, code: int) -> int:
        SESSION.note_stopping()
        SESSION.note_coordinator(is_running=False)
        if code == -signal.SIGTERM:  # It had not yet begun to handle signals.
            code = STOPPED
        elif code < 0:
            log(f"error: the coordinator {ending_text(code)}")
            code = 1
        self._roster.outcome = _OUTCOMES.get(code, Outcome.FAILED)
        return code
