# SPDX-License-Identifier: MIT
"""The events and actions that the state machines of the host and of a joiner have in common."""

from dataclasses import dataclass
from enum import StrEnum, auto


class Activity(StrEnum):
    IDLE = auto()
    WORKING = auto()  # At least one member runs.
    HOLDING = auto()  # The members have succeeded, and the host has not yet confirmed their files.


@dataclass(frozen=True)
class Report:
    """A joiner's whole state, which it sends on each new connection and after each change."""

    activity: Activity
    has_finished: bool = False  # A member has reached the end of the run.
    is_main: bool = False  # It did so as the main member.
    has_files: bool = False


@dataclass(frozen=True)
class Tick:
    """The event that only time has passed."""


@dataclass(frozen=True)
class Interrupted:
    """The event that the user, a signal or an error ends the command."""


@dataclass(frozen=True)
class Log:
    text: str


@dataclass(frozen=True)
class DismissLateMembers:
    """Kills the members that were absent at the end of the run, and would wait for its coordinator for ever."""


@dataclass(frozen=True)
class StopMembers:
    """Lets the members write their checkpoints, and waits for them. A `MemberStatus` follows."""


LATE_S = 5  # After the run's end, a member has this long to note that it was there.
