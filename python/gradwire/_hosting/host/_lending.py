# SPDX-License-Identifier: MIT
"""Lends a ticket's machines to a coordinator that writes the result and the checkpoints itself.

There is nothing to collect or to remember, so the job has no state machine: its outcome is the coordinator's exit code.
"""

import contextlib
import queue
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path

from ..._terminal import log
from ...errors import STOPPED, PeerError
from .._kind import Offer
from ..local._job_process import JobProcess
from ..local._processes import Launch, Process, Processes, ending_text, inherited_environment
from ..net._messages import Outcome
from ._listener import Listener
from ._roster import Roster

_QUOTED_LINES = 3
_NOT_STARTED = 3  # a member's exit code
_OUTCOMES = {0: Outcome.FINISHED, STOPPED: Outcome.STOPPED}


class Lending:
    def __init__(self, listener: Listener, roster: Roster, processes: Processes, launch: Launch) -> None:
        """`launch` starts the host's own members."""
        self._listener, self._roster, self._processes, self._launch = listener, roster, processes, launch
        self._members: dict[Path, Process] = {}  # by their logs, whose lines would mix with the coordinator's progress
        self._job = JobProcess(processes, listener.ticket.run)
        self._refusal = ""

    def run(self, command: Sequence[str], descriptors: Sequence[int], offer: Offer) -> int:
        name, verb, *arguments = command
        listener = self._listener
        port_fd = listener.coordinator_end.fileno()
        network = ["--listen", str(listener.address), "--token-file", str(listener.key_file), "--port-fd", str(port_fd)]
        code = self._job.run(
            [name, verb, *network, *arguments],
            [*descriptors, port_fd],
            on_ready=lambda: self._begin(offer),
            on_turn=self._turn,
        )
        if self._refusal and code != 0:
            self._roster.outcome = Outcome.FAILED
            raise PeerError(self._refusal)
        self._roster.outcome = _OUTCOMES.get(code, Outcome.FAILED)
        return code

    def _turn(self) -> None:
        self._check_members()
        with contextlib.suppress(queue.Empty):
            while True:
                self._roster.events.get_nowait()  # None of them needs a decision.

    def _begin(self, offer: Offer) -> None:
        """The coordinator has accepted its input. A job that fails before this starts no process on any machine."""
        self._roster.offer = offer
        variables = {
            **inherited_environment(),
            **self._launch.environment,
            "GRADWIRE_JOIN": str(self._listener.local_address()),
            "GRADWIRE_KEY_FILE": str(self._listener.key_file),
        }
        for index in range(max(len(self._launch.own_devices), 1)):
            path = self._launch.folder / (f"member-{index}.log" if index else "member.log")
            with path.open("w") as output:
                self._members[path] = self._processes.start(
                    self._launch._replace(environment=variables).command_line(),
                    signal.SIGKILL,
                    env=variables,
                    stdout=output,
                    stderr=subprocess.STDOUT,
                )

    def _check_members(self) -> None:
        for path, member in list(self._members.items()):
            if not (code := self._processes.poll(member)):
                continue
            del self._members[path]
            lines = path.read_text(errors="replace").splitlines()[-_QUOTED_LINES:]
            if code == _NOT_STARTED and self._launch.is_required and lines:
                self._refusal = f"the node on this machine has not started: {lines[-1].removeprefix('gradwire-node: ')}"
                self._job.stop()
                return
            log("\n  | ".join([f"the node on this machine {ending_text(code)}; the job is left to the others", *lines]))
