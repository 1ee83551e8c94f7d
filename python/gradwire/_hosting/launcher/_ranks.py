# SPDX-License-Identifier: MIT
"""Passes the ticket from rank 0 to the other ranks, and in the end its exit code.

DESIGN: this uses a port and a key of its own, so the run is an ordinary one, with its stored ticket or its pool. The
other ranks exit after rank 0, because most launchers kill all ranks as soon as one has failed.
"""

import contextlib
import dataclasses
import threading
import time
from collections.abc import Callable
from pathlib import Path

from ..._terminal import log
from ...errors import STOPPED, Error, InputError, PeerError
from .._kind import JobKind
from ..host._host import Host
from ..host._options import HostOptions
from ..host._roster import MACHINES_MAX
from ..joiner._command import join
from ..joiner._options import JoinOptions
from ..local._processes import POLL_S
from ..local._session import SESSION
from ..net._dialling import NotReached, reach
from ..net._inspection import temporary_key_file
from ..net._link import Link, Server
from ..net._messages import Disconnected, Message, declare_messages
from ..net._ticket import ANY_RUN, Address, Ticket
from ._placement import Placement, take_share_of_machine
from ._secret import shared_key

_ARRIVAL_S = 300  # All ranks must have started within this time.
_FAREWELL_S = 15  # Rank 0 and a rank that has failed wait this long for each other.
_RETURN_S = 120  # A rank must not keep its allocation for a day after rank 0 has died.
_NO_SIZE_LIMIT = 1 << 62

OnOpen = Callable[[Host], None]
# Takes the options and a function to call with the open host. It logs any error, and returns the exit code.
RunHost = Callable[[HostOptions, OnOpen], int]

declare_messages({"rank": {"rank": int, "command": str}, "ticket": {"word": str}, "exit": {"code": int}})


class _FirstRank:
    def __init__(self, placement: Placement, command: str) -> None:
        self._placement, self._command = placement, command
        self._host: Host | None = None
        self._code: int | None = None
        self._arrived, self._gone = {0}, {0}
        self._problem = ""

    def _give_up(self, problem: str) -> None:
        """Once the run has taken a step, it goes on without that rank."""
        if self._code is None and not self._problem and not (self._host and self._host.has_taken_steps()):
            self._problem = problem
            SESSION.stop()

    def _check_arrivals(self) -> None:
        if missing := sorted(set(range(self._placement.size)) - self._arrived):
            self._give_up(f"rank {missing[0]} has not reached {self._placement.address} in {_ARRIVAL_S} s")

    def _serve(self, link: Link) -> None:
        first = link.receive("rank")
        rank, has_ticket = first["rank"], False
        self._arrived.add(rank)
        is_same = first["command"] == self._command
        if not is_same:
            self._give_up(f"rank {rank} has different arguments; for a run on each rank, add --ignore-launcher")
        try:
            while self._code is None:
                if self._host and is_same and not has_ticket:
                    link.send("ticket", word=self._ticket_for_ranks(self._host).word())
                    has_ticket = True
                if link.poll(POLL_S, "exit"):
                    self._give_up(f"rank {rank} has failed before the first step, and its output shows why")
                    return
            link.send("exit", code=self._code)
            link.receive()  # The rank closes the connection once it has read that.
        finally:
            self._gone.add(rank)

    def _ticket_for_ranks(self, host: Host) -> Ticket:
        """The ranks already reach this machine by the launcher's name for it."""
        name = self._placement.address.host if host.address.is_wildcard() else host.address.host
        return host.ticket._replace(addresses=[host.address._replace(host=name)])

    def _on_open(self, host: Host) -> None:
        self._host = host

    def run(self, options: HostOptions, run_host: RunHost, key_file: Path) -> int:
        address = self._placement.address
        listen = address if self._placement.is_one_machine else Address("", address.port)
        try:
            server = Server(str(listen), key_file, self._serve)
        except Error as error:
            raise PeerError(
                f"cannot listen for the other ranks at port {address.port} ({error}); set MASTER_PORT"
            ) from None
        watchdog = threading.Timer(_ARRIVAL_S, self._check_arrivals)
        with contextlib.closing(server):
            watchdog.start()
            try:
                code = run_host(
                    dataclasses.replace(options, nodes=max(options.nodes, self._placement.size)), self._on_open
                )
            except KeyboardInterrupt:
                code = STOPPED
            finally:
                watchdog.cancel()
            if self._problem:
                log(f"error: {self._problem}")
            self._code = 3 if self._problem else code
            deadline = time.monotonic() + _FAREWELL_S
            while len(self._gone) < self._placement.size and time.monotonic() < deadline:
                time.sleep(POLL_S)
        return self._code


def _await(link: Link, *expected: str) -> Message:
    """Rank 0 shows what it is doing meanwhile, and the connection ends with it."""
    while not (message := link.poll(POLL_S, *expected)):
        pass
    return message


def _join_and_exit(link: Link, ticket: Ticket, kind: JobKind) -> int:
    addresses = [str(address) for address in ticket.addresses]
    try:
        code = join(ticket, JoinOptions(max_size=_NO_SIZE_LIMIT, addresses=addresses, return_s=_RETURN_S), [kind])
    except (Error, OSError) as error:
        log(f"error: {error}")
        code = 1
    with contextlib.suppress(Disconnected):
        ending = _await(link, "exit") if code in (0, STOPPED) else link.poll(_FAREWELL_S, "exit")
        if ending:
            return int(ending["code"])
        link.send("exit", code=code)
    return code


def _run_other_rank(placement: Placement, command: str, kind: JobKind, meeting: Ticket, key_file: Path) -> int:
    try:
        _, link = reach(meeting, key_file, _ARRIVAL_S)
    except NotReached as error:
        if error.is_refused_everywhere:
            raise PeerError(
                "rank 0 has a different key. Without a shared home directory, set GRADWIRE_KEY_FILE on all machines "
                "to a copy of one file from `gradwire-coordinator keygen`"
            ) from None
        raise PeerError(f"rank 0 does not answer at {placement.address}; MASTER_ADDR names a different host") from None
    with link:
        link.send("rank", rank=placement.rank, command=command)
        answer = _await(link, "ticket", "exit")
        if answer["type"] == "exit":
            return int(answer["code"])
        return _join_and_exit(link, Ticket.parse(answer["word"]), kind)


def run_rank(placement: Placement, command: str, kind: JobKind, options: HostOptions, run_host: RunHost) -> int:
    """Returns the exit code. `command` stands for the arguments, which must be the same on all ranks."""
    assert not kind.ships_code
    if placement.size > MACHINES_MAX:
        raise InputError(
            f"there are {placement.size} ranks; the maximum is {MACHINES_MAX}, so start one on each machine"
        )
    meeting = Ticket(shared_key(placement), ANY_RUN, [placement.address])
    take_share_of_machine()
    with temporary_key_file(meeting) as key_file:
        if placement.rank == 0:
            return _FirstRank(placement, command).run(options, run_host, key_file)
        return _run_other_rank(placement, command, kind, meeting, key_file)
