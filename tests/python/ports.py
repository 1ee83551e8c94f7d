# SPDX-License-Identifier: MIT
"""Chooses loopback ports for programs that a test starts later.

A port that is merely unbound may belong to a different test, whose program has not started yet or is being restarted.
So each port is reserved until this process ends, by binding an abstract Unix socket with the port in its name.
"""

import contextlib
import random
import socket

# They are below the ephemeral range, so the kernel gives them to no other socket.
_CANDIDATES = range(10000, 32768, 4)


def _check_unbound(port):
    for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
        with socket.socket(type=kind) as probe:
            probe.bind(("127.0.0.1", port))


def free_port():
    """Returns a new one for UDP and TCP. The ports just before and after it belong to the caller too."""
    for port in random.SystemRandom().sample(_CANDIDATES, 100):
        with socket.socket(socket.AF_UNIX) as reservation, contextlib.suppress(OSError):
            reservation.bind(f"\0gradwire-test-port-{port}")
            for offset in (-1, 0, 1):
                _check_unbound(port + offset)
            reservation.detach()
            return port
    raise AssertionError("no loopback port is free")
