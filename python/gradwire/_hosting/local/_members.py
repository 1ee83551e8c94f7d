# SPDX-License-Identifier: MIT
"""Runs one member for each of a machine's usable devices, and observes how far they have come."""

import dataclasses
import signal
from collections.abc import Mapping, Sequence
from pathlib import Path

from ... import _finished
from ..._terminal import log
from ...errors import STOPPED
from ._machine import Machine, device_environments
from ._processes import Launch, Process, Processes, Takeover, inherited_environment


@dataclasses.dataclass(frozen=True)
class MemberStatus:
    """The state of all members of one machine."""

    code: int | None  # It is None while any of them runs.
    failure: int = 0  # This is the exit code of one that has failed.
    has_finished: bool = False  # One has reached the end of the run.
    is_main: bool = False  # It did so as the main member.
    has_saved: bool = False  # The main member has then exited with code 0.
    was_late: bool = False  # One was killed because it had missed the end. That is no failure.
    was_signalled: bool = False  # One has stopped, although neither this command nor the coordinator asked it to.

    @property
    def is_running(self) -> bool:
        return self.code is None

    @property
    def has_succeeded(self) -> bool:
        return self.code == 0 or (self.has_saved and not self.is_running)


def member_roles(directory: Path) -> list[str]:
    """Returns the role of each of a command's latest members that has reached the end of the run."""
    return [path.read_text() for path in directory.glob("finished-*")]


@dataclasses.dataclass
class _Member:
    process: Process
    launch: Launch
    marker: Path  # The member writes its role there at the end of the run.
    is_late: bool = False
    is_stopped: bool = False


class Members:
    def __init__(self, processes: Processes, directory: Path) -> None:
        """`directory` is private to this command."""
        self._processes, self._directory = processes, directory
        self._members: list[_Member] = []
        self._is_start_incomplete = False

    def reset(self) -> None:
        """Forgets the earlier members. Until `start` has returned, the new ones count as stopped."""
        self._members, self._is_start_incomplete = [], True
        for marker in self._directory.glob("finished-*"):
            marker.unlink()

    def _spawn(self, launch: Launch) -> Process:
        return self._processes.start(launch.command_line(), signal.SIGTERM, cwd=launch.folder, env=launch.environment)

    def start(
        self,
        launch: Launch,
        machine: Machine,
        devices: Sequence[int],
        variables: Mapping[str, str],
        takeover: Takeover | None,
    ) -> None:
        """`devices` has the indices of the machine's devices that get a member. Call `reset` first."""
        assert self._is_start_incomplete
        common = {**inherited_environment(), **launch.environment, **variables}
        for index, device in enumerate([devices[0] for _ in launch.own_devices] or devices):
            marker = self._directory / f"finished-{index}"
            _finished.prepare(marker)
            own = {"GRADWIRE_LOCAL_MEMBER": str(index), _finished.VARIABLE: str(marker)}
            own_launch = launch._replace(environment={**common, **device_environments(machine)[device], **own})
            if takeover and (process := takeover(device, launch.folder, own_launch.environment)):
                self._processes.adopt(process, signal.SIGTERM)
            else:
                process = self._spawn(own_launch)
            self._members.append(_Member(process, own_launch, marker))
        self._is_start_incomplete = False

    def _code(self, member: _Member) -> int | None:
        if member.is_late:
            return 0
        return STOPPED if member.is_stopped else self._processes.poll(member.process)

    def _was_signalled(self, member: _Member, code: int | None) -> bool:
        return code == STOPPED and not member.is_stopped and not _finished.dismissal_file(member.marker).exists()

    def status(self) -> MemberStatus:
        """Before `reset`, the roles are those of the earlier command's members."""
        # The codes are read first, so that a member that has exited is never seen without its role.
        codes = [self._code(member) for member in self._members]
        roles = member_roles(self._directory)
        failure = next((code for code in codes if code and code != STOPPED), 0)
        succeeded = [
            member for member, code in zip(self._members, codes, strict=True) if code == 0 and not member.is_late
        ]
        return MemberStatus(
            code=None
            if None in codes
            else failure or (STOPPED if STOPPED in codes or self._is_start_incomplete else 0),
            failure=failure,
            has_finished=bool(roles),
            is_main=_finished.MAIN in roles,
            has_saved=any(
                member.marker.exists() and member.marker.read_text() == _finished.MAIN for member in succeeded
            ),
            was_late=any(member.is_late for member in self._members),
            was_signalled=any(map(self._was_signalled, self._members, codes)),
        )

    def restart_failed(self) -> None:
        for member in self._members:
            code = self._code(member)
            if code not in (None, 0, STOPPED) or self._was_signalled(member, code):
                member.process = self._spawn(member.launch)

    def dismiss_late(self) -> None:
        for member in self._members:
            if self._code(member) is None and not member.marker.exists():
                log("the run has finished while this member was not taking part")
                self._processes.kill(member.process)
                member.is_late = True

    def stop(self, *others: Process) -> None:
        """Stops the other processes first. Members that were running count as stopped, whatever their exit code."""
        running = [member for member in self._members if self._code(member) is None]
        for member in running:
            member.is_stopped = True
        self._processes.stop([*others, *(member.process for member in running)])
