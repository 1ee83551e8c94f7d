# SPDX-License-Identifier: MIT
"""Joins the run of a ticket: fetches its job, runs this machine's members, and returns what they produce."""

import contextlib
from collections.abc import Sequence

from ..._cache import cache_directory
from ..._terminal import log
from ...errors import Error, InputError
from .._kind import JobKind
from .._phase import JoinerPhase
from ..files._fetch import explaining_full_disk
from ..local import _records
from ..local._machine import this_machine
from ..local._members import Members
from ..local._processes import Processes
from ..local._session import SESSION
from ..net._dialling import redirected
from ..net._link import Server
from ..net._messages import Disconnected, Identity, Message
from ..net._ticket import ANY_RUN, Ticket
from ._connection import Connection, Refused, serve_peer
from ._driver import Driver
from ._leftovers import note_disposable
from ._options import JoinOptions
from ._route import Route
from ._slot import Slot, holding_slots, lock_slot
from ._state_machine import ALREADY_FINISHED
from ._stay import present_run, stay


def _take_part(options: JoinOptions, slot: Slot, connection: Connection, members: Members) -> int:
    try:
        connected = connection.open(options.wait_s)
    except BaseException:
        if slot.phase is JoinerPhase.HOLDING:
            log(f"any output that the host has not received stays in {slot.directory / 'job'}")
        raise
    if not connection.kind.members_save:
        note_disposable(slot.directory)
    workspace = connection.kind.open_workspace(slot.directory / "job", connection.machine)
    driver = Driver(options, slot, connection, workspace, members)
    try:
        return driver.run(connected)
    finally:
        workspace.release_processes()
        if options.stays:  # A run that resumes gets its files from the cache again.
            workspace.clean({}, is_run_finished=False)
        if workspace.path.exists() and driver.has_sent_all:
            log(f"what is not sent to the host stays in {workspace.path}; `gradwire clean --dry-run` lists it")
        elif workspace.path.exists():
            log(f"any output that the host has not received stays in {workspace.path}")


def join_run(
    ticket: Ticket,
    options: JoinOptions,
    kinds: Sequence[JobKind],
    kind_name: str = "",
    identity: Identity | None = None,
) -> int:
    """The kind's name is known in advance if the host of a pool has described its run."""
    with_gpus = all(kind.uses_gpus for kind in kinds if kind.name == kind_name)
    if _records.has_finished(ticket.run) and not holding_slots(ticket.run):
        log(ALREADY_FINISHED)
        return 0
    directory, lock = lock_slot(ticket.run)
    with lock, explaining_full_disk(cache_directory()), contextlib.ExitStack() as stack:
        processes = stack.enter_context(contextlib.closing(Processes(lock)))
        slot = Slot(directory)
        stack.enter_context(slot.in_use(ticket.key))
        SESSION.note_run(ticket.run, directory, lambda: slot.phase)
        route = Route(ticket, directory, is_fixed=bool(options.addresses))
        is_local = all(address.is_loopback() for address in ticket.addresses)
        server = Server("127.0.0.1:0" if is_local else ":0", slot.key_file, lambda link: serve_peer(link, slot, route))
        stack.callback(server.close)
        connection = Connection(route, slot, this_machine(with_gpus=with_gpus), kinds, server.port)
        connection.identity = identity
        stack.callback(connection.close)
        try:
            return _take_part(options, slot, connection, Members(processes, directory))
        except (Disconnected, Refused):
            raise
        except (Error, OSError) as error:
            connection.decline(error)
            raise


def join(ticket: Ticket, options: JoinOptions, kinds: Sequence[JobKind]) -> int:
    """Returns the exit code. The machine takes only jobs of these kinds."""
    ticket = redirected(ticket, list(options.addresses))
    is_pool = ticket.run == ANY_RUN

    def join_described(pool: Ticket, description: Message, identity: Identity | None = None) -> int:
        return join_run(pool._replace(run=description["run"]), options, kinds, description["kind"], identity)

    if is_pool and not options.stays:
        return join_described(ticket, present_run(ticket, options.wait_s))
    if not options.stays:
        return join_run(ticket, options, kinds)
    if not is_pool:
        raise InputError(
            "--stay needs the ticket of a pool, and this one is for a single run; add --pool NAME on the host"
        )
    if options.consent.is_given:
        log("warning: with --yes, the script of every later run in this pool will run without a question")
    stay(ticket, join_described, is_redirected=bool(options.addresses))
