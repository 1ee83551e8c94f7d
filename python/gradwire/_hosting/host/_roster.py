# SPDX-License-Identifier: MIT
"""The host's side of its connections. Their threads turn messages into events, and send what the host has decided."""

import contextlib
import dataclasses
import math
import queue
import secrets
import shutil
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

from ..._shares import posix_path
from ..._terminal import counted, log, plain, size_text
from ...errors import Error, InputError
from .._events import Activity, Report
from .._kind import Files, JobKind, Offer
from .._phase import HOST
from .._usable import Usable
from ..files._fetch import Fetch
from ..files._manifest import Manifest, parse_manifest, total_size
from ..local._machine import Machine, devices_text, own_version
from ..local._processes import POLL_S, ending_text
from ..net._link import Link
from ..net._messages import (
    PEERS_MAX,
    PROTOCOL,
    Disconnected,
    Identity,
    Message,
    Outcome,
    parse_choice,
    parse_identity,
    parse_machine,
)
from ..net._ticket import Address
from ._announcer import Announcer
from ._attendance import Attendance
from ._events import Delivered, Event, Left, Reported
from ._names import MachineNames
from ._ranks import Ranks

MACHINES_MAX = 64
_RESULT_MAX = 256 << 30
_INSTANCE_MAX = 64
_DELIVERY_S = 60  # A joiner has this long to make the connection for its files. Then it must connect anew.
_QUOTED_LINES_MAX, _QUOTED_LEN_MAX = 8, 1000


class Welcome(NamedTuple):
    run: str
    kind: JobKind
    packages: dict[str, str]


@dataclasses.dataclass
class Joiner:
    machine: Machine
    link: Link
    instance: str
    files_address: Address  # Its host is the source of the control connection.
    activity: Activity = Activity.IDLE
    identity: Identity | None = None  # A machine that stays has one.
    can_help: bool = True  # Otherwise the host has already said why not.
    held: Manifest = dataclasses.field(default_factory=dict)
    may_deliver: bool = False
    delivery_deadline: float = math.inf
    outbox: queue.SimpleQueue[tuple[str, Message]] = dataclasses.field(default_factory=queue.SimpleQueue)
    sent: dict[str, Message] = dataclasses.field(default_factory=dict)  # It has the latest message of each type.

    def can_serve(self, other: "Joiner") -> bool:
        """The source of a stream is often a tunnel, so it is never passed on, nor taken for this machine."""
        is_other_here = not other.link.is_tcp and other.files_address.is_loopback()
        is_reachable = not self.link.is_tcp and (is_other_here or not self.files_address.is_loopback())
        return self.activity is Activity.WORKING and is_reachable

    def send_if_new(self, name: str, /, **fields: Any) -> None:
        if self.sent.get(name) != fields:
            self.link.send(name, **fields)
            self.sent[name] = fields


def _log_quoting(headline: str, lines: list[str]) -> None:
    """Marks a joiner's text, so that it cannot pass for a message of the host."""
    quoted = [plain(line[:_QUOTED_LEN_MAX]) for line in lines[-_QUOTED_LINES_MAX:]]
    log("\n  | ".join([headline, *quoted]))


def _refuse(link: Link, cause: str, reason: str) -> None:
    """The host's user reads the cause, and the joiner's user the reason."""
    log(f"refused the machine at {link.present_host()}: {cause}")
    link.send("refused", reason=reason)


class Roster:
    """`handle` runs on the connections' threads. They send the public attributes to every joiner when those change."""

    def __init__(
        self, welcome: Welcome, directory: Path, names: MachineNames, store_result: Callable[[str, Files], None]
    ) -> None:
        self._welcome, self._directory, self._store_result = welcome, directory, store_result
        self._joiners: dict[str, Joiner] = {}  # They are in order of arrival, under their machines' names.
        self._lock = threading.Lock()
        self._attempt = secrets.token_hex(8)  # It tells this command from one that resumes its run.
        self._names = names
        self.events: queue.SimpleQueue[Event] = queue.SimpleQueue()
        self.service = welcome.kind.open_service(directory / "job", posix_path(directory / "offered"))
        self.ranks = Ranks(self.events.put, self._member_counts)
        self.announcer = Announcer(directory)
        self.attendance: Attendance | None = None  # A pool has one.

        self.waiting_text = "the host is preparing the job"
        self.early_files: Manifest = {}  # Machines may fetch these before the job is ready.
        self.offer: Offer | None = None
        self.outcome: Outcome | None = None
        self.saver_text = ""

    def joiners(self) -> list[Joiner]:
        with self._lock:
            return list(self._joiners.values())

    def _member_counts(self) -> dict[str, int]:
        return {joiner.machine.name: len(joiner.machine.devices) for joiner in self.joiners()}

    def _joiner_of(self, instance: str) -> Joiner | None:
        return next((joiner for joiner in self.joiners() if joiner.instance == instance), None)

    def send(self, machine: str, name: str, /, **fields: Any) -> None:
        """Does nothing if the machine has left."""
        if joiner := self._joiners.get(machine):
            joiner.outbox.put((name, fields))

    def collect(self, machine: str) -> None:
        """The machine may have connected again meanwhile. It is then asked once it has reported its files."""
        joiner = self._joiners.get(machine)
        if joiner and joiner.held and not joiner.may_deliver:
            joiner.delivery_deadline = time.monotonic() + _DELIVERY_S
            joiner.may_deliver = True
            self.send(machine, "collect")

    def handle(self, link: Link) -> None:
        of_scripts = ["enrol"] if self._welcome.kind.ships_code else []
        first = link.receive("hello", "fetch", "deliver", "inspect", *of_scripts, *self.service.requests)
        match first["type"]:
            case "hello":
                self._greet(link, first)
            case "fetch":
                link.serve(posix_path(self._directory / "offered"))
            case "deliver":
                self._take_result(link, first["instance"])
            case "enrol":
                self._enrol(link, first)
            case "inspect":
                link.send("description", run=self._welcome.run, **self._description())
                # A peer that does not stay closes the connection once it has read that.
                self._note_present(parse_identity(link.receive("staying")), link, is_connected=False)
            case _:
                self.service.answer(link, first, self.offer)

    def _enrol(self, link: Link, request: Message) -> None:
        if not request["instance"]:
            self.ranks.serve(link, HOST, request)
            return
        while not (joiner := self._joiner_of(request["instance"])):  # Its machine is connecting again.
            link.poll(POLL_S)
        self.ranks.serve(link, joiner.machine.name, request)

    def _note_present(self, identity: Identity | None, link: Link, *, is_connected: bool) -> None:
        if self.attendance and identity:
            self.attendance.note(identity, is_tcp=link.is_tcp, is_connected=is_connected)

    def _description(self) -> Message:
        _, kind, packages = self._welcome
        return {"attempt": self._attempt, "kind": kind.name, "version": own_version(), "packages": packages}

    def _greet(self, link: Link, hello: Message) -> None:
        if hello["protocol"] != PROTOCOL:
            reason = f"it has Gradwire {own_version()}; install the same version here"
            _refuse(link, "it has a different version of Gradwire", reason)
            return
        if hello["run"] != self._welcome.run:
            _refuse(link, "it was in an earlier run", "it has begun a different run of the pool")
            return
        link.send("welcome", **self._description())
        answer = link.receive("ready", "declined")
        if answer["type"] == "ready":
            self._admit(link, answer)
        else:
            _log_quoting(
                f"the machine at {link.present_host()} cannot take part. It says:", answer["reason"].splitlines()
            )

    def _add(self, joiner: Joiner) -> bool:
        name = joiner.machine.name
        with self._lock:
            if name in self._joiners:  # Its earlier connection has not timed out yet.
                self.events.put(Left(name))
            elif len(self._joiners) + 1 >= MACHINES_MAX:
                return False
            self._joiners[name] = joiner
            return True

    def _is_latest(self, joiner: Joiner) -> bool:
        return self._joiners.get(joiner.machine.name) is joiner

    def _post(self, joiner: Joiner, event: Event) -> None:
        """Drops the events of a connection that has been replaced."""
        with self._lock:
            if self._is_latest(joiner):
                self.events.put(event)
                if isinstance(event, Left):
                    del self._joiners[event.machine]

    def _admit(self, link: Link, ready: Message) -> None:
        instance, host = ready["instance"], link.present_host()
        if len(instance) > _INSTANCE_MAX:
            raise InputError(f"a peer sent an instance of {len(instance)} characters; the maximum is {_INSTANCE_MAX}")
        machine = parse_machine(ready["machine"])
        name = self._names.name_of(instance, machine.name)
        joiner = Joiner(machine._replace(name=name), link, instance, Address(host, ready["port"] % 65536))
        if not self._add(joiner):
            reason = f"the run has {MACHINES_MAX} machines, which is the maximum"
            _refuse(link, reason, reason)
            return
        carrier = " over TCP" if link.is_tcp else ""
        log(f"{name} has connected from {host}{carrier}, with {devices_text(machine)}")
        try:
            while True:
                self._send_changes(joiner)
                if message := link.poll(POLL_S, "report", "declined", "failed", "staying"):
                    self._on_message(joiner, message)
                self._note_present(joiner.identity, link, is_connected=True)
                if time.monotonic() > joiner.delivery_deadline:
                    raise Disconnected("its delivery has not begun")
        except Disconnected:
            if self._is_latest(joiner) and (not self.outcome or joiner.activity is not Activity.IDLE):
                log(f"{name} has disconnected")
        except InputError as error:
            log(f"disconnected {name}: {error}")
            link.send("refused", reason=str(error))
        finally:
            self._post(joiner, Left(name))

    def _update_contact(self, joiner: Joiner) -> None:
        """Its control connection may have moved with it. A tunnel needs no new address."""
        joiner.files_address = joiner.files_address._replace(host=joiner.link.present_host())
        if self._is_latest(joiner) and not joiner.files_address.is_loopback():
            self.announcer.note_contact(joiner.instance, str(joiner.files_address))

    def _send_job(self, joiner: Joiner, offer: Offer) -> None:
        usable = Usable(joiner.machine, self._welcome.kind, offer.settings)
        joiner.can_help = bool(usable.indices)
        for refusal in usable.refusals:
            log(refusal)
        # The latest machines to arrive are the further sources, so that the load moves on.
        sources = [other for other in self.joiners() if other is not joiner and other.can_serve(joiner)]
        peers = [str(other.files_address) for other in sources[-PEERS_MAX:]]
        joiner.send_if_new("job", settings=offer.settings, files=offer.manifest, peers=peers)

    def _send_changes(self, joiner: Joiner) -> None:
        # An outcome that was decided before one of these messages must also arrive before it.
        direct_messages = [joiner.outbox.get() for _ in range(joiner.outbox.qsize())]
        outcome = self.outcome
        self._update_contact(joiner)
        if self.announcer.addresses:
            joiner.send_if_new("addresses", addresses=self.announcer.addresses)
        if self.saver_text:
            joiner.send_if_new("saver", text=self.saver_text)
        if outcome:
            joiner.send_if_new("ended", outcome=outcome)
        elif not self.offer:
            if self.early_files:
                joiner.send_if_new("model", files=self.early_files)
            joiner.send_if_new("waiting", text=self.waiting_text)
        elif "job" not in joiner.sent:
            self._send_job(joiner, self.offer)
        for name, fields in direct_messages:
            joiner.link.send(name, **fields)

    def _on_message(self, joiner: Joiner, message: Message) -> None:
        name = joiner.machine.name
        match message["type"]:
            case "declined" if joiner.can_help:
                _log_quoting(f"{name} cannot take part. It says:", message["reason"].splitlines())
                self.ranks.note_declined(name)
            case "failed":
                ending = ". The last output there:" if message["output"] else ", and printed nothing"
                _log_quoting(f"a member on {name} {ending_text(message['code'])}{ending}", message["output"])
                self.ranks.note_end(name, ending_text(message["code"]))
            case "staying":
                joiner.identity = parse_identity(message)
            case "report":
                self._on_report(joiner, message)

    def _note_activity(self, joiner: Joiner) -> None:
        if joiner.activity is Activity.WORKING:
            self.ranks.note_start(joiner.machine.name)
        else:
            self.ranks.note_end(joiner.machine.name, "" if joiner.activity is Activity.HOLDING else "was stopped")

    def _on_report(self, joiner: Joiner, message: Message) -> None:
        held = parse_manifest(message["files"], allows_code=self._welcome.kind.ships_code)
        if total_size(held) > _RESULT_MAX:
            raise InputError(f"the result has {size_text(total_size(held))}; the maximum is {size_text(_RESULT_MAX)}")
        joiner.activity, joiner.held = parse_choice(Activity, message["activity"]), held
        self._note_activity(joiner)
        report = Report(joiner.activity, message["has_finished"], message["is_main"], has_files=bool(held))
        self._post(joiner, Reported(joiner.machine.name, report))
        with contextlib.suppress(Disconnected):  # A joiner that leaves may have sent further messages.
            joiner.link.send("noted")

    def _take_result(self, link: Link, instance: str) -> None:
        """The joiner has made this connection, since it may be behind NAT."""
        joiner = self._joiner_of(instance)
        if not joiner or not joiner.may_deliver:
            return
        joiner.delivery_deadline = math.inf
        name, held, incoming = joiner.machine.name, joiner.held, self._directory / "incoming"
        log(f"receiving {counted(len(held), 'file')} ({size_text(total_size(held))}) from {name}")
        failure = ""
        try:
            with Fetch(held, incoming, space_remedy="make space there") as fetch:
                fetch.take_from(link)
                self._store_result(name, {file: incoming / entry.digest for file, entry in held.items()})
                for entry in held.values():
                    (incoming / entry.digest).unlink(missing_ok=True)
        except Disconnected:
            joiner.link.close()  # The joiner connects again, and continues.
            return
        except (Error, OSError, shutil.Error) as error:
            failure = str(error)
        joiner.may_deliver = False
        self._post(joiner, Delivered(name, failure))
