# SPDX-License-Identifier: MIT
"""What changing a running link must do on either engine.  networks.py and guest.py run these checks."""
import socket
import subprocess
import sys
import time

from network import Network

PORT = 7000
LIMIT_S = 100  # only ends a hang
PASS_SOCKET = """
import socket
udp = socket.socket(type=socket.SOCK_DGRAM)
socket.send_fds(socket.socket(fileno=0), [b"."], [udp.fileno()])
"""


def open_socket(network: Network, node: int) -> socket.socket:
    """Returns a UDP socket that belongs to the node's namespace."""
    here, there = socket.socketpair()
    with here, there:
        subprocess.run([*network.node(node), sys.executable, "-SI", "-c", PASS_SOCKET], stdin=there, check=True)
        udp = socket.socket(fileno=socket.recv_fds(here, 1, 1)[1][0])
    udp.bind((network.address(node), PORT))
    udp.settimeout(LIMIT_S)
    return udp


def wait_for_counter(network: Network, name: str, value: int) -> None:
    deadline = time.monotonic() + LIMIT_S
    while (row := network.counters()[0])[name] != value:
        assert time.monotonic() < deadline, f"{name} is not {value}: {row}"
        time.sleep(0.01)


def check_changes(network: Network) -> None:
    """Takes a new network of three nodes with perfect links."""
    with open_socket(network, 0) as sender, open_socket(network, 1) as receiver:
        sender.connect(receiver.getsockname())
        receiver.connect(sender.getsockname())

        # These packets need 400 s at the old rate, first in the sender's queue and then in the switch's.
        packets = [bytes([number]) * 1000 for number in range(50)]
        for node, counter in ((0, "put"), (1, "delivered")):
            network.set_links([node], "rate=1kbit")
            for packet in packets:
                sender.send(packet)
            wait_for_counter(network, counter, (node + 1) * len(packets))
            network.set_links([node], "")
            start = time.monotonic()
            assert [receiver.recv(2000) for _ in packets] == packets
            assert time.monotonic() - start < LIMIT_S

        network.set_links([0], "delay=500ms")
        start = time.monotonic()
        sender.send(b"in flight")
        wait_for_counter(network, "put", 2 * len(packets) + 1)
        network.set_links([0], "loss=100%")
        sender.send(b"lost")
        assert receiver.recv(100) == b"in flight"
        assert time.monotonic() - start >= 0.5
        wait_for_counter(network, "lost", 1)
        receiver.send(b"the other link is unchanged")
        assert sender.recv(100) == b"the other link is unchanged"

        # netem remembers some settings that a change leaves out.
        network.set_links([0], "loss=90%,burst=50,corrupt=100%,duplicate=100%,reorder=50%:200s")
        network.set_links(range(3), "")
        for packet in packets:
            sender.send(packet)
            assert receiver.recv(2000) == packet
