# SPDX-License-Identifier: MIT
"""Chooses the ports that a new run or pool tries.

DESIGN: nothing listens at a pool's port between its jobs, and users cannot read each other's pools. A record that all
users share would need a directory that cleaners empty. So a new pool's port follows from its user's ID instead.
Firewalls and containers are usually set up for FIRST_PORT, which therefore goes to exactly one user of a machine.
"""

import contextlib
import itertools
import os
import random
from collections.abc import Iterator, Sequence
from pathlib import Path

from ..._installation import is_in_container
from ..net._forwarding import public_addresses
from ..net._ticket import Address
from ._options import FIRST_PORT

_ACCOUNTS = Path("/etc/passwd")
_ORDINARY_USERS = range(1000, 60000)
# These ports are below those of the documented tunnels, of launchers and of outgoing connections. The count is a prime,
# so that user IDs which differ by a round number get different ports.
_USERS_FIRST_PORT, _USERS_PORT_COUNT = 10000, 6997
_STRIDE = 701  # It keeps a user's further pools away from the ports of neighbouring IDs.
# For port 0. A ticket needs its port again later, when an outgoing connection could have one that the kernel chose.
FREE_PORTS = range(17200, 20000)


def main_user() -> int:
    """Returns the user as whom a container runs, or else the machine's first ordinary account, or else root."""
    with contextlib.suppress(OSError):
        if is_in_container():
            return os.stat("/proc/1").st_uid
        accounts = [line.split(b":") for line in _ACCOUNTS.read_bytes().splitlines()]
        users = [int(fields[2]) for fields in accounts if len(fields) > 2 and fields[2].isdigit()]
        return min((user for user in users if user in _ORDINARY_USERS), default=0)
    return 0


def _is_forwarded(given_addresses: Sequence[str]) -> bool:
    """A port that was forwarded before the pool existed can only lead to FIRST_PORT."""
    has_outer_port = any(Address.parse(text, 0).port for text in given_addresses)
    return has_outer_port or bool(public_addresses(Address("", FIRST_PORT)))


def ports_at_random() -> Iterator[int]:
    return iter(random.SystemRandom().sample(FREE_PORTS, len(FREE_PORTS)))


def ports_for_run() -> Iterator[int]:
    return itertools.count(FIRST_PORT)


def ports_for_pool(given_addresses: Sequence[str]) -> Iterator[int]:
    """`given_addresses` has the values of --address."""
    user = os.geteuid()
    if user == main_user() or _is_forwarded(given_addresses):
        return ports_for_run()
    return (_USERS_FIRST_PORT + (user + index * _STRIDE) % _USERS_PORT_COUNT for index in range(_USERS_PORT_COUNT))
