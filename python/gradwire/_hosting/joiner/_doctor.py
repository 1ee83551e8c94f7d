# SPDX-License-Identifier: MIT
"""`gradwire join --doctor`: checks whether this machine could join, without joining or receiving any file."""
import os
import shutil
import tempfile
from collections.abc import Sequence
from pathlib import Path

from ..._cache import cache_directory
from ..._terminal import plain, size_text
from ...errors import Error, PeerError
from .._kind import JobKind
from ..local._machine import installed_version, this_machine
from ..net._diagnosis import attempt_text
from ..net._dialling import reach
from ..net._inspection import inspect
from ..net._key_file import key_in_memory
from ..net._link import Link, dial_all
from ..net._messages import Disconnected, Message
from ..net._ticket import ANY_RUN, Address, Ticket
from ._connection import find_kind
from ._packages import check_packages

_OK, _WARN, _FAIL = "ok", "warn", "FAIL"
_DIAL_S = 4
_PROBE_BYTES = 64 << 10  # A full disk still takes an empty file.


class _Checklist:
    def __init__(self) -> None:
        self.failed: list[str] = []

    def add(self, verdict: str, subject: str, text: str) -> None:
        head = f"{verdict:<6}{subject:<10}"
        print(head + plain(text, "\n").replace("\n", "\n" + " " * len(head)), flush=True)
        if verdict == _FAIL:
            self.failed.append(subject)


def _check_devices(checklist: _Checklist) -> None:
    try:
        for device in this_machine().devices:
            checklist.add(_OK, "device", f"{device.name}, with {size_text(device.memory)} free")
    except Error as error:
        checklist.add(_FAIL, "device", str(error))


def _check_cache(checklist: _Checklist) -> None:
    directory = cache_directory()
    try:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        with tempfile.TemporaryFile(dir=directory) as probe:
            probe.write(os.urandom(_PROBE_BYTES))
            probe.flush()
            os.fsync(probe.fileno())
    except OSError as error:
        checklist.add(_FAIL, "cache", f"cannot write to {directory}: {error.strerror}. On this machine, set "
                                      "GRADWIRE_CACHE to a different directory")
    else:
        checklist.add(_OK, "cache", f"{directory}, with {size_text(shutil.disk_usage(directory).free)} free")


def _check_other_addresses(checklist: _Checklist, others: list[Address], key_file: Path) -> None:
    addresses = {str(address): address for address in others}
    for text, outcome in dial_all(list(addresses), key_file, _DIAL_S):
        if isinstance(outcome, Link):
            outcome.close()
            checklist.add(_OK, "network", f"{text} answers too")
        else:
            checklist.add(_WARN, "network", f"{attempt_text(addresses[text], outcome)}. One address is enough")


def _check_network(checklist: _Checklist, ticket: Ticket, wait_s: float) -> Message | None:
    """Returns the host's description of its run, if it gives one."""
    key_file = key_in_memory(ticket.key)
    try:
        address, link = reach(ticket, key_file, wait_s)
        transport = "TCP, since UDP gets no answer" if link.is_tcp else "UDP"
        description = inspect(link)
    except Disconnected:
        checklist.add(_FAIL, "network", "the host accepts the key, but does not describe its run. On the host, "
                                        "check that its command still runs, and compare `gradwire --version`")
        return None
    except Error as error:
        checklist.add(_FAIL, "network", str(error))
        return None
    checklist.add(_OK, "network", f"{address} accepts the key over {transport}")
    _check_other_addresses(checklist, [other for other in ticket.addresses if other != address], key_file)
    return description


def _check_run(checklist: _Checklist, ticket: Ticket, description: Message, kind: JobKind) -> None:
    if ticket.run not in (ANY_RUN, description["run"]):
        checklist.add(_FAIL, "run", "the host has a different run. Get the new ticket there")
    else:
        checklist.add(_OK, "run", kind.description)
    for name, purpose in kind.optional_packages.items():
        if description["packages"].pop(name, None) and not installed_version(name):
            checklist.add(_WARN, "packages", f"{purpose} would need {name} on this machine")
    try:
        check_packages(description, kind)
    except Error as error:
        checklist.add(_FAIL, "packages", str(error))
    else:
        checklist.add(_OK, "packages", f"the versions of {', '.join(['gradwire', *description['packages']])} fit")


def doctor(ticket: Ticket, wait_s: float, kinds: Sequence[JobKind]) -> int:
    """Prints a line for each check, and raises if one has failed."""
    checklist = _Checklist()
    if description := _check_network(checklist, ticket, wait_s):
        _check_run(checklist, ticket, description, find_kind(description["kind"], kinds))
    _check_devices(checklist)
    _check_cache(checklist)
    if checklist.failed:
        raise PeerError(f"this machine cannot join; see {' and '.join(checklist.failed)} above")
    print("This machine can join.", flush=True)
    return 0
