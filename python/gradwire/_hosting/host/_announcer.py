# SPDX-License-Identifier: MIT
"""Finds the host's addresses, and tells the joiners when they change.

A connected joiner learns them on its control connection. A change often breaks that connection first, so the host
also calls each joiner at the port where it serves files.
"""
import contextlib
import json
import threading
from collections.abc import Callable
from pathlib import Path

from ..._json_files import read_object
from ..._shares import posix_path
from ...errors import Error
from ..local._processes import write_private
from ..net._link import dial, own_hosts
from ..net._ticket import Address, given_addresses

_WATCH_S = 1
_CALL_S, _CALLS_MAX = 2, 20  # a new address may take some time to carry traffic
_CONTACTS_MAX = 64


def host_addresses(listen: Address, given: list[str]) -> list[Address]:
    """Returns the values of --address, or else this machine's addresses, best first. It may have none."""
    if addresses := given_addresses(given, listen.port):
        return addresses
    if not listen.is_wildcard():
        return [listen]
    has_ipv6 = listen.host != "0.0.0.0"
    return [Address(host, listen.port) for host in own_hosts() if has_ipv6 or ":" not in host]


class Announcer:
    """The joiners' contacts are stored, since the host may have a different address when it resumes."""

    def __init__(self, directory: Path) -> None:
        """`directory` is the host's private one, which holds the key."""
        self._path, self._key_file = directory / "contacts.json", posix_path(directory / "key")
        self._contacts = read_object(self._path) if self._path.exists() else {}  # by instance, the latest last
        self._lock = threading.Lock()
        self._closed = threading.Event()
        self._watcher: threading.Thread | None = None
        self.addresses: list[str] = []

    def note_contact(self, instance: str, contact: str) -> None:
        with self._lock:
            if self._contacts.get(instance) == contact or self._closed.is_set():
                return
            self._contacts.pop(instance, None)
            self._contacts = dict([*self._contacts.items(), (instance, contact)][-_CONTACTS_MAX:])
            with contextlib.suppress(OSError):  # A full disk must not end the joiner's connection.
                write_private(self._path, json.dumps(self._contacts))

    def _call(self, instance: str, contact: str, addresses: list[str]) -> None:
        for _ in range(_CALLS_MAX):
            with contextlib.suppress(Error), dial(contact, self._key_file, _CALL_S) as link:
                link.send("moved", instance=instance, addresses=self.addresses)
                link.receive("released")
                return
            if self._closed.wait(_WATCH_S) or addresses is not self.addresses:
                return

    def call_joiners(self) -> None:
        """Returns at once."""
        with self._lock:
            for instance, contact in self._contacts.items():
                threading.Thread(target=self._call, args=(instance, str(contact), self.addresses), daemon=True).start()

    def watch(self, find: Callable[[], list[Address]], on_change: Callable[[], None]) -> None:
        """Until `close`, a thread calls `on_change` whenever `find` returns different addresses."""
        def run() -> None:
            while not self._closed.wait(_WATCH_S):
                present = list(map(str, find()))
                if present and present != self.addresses:
                    self.addresses = present
                    self.call_joiners()
                    on_change()

        self.addresses = list(map(str, find()))
        self._watcher = threading.Thread(target=run, daemon=True)
        self._watcher.start()

    def close(self) -> None:
        """Nothing is stored after this."""
        with self._lock:
            self._closed.set()
        if self._watcher:
            self._watcher.join()
