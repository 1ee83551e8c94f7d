# SPDX-License-Identifier: MIT
"""Reaches a ticket's host, or explains why that fails."""
import errno
import time
from collections.abc import Callable
from pathlib import Path

from ..._terminal import log
from ...errors import Error, PeerError
from ...rdt import Unreachable, _Refused
from ._diagnosis import attempt_text, explain
from ._link import Link, dial_all
from ._ticket import Address, Ticket, given_addresses

_ATTEMPT_S, _ATTEMPT_MAX_S, _PAUSE_S = 2, 8, 0.3
_BUSY = "refused by the peer"  # librdt describes a host that is closing or full like this.
_REJECTIONS = (errno.EHOSTUNREACH, errno.EACCES, errno.EPERM, errno.EINVAL)  # The last is a blackhole route.
REFUSALS_MAX = 3  # in a row; a host that is just closing or has too many connections also refuses


def _tcp_errno(error: Error) -> int | None:
    return error.tcp_errno if isinstance(error, Unreachable) else None


def _is_rejected(error: Error) -> bool:
    """A route or a firewall rejects TCP. UDP does not pass either, or the host would report its closed port."""
    return isinstance(error, Unreachable) and error.tcp_errno in _REJECTIONS and error.udp_errno != errno.ECONNREFUSED


def _is_broken(error: Error) -> bool:
    """A host without a run never looks like this, unlike a closed port or silence."""
    return _tcp_errno(error) in (None, errno.ENETUNREACH, errno.EPROTO)


class NotReached(PeerError):
    """No address of the host has accepted the ticket."""

    def __init__(self, ticket: Ticket, errors: dict[Address, Error]) -> None:
        super().__init__(explain(ticket, errors))
        is_refused = any(isinstance(error, _Refused) for error in errors.values())
        self.is_refused_everywhere = all(isinstance(error, _Refused) for error in errors.values())
        self.is_key_refused = any(isinstance(error, _Refused) and _BUSY not in str(error) for error in errors.values())
        self.lacks_tunnel = all(address.is_loopback() and _tcp_errno(error) == errno.ECONNREFUSED
                                for address, error in errors.items())
        has_no_path = all(_is_broken(error) or _is_rejected(error) for error in errors.values())
        self.broken_path = attempt_text(*next(iter(errors.items()))) if has_no_path else ""
        # A different run records each attempt, and so does a tunnel that leads to a closed port.
        self.is_logged = is_refused or any(_tcp_errno(error) == errno.ECONNRESET for error in errors.values())
        # Rejections come and go while the host is switched off, and would fill the log.
        self.may_need_user = is_refused or self.lacks_tunnel or all(map(_is_broken, errors.values()))


def redirected(ticket: Ticket, texts: list[str]) -> Ticket:
    """Returns the ticket with the values of --address, if there are any. Their default port is the ticket's."""
    addresses = given_addresses(texts, ticket.addresses[0].port)
    return ticket._replace(addresses=addresses or ticket.addresses)


def reach(ticket: Ticket, key_file: Path, wait_s: float,
          further: Callable[[], list[Address]] = list) -> tuple[Address, Link]:
    """Returns the first address that answers: of the ticket, or of those that `further` returns at each attempt."""
    start, has_logged, refusals = time.monotonic(), False, 0
    attempt_s = _ATTEMPT_S
    while True:
        addresses = {str(address): address for address in [*ticket.addresses, *further()]}
        errors = {}
        for text, outcome in dial_all(list(addresses), key_file, attempt_s):
            if isinstance(outcome, Link):
                return addresses[text], outcome
            errors[text] = outcome
        may_be_slow = any(_tcp_errno(error) in (0, errno.ENODATA) for error in errors.values())  # No stream has failed.
        if may_be_slow and attempt_s < _ATTEMPT_MAX_S:
            attempt_s = _ATTEMPT_MAX_S
            continue
        refusals = refusals + 1 if all(isinstance(error, _Refused) for error in errors.values()) else 0
        if refusals == REFUSALS_MAX or time.monotonic() - start >= wait_s:
            raise NotReached(ticket, {address: errors[text] for text, address in addresses.items()})
        if not has_logged and not refusals:
            log(f"no answer from the host yet; trying for up to {wait_s:.0f} s")
            has_logged = True
        time.sleep(_PAUSE_S)
