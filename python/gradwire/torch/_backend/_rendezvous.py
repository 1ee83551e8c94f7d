# SPDX-License-Identifier: MIT
"""Exchanges the ranks' addresses through PyTorch's Store. Anyone may reach a Store, so it never carries a key.

A store can hold the keys of an earlier group of the same name, after a restart or a second init_process_group.
So addresses are only ever read from keys that contain a random value which the reader has just chosen.
"""
import functools
import ipaddress
import json
import os
import secrets
import socket
import time
from typing import NamedTuple

from torch import distributed as dist

from ..._binding import ALL_LISTENING, TIME_ONLY_WAITS
from ..._communicator import Communicator
from ..._launcher import loopback_identity
from ..._waiting import call_interruptibly, slices
from ...errors import Error, PeerError, Timeout

_POLL_S = 0.01
_READ_S = 10.0
_FAILED = "failed: "  # in place of an address
_SESSION = "gradwire/session"
_NETWORK_VARIABLES = ("GRADWIRE_BIND", "GRADWIRE_ADVERTISE", "GLOO_SOCKET_IFNAME")

key_file: str | None = None  # Split sets it while its default group is open.


class _Introduction(NamedTuple):
    store_address: str
    machine: str


class _Store:
    """A Store's calls ignore Ctrl-C while its host is silent. Only the latest call goes on after Ctrl-C."""

    def __init__(self, store: dist.Store) -> None:
        self._store = store

    def check(self, keys: list[str]) -> bool:
        return call_interruptibly(functools.partial(self._store.check, keys))

    def get(self, key: str) -> bytes:
        return call_interruptibly(functools.partial(self._store.get, key))

    def set(self, key: str, value: str) -> None:
        call_interruptibly(functools.partial(self._store.set, key, value))


def _wait_until_read(store: _Store, replies: list[str]) -> None:
    """Rank 0 often hosts the store, which ends with it. A rank that never reads is named by the next step."""
    for pause in slices(_READ_S, _POLL_S):
        if store.check([f"{reply}/read" for reply in replies]):
            return
        time.sleep(pause)


def _collect(store: _Store, size: int, address: str, timeout: float) -> list[str]:
    session = f"gradwire/{secrets.token_hex(8)}"
    store.set(_SESSION, session)
    keys = [f"{session}/{rank}" for rank in range(1, size)]
    for pause in slices(timeout, _POLL_S):
        if store.check(keys):
            entries = [json.loads(store.get(key)) for key in keys]
            addresses = [address, *(entry["address"] for entry in entries)]
            for entry in entries:
                store.set(entry["reply"], json.dumps(addresses))
            _wait_until_read(store, [entry["reply"] for entry in entries])
            return addresses
        time.sleep(pause)
    missing = [rank for rank, key in enumerate(keys, 1) if not store.check([key])]
    raise Timeout(f"ranks {missing} did not join the group within the timeout of {timeout:g} s")


def _announce(store: _Store, rank: int, address: str, timeout: float) -> list[str]:
    reply, joined = f"gradwire/{secrets.token_hex(8)}", None
    for pause in slices(timeout, _POLL_S):
        # Rank 0 replies before it starts its next session, so in this order that one is never joined.
        session = store.get(_SESSION).decode() if store.check([_SESSION]) else None
        if store.check([reply]):
            addresses = list(json.loads(store.get(reply)))
            store.set(f"{reply}/read", "")
            return addresses
        if session != joined:
            store.set(f"{session}/{rank}", json.dumps({"address": address, "reply": reply}))
            joined = session
        time.sleep(pause)
    raise Timeout(f"rank 0 did not assemble the group within the timeout of {timeout:g} s")


def exchange(store: dist.Store, rank: int, size: int, address: str, timeout: float) -> list[str]:
    if size == 1:
        return [address]
    if rank == 0:
        return _collect(_Store(store), size, address, timeout)
    return _announce(_Store(store), rank, address, timeout)


def _has_route(family: int, address: str) -> bool:
    """Connecting a UDP socket sends nothing."""
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect((address, 1))
    except OSError:
        return False
    return True


def _tcp_store(store: dist.Store) -> dist.TCPStore | None:
    while isinstance(store, dist.PrefixStore):
        store = store.underlying_store
    return store if isinstance(store, dist.TCPStore) else None


def _store_address(store: dist.TCPStore | None) -> str:
    """The IP address of the store's host that has a route, preferably IPv4; empty if there is none."""
    if store is None:
        return ""
    try:
        found = [(entry[0], str(entry[4][0])) for entry in socket.getaddrinfo(store.host, None)]
    except socket.gaierror:
        return ""
    return next((address for family, address in sorted(found, key=lambda entry: entry[0])
                 if _has_route(family, address)), "")


def _find_route(own: str, everyone: list[str]) -> str | None:
    """An address on the cluster's network: that of the store's host, which every rank reaches.

    On the host itself, its name may resolve to loopback. The other ranks then know better.
    """
    for address in filter(None, [own, *everyone]):
        parsed = ipaddress.ip_address(address)
        family = socket.AF_INET if parsed.version == 4 else socket.AF_INET6
        if not parsed.is_loopback and not parsed.is_unspecified and _has_route(family, address):
            return address
    return own or None


def connect(store: dist.Store, rank: int, size: int, timeout: float) -> Communicator:
    """Forms the group. If one rank cannot open its socket, all of them raise."""
    own = _Introduction(_store_address(_tcp_store(store)), loopback_identity())
    everyone = [_Introduction(*json.loads(text)) for text in exchange(store, rank, size, json.dumps(own), timeout)]
    route_to = _find_route(own.store_address, [other.store_address for other in everyone])
    is_local = all(other.machine == own.machine for other in everyone)
    bind = "127.0.0.1:0" if is_local and not any(map(os.environ.get, _NETWORK_VARIABLES)) else None
    try:
        communicator = Communicator(rank, size, route_to=route_to, bind=bind, timeout=timeout, key_file=key_file,
                                    interfaces=os.environ.get("GLOO_SOCKET_IFNAME"),
                                    flags=ALL_LISTENING | TIME_ONLY_WAITS)
    except Error as error:
        exchange(store, rank, size, f"{_FAILED}{error}", timeout)
        raise
    try:
        addresses = exchange(store, rank, size, communicator.all_addresses, timeout)
        for other, address in enumerate(addresses):
            if address.startswith(_FAILED):
                raise PeerError(f"rank {other} cannot join the group: {address.removeprefix(_FAILED)}")
        communicator.connect(addresses)
    except BaseException:
        communicator.close()
        raise
    return communicator
