# SPDX-License-Identifier: MIT
"""Says what was tried to reach a ticket's host, and what to do about the failure on which machine."""
import errno
import ipaddress
import os
from collections.abc import Mapping

from ...errors import Error
from ...rdt import Unreachable, _Refused
from ._ticket import ANY_RUN, Address, Ticket

_TUNNEL_PORT = 17171
_VIRTUAL_NETWORKS = ipaddress.ip_network("172.16.0.0/12")  # Docker and WSL2 usually take their addresses from it.
_OUTCOMES = {
    0: "no connection in time",
    errno.ETIMEDOUT: "no answer",
    errno.ECONNREFUSED: "the port is closed",
    errno.ECONNRESET: "accepted, and closed at once",
    errno.ENODATA: "accepted, but no answer",
    errno.EPROTO: "a different service answers",
}
_TUNNEL_ADVICE = (f"On this machine, if SSH reaches the host: run `while sleep 2; do ssh -N -L {_TUNNEL_PORT}:"
                  "127.0.0.1:PORT -o ServerAliveInterval=10 -o ExitOnForwardFailure=yes USER@HOST; done` "
                  f"with the port at which the host listens, and join with --address 127.0.0.1:{_TUNNEL_PORT}.")


def attempt_text(address: Address, error: Error) -> str:
    if not isinstance(error, Unreachable):
        return str(error) if str(address) in str(error) else f"{address}: {error}"
    udp, tcp = (_OUTCOMES.get(code) or os.strerror(code).lower() for code in (error.udp_errno, error.tcp_errno))
    return f"{address} over UDP: {udp}; over TCP: {tcp}"


def _may_be_virtual(address: Address) -> bool:
    try:
        return ipaddress.ip_address(address.host) in _VIRTUAL_NETWORKS
    except ValueError:
        return False


def _path_advice(address: Address, error: Error) -> list[str]:
    if isinstance(error, _Refused):
        return []
    if not isinstance(error, Unreachable):
        return [f"On this machine: check that {address.host} is known here, or give a different --address."]
    if error.tcp_errno == errno.EPROTO:
        return [f"On this machine: give --address the port that leads to Gradwire; {address.port} may be that of SSH.",
                _TUNNEL_ADVICE]
    if error.tcp_errno in (errno.ECONNRESET, errno.ENODATA):
        return [f"On the machine that forwards {address}: check that it leads to the port at which the host listens. "
                "A dead session of `ssh -R` may still hold it; the tunnel of docs/guide/join.md prevents that."]
    if address.is_loopback():
        return [f"On this machine: {address} is its own address. If the host is a different machine, start the tunnel "
                "that leads there."]
    advice = [f"On the host, and on any router before it: let port {address.port} through the firewall, UDP or TCP.",
              "On this machine, if the host is on a different network: give a port that is forwarded to it with "
              "--address HOST:PORT.", _TUNNEL_ADVICE]
    if _may_be_virtual(address):
        advice.append(f"On the host: {address.host} may be inside WSL2 or a container. If so, forward the port as the "
                      "host has printed above its ticket.")
    return advice


def _run_advice(ticket: Ticket, is_refused: bool) -> str:
    if ticket.run == ANY_RUN and is_refused:
        return ("On the host: the run there is not in this pool, or the pool has a new ticket, as after --new-ticket. "
                "Check --pool, and join with the ticket that the host has printed.")
    if ticket.run == ANY_RUN:
        return "On the host: the pool may have no run now. Start one with --pool; `join --stay` waits for it."
    if is_refused:
        return "On the host: it probably now has a different run. Get the new ticket."
    return ("On the host: check with `gradwire status` that its command is running. If the run has finished, get the "
            "next one's ticket.")


def explain(ticket: Ticket, errors: Mapping[Address, Error]) -> str:
    """`errors` has the outcome of the last attempt at each address."""
    is_refused = any(isinstance(error, _Refused) for error in errors.values())
    headline = "the host refuses this ticket" if is_refused else "no answer from the host"
    attempts = [f"  {attempt_text(address, error)}" for address, error in errors.items()]
    path_advice = {line for address, error in errors.items() for line in _path_advice(address, error)}
    advice = [_run_advice(ticket, is_refused), *sorted(path_advice)]  # Sorting groups the lines by machine.
    if not is_refused:
        advice.append("On both machines: compare `gradwire --version`, and install the same.")
    return "\n".join([f"{headline}. Tried:", *attempts, "What to do:", *(f"  - {line}" for line in advice)])
