#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""The join command that the coordinator prints, and a node that cannot hear it. Runs in its own namespaces."""
import re

from gradwire import COORDINATOR, NODE, check, finish, main, wait_for, wait_until
from reachability import PORT, Machine, Network, isolate


def printed_command():
    """The line works in a shell on a different machine, although one interface leads nowhere."""
    with Network(64, 1) as net:
        server, client, token = net.server, net.public(1), "it's a $token"
        server.shell("ip link add name a type veth peer name b; ip link set dev a up; ip link set dev b up;"
                     "ip addr add 172.17.0.1/16 dev a; ip addr add fd00::1/64 dev a nodad")
        wait_until(lambda: server.shell("ip link").count("state UP") == 3, "the links")
        (net.path / token).touch(0o600)
        (net.path / token).write_text("sixteen-or-more-bytes\n")
        run = server.start(COORDINATOR, "train", "run.json", "--nodes", 1, "--listen", ":0", "--token-file", token)
        command, others = wait_for(run, r"join with: (.*)\nother addresses of this machine: (.*)\n").groups()
        check(f" --join {server.address}:" in command, command)
        check(re.fullmatch(r"172.17.0.1:\d+ '\[fd00::1]:\d+'", others), others)
        finish(client.start("sh", "-c", f"exec {command}"))
        finish(run)
        offline = Machine(net).start(COORDINATOR, "serve", "--listen", f"0.0.0.0:{PORT}")
        wait_for(offline, f"join from this machine with: .* --join 127.0.0.1:{PORT}\n")


def one_way():
    with Network(64, 1) as net:
        client = net.public(1)
        client.rule("input", f"udp sport {PORT} drop")
        run = net.server.start(COORDINATOR, "train", "run.json", "--nodes", 1, "--listen", f":{PORT}")
        client.start(NODE, "--join", f"{net.server.address}:{PORT}")
        wait_for(run, rf"warning: packets from {client.address}:\d+ arrive, but the replies do not reach it")
        client.shell("nft flush ruleset")
        error = finish(run)[1]
        check(error.count("replies do not reach") == 1, error)


def late_name_and_stay():
    """One node process starts before its coordinator's name is known, and then serves two jobs."""
    with Network(64, 1) as net:
        (net.path / "hosts").touch()
        (net.path / "nss").write_text("hosts: files\n")
        private = 'mount --bind hosts /etc/hosts && mount --bind nss /etc/nsswitch.conf && exec "$@"'
        node = net.public(1).start("unshare", "-m", "sh", "-c", private, "sh", NODE, "--join", f"desk:{PORT}", "--stay")
        wait_for(node, "cannot resolve desk")
        (net.path / "hosts").write_text(f"{net.server.address} desk\n")
        train = (COORDINATOR, "train", "run.json", "--nodes", 1, "--listen", f":{PORT}")
        for out in "ab":
            finish(net.server.start(*train, "--out", out))
        check(net.hash("a") == net.hash("b"), "the second job gave different weights")
        node.terminate()
        error = finish(node, expect=4)[1]
        check(error.count("the run is over; waiting for the next job") == 2, error)


if __name__ == "__main__":
    isolate()
    main({case.__name__: case for case in (printed_command, one_way, late_name_and_stay)})
