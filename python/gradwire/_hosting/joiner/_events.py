# SPDX-License-Identifier: MIT
"""The events that a joiner's state machine takes, and the actions that it returns."""

from dataclasses import dataclass

from .._events import DismissLateMembers, Interrupted, Log, Report, StopMembers, Tick
from .._kind import Offer
from .._phase import JoinerPhase
from ..local._members import MemberStatus
from ..net._messages import Outcome


@dataclass(frozen=True)
class Connected:
    attempt: str  # It identifies the host's command.
    route: str  # It tells the user where and how the host was reached.


@dataclass(frozen=True)
class ConnectionLost:
    advice: str = ""


@dataclass(frozen=True)
class JobOffered:
    offer: Offer


@dataclass(frozen=True)
class JobFetched:
    """The files of the offered job are here, and the user has accepted it."""


@dataclass(frozen=True)
class Ended:
    outcome: Outcome


@dataclass(frozen=True)
class ReportNoted:
    pass


@dataclass(frozen=True)
class ResultListed:
    file_count: int


@dataclass(frozen=True)
class FilesRequested:
    pass


@dataclass(frozen=True)
class Released:
    pass


Event = (
    Connected
    | ConnectionLost
    | JobOffered
    | JobFetched
    | Ended
    | ReportNoted
    | ResultListed
    | FilesRequested
    | Released
    | MemberStatus
    | Interrupted
    | Tick
)


@dataclass(frozen=True)
class Store:
    phase: JoinerPhase


@dataclass(frozen=True)
class FetchJob:
    """`JobFetched` follows, unless the run or the connection ends first."""

    offer: Offer


@dataclass(frozen=True)
class StartMembers:
    offer: Offer


@dataclass(frozen=True)
class RestartFailedMembers:
    pass


@dataclass(frozen=True)
class SendFailure:
    code: int


@dataclass(frozen=True)
class ListResult:
    """`ResultListed` follows."""


@dataclass(frozen=True)
class Deliver:
    pass


@dataclass(frozen=True)
class Clean:
    """Removes the files that the host has. If the run has finished, this machine never joins it again."""

    is_run_finished: bool


@dataclass(frozen=True)
class Exit:
    code: int
    has_lost_host: bool = False


Action = (
    Store
    | FetchJob
    | StartMembers
    | RestartFailedMembers
    | DismissLateMembers
    | StopMembers
    | Report
    | SendFailure
    | ListResult
    | Deliver
    | Clean
    | Log
    | Exit
)
