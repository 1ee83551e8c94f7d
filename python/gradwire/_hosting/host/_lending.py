# SPDX-License-Identifier: MIT
"""Lends a ticket's machines to a coordinator that writes the result and the checkpoints itself.

There is nothing to collect or to remember, so the job has no state machine: its outcome is the coordinator's exit code.
"""

import contextlib
import queue
import signal
import subprocess
from collections.abc import Sequence

from ..._terminal import log
from ...errors import STOPPED
from .._kind import Offer
from ..local._job_process import JobProcess
from ..local._processes import Launch, Process, Processes, ending_text, inherited_environment
from ..net._messages import Outcome
from ._listener import Listener
from ._roster import Roster

_QUOTED_LINES = 3
_OUTCOMES = {0: Outcome.FINISHED, STOPPED: Outcome.STOPPED}


class Lending:
    def __init__(self, listener: Listener, roster: Roster, processes: Processes, launch: Launch) -> None:
        """`launch` starts the host's own member."""
        self._listener, self._roster, self._processes, self._launch = listener, roster, processes, launch
        self._member: Process | None = None
        self._member_log = launch.folder / "member.log"  # Its lines would mix with the coordinator's progress.

    def run(self, command: Sequence[str], descriptors: Sequence[int], offer: Offer) -> int:
        name, verb, *arguments = command
        listener = self._listener
        port_fd = listener.coordinator_end.fileno()
        network = ["--listen", str(listener.address), "--token-file", str(listener.key_file), "--port-fd", str(port_fd)]
        code = JobProcess(self._processes, listener.ticket.run).run(
            [name, verb, *network, *arguments],
            [*descriptors, port_fd],
            on_ready=lambda: self._begin(offer),
            on_turn=self._turn,
        )
        self._roster.outcome = _OUTCOMES.get(code, Outcome.FAILED)
        return code

    def _turn(self) -> None:
        self._check_member()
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
