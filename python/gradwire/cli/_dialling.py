# SPDX-License-Identifier: MIT
"""Reaches a ticket's host, or explains why that fails."""
import time
from pathlib import Path

from .._terminal import log
from ..errors import Error, PeerError, Timeout
from ._link import Link, dial_all
from ._ticket import Address, Ticket

_ATTEMPT_S, _PAUSE_S = 2, 0.3


def _explanation(ticket: Ticket, errors: dict[str, Error]) -> str:
    if any("different keys" in str(error) for error in errors.values()):
        return ("the host now has a different run, so this ticket's run has finished or was replaced; get the new "
                "ticket")
    port = ticket.addresses[0].port
    others = "".join(f"\n  - {error}" for error in errors.values() if not isinstance(error, Timeout))
    return (f"no answer from {' or '.join(errors)}. Possible causes:{others}\n"
            "  - The run has finished, or its command has ended. If it has not finished, start it again on the host.\n"
            f"  - A firewall blocks it. Allow UDP ports {port} and {port + 1} on the host.\n"
            "  - The host is on a different network. Use a VPN, or forward both ports to the host and give it "
            "--address.")


def reach(ticket: Ticket, key_file: Path, wait_s: float) -> tuple[Address, Link]:
    """The first of the ticket's addresses that answers."""
    addresses = {address.of_files(): address for address in ticket.addresses}
    start, has_logged = time.monotonic(), False
    while True:
        errors = {}
        for text, outcome in dial_all(list(addresses), key_file, _ATTEMPT_S):
            if isinstance(outcome, Link):
                return addresses[text], outcome
            errors[text] = outcome
        is_replaced = all("different keys" in str(error) for error in errors.values())
        if is_replaced or time.monotonic() - start >= wait_s:
            raise PeerError(_explanation(ticket, errors))
        if not has_logged:
            log(f"no answer from the host yet; trying for up to {wait_s:.0f} s")
        has_logged = True
        time.sleep(_PAUSE_S)
