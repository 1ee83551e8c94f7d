# SPDX-License-Identifier: MIT
"""The cases of release 0.10.0 on the keys that last over a restart: those of a tunnel and of built-in jobs."""

import re
import socket
from pathlib import Path
from subprocess import Popen

import products
import unfinished
from cases import free_address, free_port
from workspace import TIMEOUT_S, Workspace

TUNNEL = "0.10.0/tunnel"
# The file's name holds the machine's name and both addresses, which differ in each test.
TUNNEL_KEY = "rdt-cat/{host},{listen},{to}.key"
GROUP = "0.10.0/group"
USUAL_PORT = 7171


def logged(process: Popen[str], pattern: str) -> str:
    """Reads the program's log up to the first match, and returns its group."""
    log = ""
    for line in process.stderr:
        if match := re.search(pattern, line):
            return match[1]
        log += line
    raise AssertionError(f"{process.args} ended without logging {pattern!r}:\n{log}")


def start_listener(work: Workspace, listen: str, to: str) -> tuple[Popen[str], str]:
    """Also returns the key in the command that it gives for the other side."""
    listener = work.start(work.build / "bin/rdt-cat", "--listen", listen, "--to", to)
    command = Path(logged(listener, r"run here: cat (\S+)")).read_text()
    return listener, re.match(r"RDT_KEY=(\w+)", command)[1]


def tunnel_key(work: Workspace) -> dict[str, str]:
    """A client with the key that the release printed reaches the target through a restarted listener."""
    target = work.enter_context(socket.create_server(("127.0.0.1", 0)))
    target.settimeout(TIMEOUT_S)
    listen, to, entrance = free_address(), f"127.0.0.1:{target.getsockname()[1]}", free_port()
    unfinished.restore(work, f"{TUNNEL}/state", work.path / "state")
    name = TUNNEL_KEY.format(host=socket.gethostname(), listen=listen, to=to)
    (work.path / "state" / TUNNEL_KEY).rename(work.path / "state" / name)

    released_key = work.text(f"{TUNNEL}/printed-key").strip()
    assert start_listener(work, listen, to)[1] == released_key, "the listener has a different key"
    variables = work.environment | {"RDT_KEY": released_key}
    client = work.start(work.build / "bin/rdt-cat", listen, "--from", str(entrance), env=variables)
    logged(client, "(connected)")
    with socket.create_connection(("127.0.0.1", entrance), TIMEOUT_S) as connection:
        connection.sendall(b"through the tunnel\n")
        with target.accept()[0] as accepted, accepted.makefile() as received:
            return {"received": received.readline()}


def printed_ticket(coordinator: Popen[str]) -> str:
    return logged(coordinator, rf"(?:--join |GRADWIRE_JOIN=)({unfinished.TICKET_PREFIX}\w+)")


def kept_tickets(work: Workspace) -> dict[str, str]:
    """A stopped training, product and group each print the ticket that their nodes already have."""
    unfinished.restore(work, "0.10.0/secret", work.path / "state")
    unfinished.restore(work, "0.10.0/runs/default_key", work.path / "run")
    unfinished.reseal_run(work.path / "run")
    unfinished.restore(work, GROUP, work.path / "group")
    products.unpack_ordered(work)
    seen = {}
    for command in ("resume run", products.ORDERED, "group --out group"):
        coordinator = work.coordinator(f"{command} --listen {free_address()} --nodes 1")
        seen[command.split()[0]] = unfinished.with_port(printed_ticket(coordinator), USUAL_PORT)
    return seen
