# SPDX-License-Identifier: MIT
"""Zones: several nodes behind one link, with real sockets.

    shared_links.py BUILD [CASE...]

Needs root and TUN; exits with 77 without. Times are only checked from below, so a busy machine passes.
"""

import json
import subprocess
import sys
from unittest import mock

from networks import Yard, skip_without_tun

# isort: split
import network as nets
from gradwire import check, main, wait_until

DATAGRAM_BYTES = 1250  # with headers
REPLY_BYTES = 576  # the ICMP error for a closed port
# Sends one datagram to a closed port of each node given. Prints the seconds until the last error is back.
PING = """
import socket, sys, time
sockets = [socket.socket(socket.AF_INET, socket.SOCK_DGRAM) for _ in sys.argv[2:]]
start = time.monotonic()
for udp, node in zip(sockets, sys.argv[2:]):
    udp.connect((f"10.77.0.{int(node) + 1}", 7000))
    udp.settimeout(float(sys.argv[1]))
    udp.send(bytes(1222))
for udp in sockets:
    try:
        udp.recv(1)
    except ConnectionRefusedError:
        pass
    except TimeoutError:
        sys.exit()
print(time.monotonic() - start)
"""


def ping(network, source, *targets, timeout_s=20):
    words = [*network.node(source), sys.executable, "-SI", "-c", PING, str(timeout_s), *map(str, targets)]
    out = subprocess.check_output(words, text=True)
    return float(out) if out else None


def check_traffic(network, expected):
    found = [(zone["bytes"], zone["received_bytes"]) for zone in network.zone_counters()]
    check(found == expected, f"bytes out of and into the zones: {found}, expected {expected}")


def check_paths(network):
    check(ping(network, 1, 2) and ping(network, 3, 5) and ping(network, 0, 4), "no answer")
    check_traffic(network, [(0, 0), (0, 0)])
    check(ping(network, 1, 0) >= 2 * 0.02, "the delay applies in each direction")
    check_traffic(network, [(DATAGRAM_BYTES, REPLY_BYTES), (0, 0)])
    check(ping(network, 2, 5) >= 2 * (0.02 + 0.03), "the packet crosses both zones' links")
    check_traffic(network, [(2 * DATAGRAM_BYTES, 2 * REPLY_BYTES), (REPLY_BYTES, DATAGRAM_BYTES)])


def check_changes(yard, network):
    out, _ = yard.net("set", "a", "zone0", "down.rate=100kbit")
    check("zone 0  nodes 1-2    down.rate=100kbit\n  zone 1  nodes 3,5    delay=30ms" in out, out)
    check(ping(network, 0, 1, 2) >= 2 * DATAGRAM_BYTES * 8 / 100e3, "the nodes share the rate")
    network.set_zone_link(0, "mtu=1200")
    check(ping(network, 0, 1, timeout_s=0.01) is None, "a packet above the MTU passed")
    yard.net("outage", "a", "zone1", "0s:1000s")
    check(ping(network, 3, 0, timeout_s=0.01) is None and ping(network, 3, 5), "the outage is of the zone's link")
    wait_until(lambda: network.zone_counters()[1]["outage_dropped"], "the outage drops a packet")
    zones = [(zone["nodes"], zone["link"], zone["too_big"], zone["outage_dropped"]) for zone in yard.show("a")["zones"]]
    check(zones == [([1, 2], "mtu=1200", 1, 0), ([3, 5], "delay=30ms,outage=0s:1000s", 0, 1)], str(zones))
    yard.one_line("set", "a", "zone2", "", expect=2, says="zone2: a has zones 0 to 1")


def paths_and_changes():
    with Yard() as yard, mock.patch.dict("os.environ", yard.env):
        yard.net("up", "a", "--nodes", 6, "--zone", "1-2:delay=20ms", "--zone", "3,5:delay=30ms")
        network = nets.Network("a").need()
        check_paths(network)
        check_changes(yard, network)


def counters_and_plot():
    with Yard() as yard:
        counters, plot = yard.path / "counters.json", yard.path / "plot.svg"
        options = ("--zone", "1:rate=7mbit", "--counters", counters, "--plot", plot)
        _, table = yard.net("run", *options, "--", sys.executable, "-SI", "-c", PING, 20, 1, "--", "true")
        check("\nzone 0 " in table, table)
        report = json.loads(counters.read_text())
        check([row["bytes"] for row in report["counters"]] == [DATAGRAM_BYTES, REPLY_BYTES], str(report))
        check([zone["received_bytes"] for zone in report["zones"]] == [DATAGRAM_BYTES], str(report))
        svg = plot.read_text()
        check("From zone 0" in svg and "To zone 0" in svg and svg.count("rate=7mbit") == 2, svg)


def refusals():
    with Yard() as yard:
        for code, says, options in (
            (2, "node 2 is already in zone 0", ("--zone=0-2:", "--zone=3,2:")),
            (2, "there is no node 4; expected 0 to 3", ("--zone=2-4:",)),
            (2, "the range 3-1 is empty", ("--zone=3-1:",)),
            (2, "expected NODES:SPEC", ("--zone=rate=1mbit",)),
            (2, "--zone: .*rate", ("--zone=1:rate=fast",)),
            (2, "not of zones", ("--zone=1:rate=1mbit,medium=shared",)),
            (3, "--zone: the kernel engine does not", ("--zone=1:", "--engine=kernel")),
        ):
            yard.one_line("up", "a", "--nodes=4", *options, expect=code, says=says)
        check(yard.left() == [], str(yard.left()))


if __name__ == "__main__":
    skip_without_tun()
    main({case.__name__: case for case in (paths_and_changes, counters_and_plot, refusals)})
