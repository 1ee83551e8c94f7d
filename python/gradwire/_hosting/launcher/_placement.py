# SPDX-License-Identifier: MIT
"""Finds this process's place among a launcher's ranks."""

import os
from pathlib import Path
from typing import NamedTuple

from ..._launcher import find_launcher, has_default_thread_limit, launcher_name
from ..._terminal import log
from ...errors import InputError
from ..net._ticket import Address

IGNORE_ADVICE = "to run this command by itself, add --ignore-launcher"


class Placement(NamedTuple):
    rank: int
    size: int
    addresses: list[Address]  # Rank 0 hands out the ticket at one port, on any of these hosts.

    @property
    def is_one_machine(self) -> bool:
        return self.addresses[0].host == "127.0.0.1"

    def describe_addresses(self) -> str:
        return " or ".join(map(str, self.addresses))


def find_placement() -> Placement | None:
    """Returns None unless a launcher has started several ranks. It also removes a launcher's limit of one thread."""
    if has_default_thread_limit():
        del os.environ["OMP_NUM_THREADS"]
    try:
        found = find_launcher(Path("runs"))
    except InputError as error:
        raise InputError(f"detected {launcher_name()}, but {error}; {IGNORE_ADVICE}") from None
    if not found or found["size"] < 2:
        return None
    log(f"detected {launcher_name()}: this is rank {found['rank']} of {found['size']} in one run; {IGNORE_ADVICE}")
    port = found["port"] + 1 if "MASTER_PORT" in os.environ else found["port"]  # torchrun itself has that TCP port.
    return Placement(found["rank"], found["size"], [Address(host.strip("[]"), port) for host in found["hosts"]])
