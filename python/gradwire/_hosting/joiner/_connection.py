# SPDX-License-Identifier: MIT
"""A joiner's control connection, which it makes again and again, and the port at which it serves other machines."""

import contextlib
import time
from collections.abc import Sequence
from typing import Any

from ..._terminal import log
from ...errors import Error, InputError, PeerError
from .._kind import JobKind, Settings
from ..local._machine import Machine
from ..local._processes import POLL_S
from ..net._dialling import REFUSALS_MAX, NotReached
from ..net._link import Link, prefers_tcp
from ..net._messages import PROTOCOL, Disconnected, Identity, Message
from ._events import Connected, ConnectionLost
from ._packages import check_optional_package, check_own_version, check_packages, explain_refusal
from ._route import Route
from ._slot import Slot


class Refused(PeerError):
    """The host has refused this machine, and so knows why."""


def find_kind(name: str, kinds: Sequence[JobKind]) -> JobKind:
    for kind in kinds:
        if kind.name == name:
            return kind
    raise InputError(f"the host's job is of an unknown kind; expected {' or '.join(kind.name for kind in kinds)}")


def serve_peer(link: Link, slot: Slot, route: Route) -> None:
    first = link.receive("fetch", "moved")
    if first["type"] == "fetch":
        link.serve(slot.offered)
    elif first["instance"] == slot.instance:  # Only the host knows it.
        route.learn(first["addresses"])
        link.send("released")


def _over_tcp() -> str:
    return "over TCP" if prefers_tcp() else "over TCP, since UDP gets no answer"


def _one_line(text: str, length: int) -> str:
    return text[:length].replace("\n", " ")


def _check_refusal(message: Message) -> None:
    if message["type"] == "refused":
        raise Refused(f"the host has refused this machine: {_one_line(message['reason'], 500)}")


class Connection:
    def __init__(self, route: Route, slot: Slot, machine: Machine, kinds: Sequence[JobKind], files_port: int) -> None:
        self.identity: Identity | None = None  # A machine that stays has one.
        self.route, self.machine = route, machine
        self._slot, self._kinds, self._files_port = slot, kinds, files_port
        self._link: Link | None = None
        self._is_on_tcp = False  # This is what the user was last told.
        self._refusals = 0
        self.last_error: PeerError = Disconnected("lost the host")

    @property
    def is_open(self) -> bool:
        return self._link is not None

    def open(self, wait_s: float) -> Connected:
        """Raises if the host does not answer in that time, or if this machine cannot take part."""
        link = self._link = self.route.connect(self._slot.key_file, wait_s)
        link.send("hello", protocol=PROTOCOL, run=self.route.ticket.run)
        welcome = link.receive("welcome", "refused")
        if welcome["type"] == "refused":
            welcome["reason"] = explain_refusal(welcome["reason"])
        _check_refusal(welcome)
        if all(kind.name != welcome["kind"] for kind in self._kinds):
            check_own_version(welcome)
        self.kind = find_kind(welcome["kind"], self._kinds)
        self._kinds = [self.kind]
        check_packages(welcome, self.kind)
        self._host_packages: dict[str, str] = welcome["packages"]
        link.send("ready", instance=self._slot.instance, machine=self.machine, port=self._files_port)
        if self.identity:
            link.send("staying", **self.identity._asdict())
        self._is_on_tcp, self._refusals = link.is_tcp, 0
        return Connected(welcome["attempt"], self.route.address.host + (f" {_over_tcp()}" if link.is_tcp else ""))

    def try_to_reopen(self) -> Connected | None:
        """Makes one attempt. Raises if the host keeps refusing the key."""
        try:
            return self.open(0)
        except Disconnected:
            self.close()
        except NotReached as error:
            self.last_error = error
            self._refusals = self._refusals + 1 if error.is_refused_everywhere else 0
            if self._refusals >= REFUSALS_MAX:
                raise
        time.sleep(3 * POLL_S)
        return None

    def close(self) -> None:
        if self._link:
            self._link.close()
        self._link = None

    def note_lost(self) -> ConnectionLost:
        self.close()
        if self.route.is_outdated:
            return ConnectionLost(" at its new address")
        return ConnectionLost(". If a tunnel leads to it, start that again" if self._is_on_tcp else "")

    def check_optional_packages(self, settings: Settings) -> None:
        for name in self.kind.needed_optional_packages(settings):
            check_optional_package(name, self._host_packages.get(name), self.kind)

    def send(self, name: str, /, **fields: Any) -> None:
        """A failure is left to `poll`, which first returns what the host has sent before it closed the connection."""
        if self._link:
            with contextlib.suppress(Disconnected):
                self._link.send(name, **fields)

    def decline(self, error: Exception) -> None:
        with contextlib.suppress(Error):
            self.send("declined", reason=str(error))

    def _note_carrier(self, is_on_tcp: bool) -> None:
        if is_on_tcp != self._is_on_tcp:
            log(f"continuing {_over_tcp()}" if is_on_tcp else "continuing over UDP, which now reaches the host")
        self._is_on_tcp = is_on_tcp

    def poll(self, timeout: float, *expected: str) -> Message | None:
        """Returns the next expected message. Handles those that need no decision."""
        if not self._link or self.route.is_outdated:  # It may have moved with the host, but new ones would fail.
            raise Disconnected("the connection to the host has ended")
        is_on_tcp = self._link.is_tcp  # It says nothing about a connection that has ended, for which `poll` raises.
        message = self._link.poll(timeout, *expected, "refused", "waiting", "saver", "addresses")
        if not message:
            self._note_carrier(is_on_tcp)
            return None
        _check_refusal(message)
        match message["type"]:
            case "waiting":
                log(f"waiting: {_one_line(message['text'], 200)}")
            case "saver":
                log(_one_line(message["text"], 1000))
            case "addresses":
                self.route.learn(message["addresses"])
            case _:
                return message
        return None
