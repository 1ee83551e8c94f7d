# SPDX-License-Identifier: MIT
"""Fetches a job's files from the host and its other machines, within the limit on their size."""

from collections.abc import Callable
from pathlib import Path

from ..._terminal import size_text
from ...errors import Error, InputError
from ..files._fetch import Source
from ..files._job_files import JobFiles, Network
from ..files._manifest import Entry, Manifest, total_size
from ..net._link import Link, dial_all
from ..net._messages import PEERS_MAX, Disconnected
from ._leftovers import evictable_slots
from ._route import Route

_DIAL_S, _PEER_DIAL_S = 10, 0.7


class Download:
    def __init__(
        self, route: Route, key_file: Path, max_size: int, check: Callable[[], None], *, evicts_runs: bool = False
    ) -> None:
        """`check` is called often during a transfer, and may raise to end it."""
        self._route, self._key_file, self._max_size, self._check = route, key_file, max_size, check
        self._fetched: set[Entry] = set()  # These belong to all versions of the job.
        self.files = JobFiles(evictable_slots if evicts_runs else list)
        self.peers: list[str] = []  # These machines have the job's files too.

    def _dial(self, address: str) -> Link:
        _, outcome = next(dial_all([address], self._key_file, _DIAL_S))  # A thread dials, so Ctrl-C need not wait.
        if isinstance(outcome, Error):
            raise Disconnected(str(outcome))
        return outcome

    def dial_host(self) -> Link:
        return self._dial(str(self._route.address))

    def _source(self, address: str, first_link: Link) -> Source:
        unused = [first_link]

        def connect() -> Link:
            link = unused.pop() if unused else self._dial(address)
            link.send("fetch")
            return link

        return connect

    def _reach_peers(self) -> list[Source]:
        reached = dial_all(self.peers[:PEERS_MAX], self._key_file, _PEER_DIAL_S)
        return [self._source(address, link) for address, link in reached if isinstance(link, Link)]

    def _check_size(self, manifest: Manifest) -> None:
        limit = f"--max-size is {size_text(self._max_size)}"
        if total_size(manifest) > self._max_size:
            raise InputError(f"the job's files have {size_text(total_size(manifest))}; {limit}")
        self._fetched.update(manifest.values())
        overall = sum(entry.size for entry in self._fetched)
        if overall > self._max_size:
            raise InputError(
                f"the host has changed the job, and the files of all its versions have {size_text(overall)}; {limit}"
            )

    def fetch(self, manifest: Manifest, subject: str, *, has_model: bool, copy_bytes: int = 0) -> dict[str, Path]:
        self._check_size(manifest)
        network = Network(self.dial_host, self._reach_peers, self._check)
        return self.files.obtain(manifest, network, subject, has_model=has_model, copy_bytes=copy_bytes)
