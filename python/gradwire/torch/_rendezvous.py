# SPDX-License-Identifier: MIT
"""Exchanges the ranks' addresses through PyTorch's Store.

A store can hold the keys of an earlier group of the same name, after a restart or a second init_process_group.
So addresses are only ever read from keys that contain a random value which the reader has just chosen.
"""
import ipaddress
import json
import secrets
import socket
import time

from torch import distributed as dist

from .._waiting import slices
from ..errors import Timeout

_POLL_S = 0.01
_SESSION = "gradwire/session"


def _collect(store: dist.Store, size: int, address: str, timeout: float) -> list[str]:
    session = f"gradwire/{secrets.token_hex(8)}"
    store.set(_SESSION, session)
    keys = [f"{session}/{rank}" for rank in range(1, size)]
    for pause in slices(timeout, _POLL_S):
        if store.check(keys):
            entries = [json.loads(store.get(key)) for key in keys]
            addresses = [address, *(entry["address"] for entry in entries)]
            for entry in entries:
                store.set(entry["reply"], json.dumps(addresses))
            return addresses
        time.sleep(pause)
    missing = [rank for rank, key in enumerate(keys, 1) if not store.check([key])]
    raise Timeout(f"ranks {missing} did not join the group within the timeout of {timeout:g} s")


def _announce(store: dist.Store, rank: int, address: str, timeout: float) -> list[str]:
    reply, joined = f"gradwire/{secrets.token_hex(8)}", None
    for pause in slices(timeout, _POLL_S):
        # Rank 0 replies before it starts its next session, so in this order that one is never joined.
        session = store.get(_SESSION).decode() if store.check([_SESSION]) else None
        if store.check([reply]):
            return list(json.loads(store.get(reply)))
        if session != joined:
            store.set(f"{session}/{rank}", json.dumps({"address": address, "reply": reply}))
            joined = session
        time.sleep(pause)
    raise Timeout(f"rank 0 did not assemble the group within the timeout of {timeout:g} s")


def exchange(store: dist.Store, rank: int, size: int, address: str, timeout: float) -> list[str]:
    if size == 1:
        return [address]
    return _collect(store, size, address, timeout) if rank == 0 else _announce(store, rank, address, timeout)


def _store_address(store: dist.Store) -> str:
    """The IP address of the store's host, preferably IPv4; empty if there is none."""
    while isinstance(store, dist.PrefixStore):
        store = store.underlying_store
    if not isinstance(store, dist.TCPStore):
        return ""
    try:
        return str(min(socket.getaddrinfo(store.host, None), key=lambda entry: entry[0])[4][0])
    except socket.gaierror:
        return ""


def find_route(store: dist.Store, rank: int, size: int, timeout: float) -> str | None:
    """An address on the cluster's network: that of the store's host, which every rank reaches.

    On the host itself, its name may resolve to loopback. The other ranks then know better.
    """
    own = _store_address(store)
    for address in filter(None, [own, *exchange(store, rank, size, own, timeout)]):
        parsed = ipaddress.ip_address(address)
        if not parsed.is_loopback and not parsed.is_unspecified:
            return address
    return own or None
