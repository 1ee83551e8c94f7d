# SPDX-License-Identifier: MIT
"""Where a joiner and its members reach the host, whose address or their own may change during a run."""
import contextlib
import os
import threading
from pathlib import Path

from ...errors import InputError
from ..local import _records
from ..local._processes import write_private
from ..net._dialling import reach
from ..net._link import Link, prefers_tcp
from ..net._ticket import ADDRESSES_MAX, Address, Ticket

_FILE_VARIABLE = "GRADWIRE_JOIN_FILE"


def _parse_addresses(texts: list[str]) -> list[Address]:
    if len(texts) > ADDRESSES_MAX:
        raise InputError(f"the host has sent {len(texts)} addresses; the maximum is {ADDRESSES_MAX}")
    addresses = [Address.parse(text[:300], 0) for text in texts]
    if not all(address.host and address.port for address in addresses):
        raise InputError("the host has sent an invalid address; expected HOST:PORT")
    return addresses


def _read_addresses(path: Path) -> list[Address]:
    try:
        return _parse_addresses(path.read_text(errors="replace").split())
    except FileNotFoundError:
        return []
    except InputError:
        raise InputError(f"{path} is damaged; delete it") from None


def announced_in(run: str) -> list[Address]:
    """Returns the host's latest addresses, as the commands that have joined this run here have stored them."""
    return [address for path in _records.run_directory(run).glob("*/announced") for address in _read_addresses(path)]


class Route:
    """Announced addresses are stored in `directory`, so the same command still joins after the host has moved."""

    def __init__(self, ticket: Ticket, directory: Path, *, is_fixed: bool) -> None:
        """A fixed route has addresses that the user has chosen, and ignores those that the host announces."""
        self.ticket, self._is_fixed = ticket, is_fixed
        self._address_file, self._announced_file = directory / "address", directory / "announced"
        self._lock = threading.Lock()  # the host may also announce them on a connection that it has made
        self._announced = [] if is_fixed else _read_addresses(self._announced_file)
        self.address = ticket.addresses[0]  # of the latest control connection
        self.is_outdated = False  # the host has given up that address

    def learn(self, texts: list[str]) -> None:
        """Takes the addresses that the host has now."""
        addresses = _parse_addresses(texts)
        with self._lock:
            if self._is_fixed or addresses == self._announced:
                return
            if self.address in self._announced and self.address not in addresses:
                self.is_outdated = True
            self._announced = addresses
            with contextlib.suppress(OSError):  # A full disk must not keep a result from its delivery.
                write_private(self._announced_file, "\n".join(map(str, addresses)))

    def connect(self, key_file: Path, wait_s: float) -> Link:
        """Makes a control connection, and directs the members to the address that has answered."""
        address, link = reach(self.ticket, key_file, wait_s, lambda: self._announced)
        with self._lock:
            self.address, self.is_outdated = address, False
        with contextlib.suppress(OSError):
            write_private(self._address_file, str(address))
        return link

    def member_environment(self) -> dict[str, str]:
        tcp = "prefer" if prefers_tcp() else "1"
        return {"GRADWIRE_JOIN": str(self.address), _FILE_VARIABLE: str(self._address_file), "GRADWIRE_TCP": tcp}


def present_host_address() -> str:
    """Returns where a member reaches the host now."""
    path = os.environ.get(_FILE_VARIABLE)
    return Path(path).read_text() if path else os.environ["GRADWIRE_JOIN"]
