# SPDX-License-Identifier: MIT
"""Opens the host's port, and keeps its ticket in step with its addresses and its pool."""

import contextlib
import itertools
import shlex
import socket
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from ..._native import library
from ..._shares import is_on_smb, posix_path
from ..._terminal import log
from ..._ticket_output import is_private
from ...errors import Error, PeerError
from ..local._processes import POLL_S, write_private
from ..local._session import SESSION
from ..net._forwarding import forwarding_advice, public_addresses
from ..net._link import Link, Server
from ..net._ticket import ADDRESSES_MAX, ANY_RUN, Address, Ticket
from ._announcer import host_addresses
from ._options import HostOptions
from ._pool import Pool, pool_turn, ports_of_pools, state_directory
from ._ports import ports_at_random, ports_for_pool, ports_for_run
from ._stored_run import StoredRun

_PORTS_TRIED = 64
_NO_PORT = -1  # in --listen, where 0 asks for any free one
_RELEASE_S = 10  # The kernel may close the port of a killed command later than it releases its lock.


def ticket_addresses(listen: Address, options: HostOptions) -> list[Address]:
    addresses = host_addresses(listen, list(options.addresses))
    if options.addresses or not addresses:
        return addresses
    return list(dict.fromkeys([*public_addresses(addresses[0]), *addresses]))[:ADDRESSES_MAX]


class Listener:
    """The coordinator has no port of its own. This command passes its datagrams on, through a pair of sockets."""

    def __init__(self, options: HostOptions, stored: StoredRun, stack: contextlib.ExitStack) -> None:
        """Chooses the ticket's key and run. A run that resumes stays in its pool. `stack` closes everything."""
        self._options, self._stored, self._stack = options, stored, stack
        self.earlier_ticket = Ticket.parse(stored.record["ticket"]) if "ticket" in stored.record else None
        self._pool: Pool | None = None
        self.has_waited = False  # A different command had the pool.
        if pool_name := options.pool or stored.record.get("pool"):
            self.has_waited = stack.enter_context(pool_turn(pool_name)).has_waited
            self._pool = Pool(pool_name)
            self._options, stored.record = self._pool.with_defaults(options), self._pool.adopt(stored.record)
        fresh = Ticket.fresh([])
        self.ticket = Ticket.parse(stored.record["ticket"]) if "ticket" in stored.record else fresh
        if options.wants_new_ticket:
            self.ticket = self.ticket._replace(key=fresh.key)
        self.key_file = posix_path(stored.private / "key")
        write_private(self.key_file, self.ticket.key.hex())
        for directory in [stored.private, *([state_directory()] if self._pool else [])]:
            if is_on_smb(directory):
                log(f"warning: the ticket is stored in {directory}, so whoever can read that share can use it")

    def _candidates(self) -> list[Address]:
        """Machines that wait for a pool's next run keep dialling its port, so no other run takes that unasked."""
        host, given_port = Address.parse(self._options.listen, _NO_PORT)
        if given_port > 0:
            return [Address(host, given_port)]
        earlier = [Address(host, port)] if (port := self._stored.record.get("port")) else []
        if earlier and (self._pool or given_port == _NO_PORT):
            return earlier
        if given_port == 0:
            ports = ports_at_random()
        else:
            ports = ports_for_pool(self._options.addresses) if self._pool else ports_for_run()
        reserved = ports_of_pools()
        unreserved = (port for port in ports if port not in reserved)
        return earlier + [Address(host, port) for port in itertools.islice(unreserved, _PORTS_TRIED)]

    def _attempts(self) -> Iterator[Address]:
        deadline = time.monotonic() + _RELEASE_S
        yield from self._candidates()
        while self.has_waited and time.monotonic() < deadline:
            time.sleep(POLL_S)
            yield from self._candidates()

    def open(self, handle: Callable[[Link], None]) -> None:
        library("rdt")  # Its failure must not be taken for that of a port.
        own_end, self.coordinator_end = map(self._stack.enter_context, socket.socketpair(type=socket.SOCK_DGRAM))
        for address in self._attempts():
            try:
                server = Server(str(address), self.key_file, handle, own_end.fileno())
                break
            except Error as error:
                reason = str(error)
        else:
            advice = "choose a different one with --listen"
            if self._pool and self._pool.port == address.port:
                advice = f"the pool's machines dial it, so free it, or {advice} and give them the new ticket"
            raise PeerError(f"cannot listen at port {address.port} for UDP and TCP ({reason}); {advice}")
        self.address = address
        self._stack.callback(server.close)
        self._update_ticket()

    @property
    def pool_directory(self) -> Path | None:
        return self._pool.directory if self._pool else None

    def local_address(self) -> Address:
        return self.address._replace(host="127.0.0.1") if self.address.is_wildcard() else self.address

    def present_addresses(self) -> list[Address]:
        return ticket_addresses(self.address, self._options)

    def _update_ticket(self) -> None:
        """Without --address, a ticket stays as it is while it has this machine's best address."""
        present = self.present_addresses() or [Address("127.0.0.1", self.address.port)]
        if self._options.addresses or present[0] not in self.ticket.addresses:
            self.ticket = self.ticket._replace(addresses=present)
        self._stored.remember(ticket=self.ticket.word(), port=self.address.port)

    def log_changes(self, earlier: Ticket) -> None:
        if earlier.key != self.ticket.key:
            log("the earlier ticket is void, so every machine needs the new one. The run keeps its progress")
        elif earlier.addresses != self.ticket.addresses:
            before, now = (" and ".join(map(str, ticket.addresses)) for ticket in (earlier, self.ticket))
            log(
                f"the ticket has changed: it leads to {now}, and the earlier one to {before}. A machine that no "
                "longer reaches this one needs the new ticket"
            )

    def follow_addresses(self) -> bool:
        """Returns whether the ticket has changed."""
        earlier = self.ticket
        self._update_ticket()
        self.log_changes(earlier)
        return earlier != self.ticket

    def print_ticket(self) -> None:
        """Where others may read the output, it names a private file instead."""
        stream = sys.stderr if self._options.reserves_stdout else sys.stdout
        if self._pool:
            log(self._pool.keep(self._options, self.ticket, self.address.port))
        own = host_addresses(self.address, [])
        if own and (advice := forwarding_advice(own[0], has_address=bool(self._options.addresses))):
            log(advice)
        addresses = " or ".join(map(str, self.ticket.addresses))
        if not is_private(stream, SESSION.target_of):
            command = "gradwire join --stay" if self._pool else "gradwire join"
            log(f"to add a machine, run `{command}` on it. It must reach {addresses} by UDP or TCP.")
            show = f"cat {shlex.quote(str(self._ticket_file()))}"
            log(f"the ticket is left out, since others may read this output. To show it, run: {show}")
            return
        if self._pool:
            log("to keep a machine for the pool's later jobs, use `join --stay` in the command below")
        log(f"to add a machine, run this on it. It must reach {addresses} by UDP or TCP. Keep the ticket secret.")
        shown = self.ticket._replace(run=ANY_RUN) if self._pool else self.ticket
        print(f"gradwire join {shown.word()}", file=stream, flush=True)

    def _ticket_file(self) -> Path:
        if self._pool:
            return self._pool.ticket_file
        path = posix_path(self._stored.private / "ticket").absolute()
        write_private(path, f"{self.ticket.word()}\n")
        return path
