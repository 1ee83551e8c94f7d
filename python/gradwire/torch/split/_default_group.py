# SPDX-License-Identifier: MIT
"""PyTorch's default process group, for a launched script's own collectives. Split itself does not use it."""
import contextlib
import itertools
import os
import secrets
import socket
from collections.abc import Iterator
from datetime import timedelta
from typing import Any

from torch import distributed as dist

from ...errors import Error, PeerError
from .._backend import _rendezvous
from ._group import Group

_MEET, _WAIT = timedelta(seconds=60), timedelta(days=1)  # all ranks are present; one may later download a model
_DEAD_MS = "60000"  # for which the coordinator also waits for a rank that the others need
_PROBES_S = (0.5, 4)  # for each address of rank 0, in the first and the second round


@contextlib.contextmanager
def _environment(variables: dict[str, str]) -> Iterator[None]:
    before = {name: os.environ[name] for name in variables if name in os.environ}
    os.environ.update(variables)
    try:
        yield
    finally:
        for name in variables:
            del os.environ[name]
        os.environ.update(before)


def _answering_host(hosts: list[str], port: int) -> str:
    """PyTorch's store takes one host, and waits long at an address that does not answer. Its server is listening."""
    addresses = []
    for host in hosts:
        with contextlib.suppress(socket.gaierror):
            addresses += [str(found[4][0]) for found in socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)]
    if len(addresses) > 1:
        for timeout_s, address in itertools.product(_PROBES_S, addresses):
            with contextlib.suppress(OSError), socket.create_connection((address, port), timeout_s):
                return address
    return hosts[0]


def _listen(host: str, port: int) -> int | None:
    """PyTorch would listen on all interfaces. If the port is taken, it uses an earlier store of its own, or fails."""
    try:
        return socket.create_server((host, port)).detach()
    except OSError:
        return None


def _open_store(group: Group, address: str | None, is_local: bool) -> dist.Store:
    """On the TCP port with the number of the coordinator's UDP port. Under torchrun its agent has that."""
    if address is None:
        return dist.HashStore()
    hosts = [entry.rpartition(":")[0].strip("[]") for entry in address.split(",")]
    port = int(address.rpartition(":")[2])
    is_server = group.rank == 0 and os.environ.get("TORCHELASTIC_USE_AGENT_STORE") != "True"
    store = None
    if is_server:
        store = dist.TCPStore(hosts[0], port, None, True, _MEET, wait_for_workers=False, multi_tenant=True,
                              master_listen_fd=_listen(hosts[0], port) if is_local else None)
    prefix = group.gather(secrets.token_hex(8))[0]  # also waits for the server
    return dist.PrefixStore(prefix, store or dist.TCPStore(_answering_host(hosts, port), port, None, False, _MEET))


def open_default_group(group: Group, address: str | None, key_file: bytes | None, *, is_local: bool) -> None:
    """All ranks call it. The backend takes its settings from the environment."""
    variables = {"GRADWIRE_DEAD_MS": os.environ.get("GRADWIRE_DEAD_MS", _DEAD_MS)}
    _rendezvous.key_file = None if key_file is None else os.fsdecode(key_file)
    try:
        store = _open_store(group, address, is_local)
        with _environment(variables):
            dist.init_process_group("gradwire", store=store, rank=group.rank, world_size=group.size, timeout=_MEET)
    except dist.DistError as error:
        raise PeerError(f"the ranks cannot use the TCP port of {address}; free it, or set a different MASTER_PORT on "
                        f"all ranks: {error}") from None
    world: Any = dist.group.WORLD
    world.set_timeout(_WAIT)


def close_default_group(*, is_whole: bool) -> None:
    _rendezvous.key_file = None
    if not dist.is_initialized():  # the script has destroyed it
        return
    if not is_whole:
        world: Any = dist.group.WORLD
        world.abort()
    with contextlib.suppress(Error):
        dist.destroy_process_group()
