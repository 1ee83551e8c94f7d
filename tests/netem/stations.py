#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""The shared medium and outages, with real sockets.  Usage: stations.py BUILD.  Needs root and TUN."""
import os
import pathlib
import subprocess
import sys
import tempfile

os.environ["GRADWIRE_BUILD"] = sys.argv[1]
sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tools/netem"))
import network  # noqa: E402
from links import Failure  # noqa: E402

# The kernel answers a datagram to a closed port, so no server is needed.  1250 bytes with headers.
PING = """
import socket, sys, time
with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
    udp.connect((sys.argv[1], 7000))
    udp.settimeout(float(sys.argv[2]))
    start = time.monotonic()
    udp.send(bytes(1222))
    try:
        udp.recv(1)
    except ConnectionRefusedError:
        print(time.monotonic() - start)
    except TimeoutError:
        pass
"""
CROSSING_S = 0.05  # of that datagram
STATION = "rate=200kbit,medium=shared"


def ping(net: network.Network, source: int, target: int, timeout_s: float = 20) -> float | None:
    out = subprocess.check_output([*net.node(source), sys.executable, "-SI", "-c", PING, net.address(target),
                                   str(timeout_s)], text=True)
    return float(out) if out else None


def check(net: network.Network) -> None:
    assert net.state["engine"] == "ours"
    assert ping(net, 0, 1) >= CROSSING_S
    assert ping(net, 1, 2) >= 2 * CROSSING_S
    assert ping(net, 0, 3, 0.1) is None
    assert ping(net, 3, 0, 0.1) is None
    assert [row["outage_dropped"] for row in net.counters()] == [0, 0, 0, 2]
    net.outage(3, "none")
    assert ping(net, 0, 3)
    net.outage(0, "0s:1000s")
    assert ping(net, 0, 3, 0.1) is None
    try:
        net.outage(0, "4s")
    except Failure as failure:
        assert str(failure).startswith("outage=4s: expected"), failure
    else:
        raise AssertionError("an invalid schedule was accepted")
    net.set_links([0, 3], STATION)
    assert ping(net, 0, 3) >= 2 * CROSSING_S
    net.set_links([0, 3], "rate=100kbit,medium=shared")
    assert ping(net, 0, 3) >= 4 * CROSSING_S
    net.set_links([0, 3], "rate=1kbit,medium=shared")  # two crossings would exceed the timeout
    net.set_links([0, 3], "")
    assert ping(net, 0, 3)


def main() -> int:
    with tempfile.TemporaryDirectory() as directory:
        os.environ["GRADWIRE_NET_DIR"] = directory
        try:
            net = network.up("stations", 4, ["", STATION, STATION, "outage=0s:1000s"], stay=False)
        except Failure as failure:
            print(failure)
            return 77 if failure.code == 3 else 1
        try:
            check(net)
        finally:
            net.down()
    return 0


if __name__ == "__main__":
    sys.exit(main())
