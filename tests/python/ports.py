# SPDX-License-Identifier: MIT
"""Chooses loopback ports for programs that a test starts later."""

import contextlib
import random
import socket

_given = set()


def free_port():
    """Returns a new one for UDP and TCP. It is below the ephemeral range, so the kernel gives it to no other socket."""
    for port in random.SystemRandom().sample(range(10000, 32768), 100):
        with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp, contextlib.suppress(OSError):
            tcp.bind(("127.0.0.1", port))
            udp.bind(("127.0.0.1", port))
            if port not in _given:
                _given.add(port)
                return port
    raise AssertionError("no loopback port is free")
