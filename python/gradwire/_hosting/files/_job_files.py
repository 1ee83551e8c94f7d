# SPDX-License-Identifier: MIT
"""Decides where a joiner gets each file of a job: from one of its caches, the hub or the run, and in which form."""
import contextlib
import functools
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from ..._cache import cache_directory, cache_path
from ..._eviction import Evictable, Lease
from ..._terminal import counted, log, size_text
from ...errors import InputError
from ..local._processes import POLL_S
from ..net._link import Link
from ..net._messages import Message
from ._fetch import Fetch, Hub, NoSpace, Source, lacking_bytes
from ._hub_files import HubLink, Revision, cached_blobs, cached_snapshots, is_hub_allowed, parse_revision
from ._manifest import MODEL_FOLDER, Entry, Manifest, holds, model_shards, offer, parse_manifest, total_size

_SHARD_MIN = 64 << 10  # bytes; a smaller one arrives as quickly as the answer to a question about it
_PACKED_SHARE = 0.36  # of a 16-bit shard's size, until the true size is known. It is that of Llama 3.1 8B


class Network(NamedTuple):
    dial_host: Callable[[], Link]  # returns a new connection on which nothing has been sent
    reach_peers: Callable[[], list[Source]]
    check: Callable[[], None]  # is called often, and may raise to end the work

    def host(self) -> Link:
        link = self.dial_host()
        link.send("fetch")
        return link


class Location(NamedTuple):
    revision: Revision | None = None
    converts: bool = False  # whether the host supplies the 4-bit form
    packed: Manifest = {}  # the shards that are ready. One that travels as it is has its original entry


def parse_location(message: Message, shards: Manifest) -> Location:
    """Keeps only these shards. None may grow, since --max-size has been checked for the originals."""
    listed = parse_manifest(message["packed"], allows_code=False)
    packed = {name: entry for name, entry in listed.items() if name in shards}
    for name, entry in packed.items():
        if entry.size > shards[name].size:
            raise InputError(f"the host's 4-bit form of {name} has {entry.size} bytes; expected at most the "
                             f"original's {shards[name].size}")
    return Location(parse_revision(message["repository"], message["commit"]), message["converts"], packed)


def _locate(network: Network, shards: Manifest, *, converts: bool) -> Location:
    """If it `converts`, it waits until at least one of the shards is ready."""
    with network.dial_host() as link:
        link.send("locate", convert=list(shards) if converts else [])
        while not (message := link.poll(POLL_S, "located")):
            network.check()
    return parse_location(message, shards)


def _hub_of(location: Location, shards: Manifest) -> Hub | None:
    if not shards or not location.revision or not is_hub_allowed():
        return None
    names = {entry.digest: name.removeprefix(MODEL_FOLDER) for name, entry in shards.items()}
    return Hub(functools.partial(HubLink, location.revision, names), names.keys())


def _bytes_to_receive(entry: Entry) -> int:
    return lacking_bytes(cache_directory(), entry)


class JobFiles:
    """Protects the cached files of the jobs from eviction until it is closed."""

    def __init__(self, further_evictable: Callable[[], list[Evictable]] = list) -> None:
        self._lease = Lease(further_evictable)
        self._checked: dict[Entry, Path] = {}
        self._latest: Manifest = {}  # in the form that this machine has

    def close(self) -> None:
        self._lease.close()

    def forget_checks(self) -> None:
        self._checked = {}

    def _lacking(self, manifest: Manifest) -> Manifest:
        return {name: entry for name, entry in manifest.items() if entry not in self._checked}

    def _search(self, manifest: Manifest, network: Network, places: Callable[[str], Iterable[Path]]) -> Manifest:
        """Returns the files that it has newly found. `places` gives the candidates for a name."""
        found = {}
        for name, entry in self._lacking(manifest).items():
            if path := next((path for path in places(name) if holds(path, entry)), None):
                self._checked[entry], found[name] = path, entry
                network.check()
        return found

    def _search_own_cache(self, manifest: Manifest, network: Network) -> None:
        self._lease.keep(entry.digest for entry in manifest.values())
        self._search(manifest, network, lambda name: [cache_path(manifest[name].digest)])

    def _search_hub_cache(self, shards: Manifest, network: Network) -> Location:
        """Returns where else the shards are, if some are not there."""
        found = self._search(shards, network, lambda name: cached_blobs(shards[name].digest))
        is_worth_asking = total_size(self._lacking(shards)) >= _SHARD_MIN
        location = _locate(network, shards, converts=False) if is_worth_asking else Location()
        if location.revision:
            folders = cached_snapshots(location.revision)
            found |= self._search(shards, network,
                                  lambda name: [folder / name.removeprefix(MODEL_FOLDER) for folder in folders])
        if found:
            log(f"using {counted(len(found), 'file')} of {size_text(total_size(found))} from this machine's Hugging "
                "Face cache")
        return location

    @contextlib.contextmanager
    def _fetching(self, manifest: Manifest, network: Network, copy_bytes: int = 0) -> Iterator[Fetch]:
        lacking = self._lacking(manifest)
        self._lease.reserve({entry.digest: entry.size for entry in lacking.values()}, copy_bytes)
        with Fetch(lacking, cache_directory(), network.check, copy_bytes) as fetch:
            start = time.monotonic()
            try:
                yield fetch
            finally:
                self._checked |= {entry: cache_path(entry.digest) for entry in lacking.values() if fetch.has(entry)}
        if size := sum(fetch.received.values()):
            seconds = time.monotonic() - start
            senders = [peer.rsplit(":", 1)[0] for peer, count in fetch.received.items() if count]
            log(f"received {size_text(size)} in {seconds:.1f} s ({size * 8e-6 / seconds:.1f} Mbit/s) from "
                + " and ".join(senders))

    def _try_hub(self, shards: Manifest, location: Location, network: Network) -> None:
        """Takes the originals from the hub if they arrive sooner than the 4-bit form would from the run."""
        hub = _hub_of(location, shards)
        if not hub:
            return
        ready = {name: location.packed[name] for name in shards if name in location.packed}
        with contextlib.suppress(NoSpace):  # the 4-bit form may still fit
            with self._fetching(ready or shards, network) as fetch:
                peers = network.reach_peers() if ready else []
                run_rate, _ = fetch.fastest([*peers, network.host])
            shards = self._in_neither_form(shards, location)
            packed_bytes = sum(self._packed_bytes(name, entry, location) for name, entry in shards.items())
            with self._fetching(shards, network) as fetch:
                fetch.take_while_faster(hub, run_rate * fetch.left() / max(packed_bytes, 1))

    @staticmethod
    def _packed_bytes(name: str, original: Entry, location: Location) -> float:
        """Returns how much of a shard's 4-bit form would have to travel."""
        return _bytes_to_receive(location.packed[name]) if name in location.packed else _PACKED_SHARE * original.size

    def _in_neither_form(self, shards: Manifest, location: Location) -> Manifest:
        return {name: entry for name, entry in self._lacking(shards).items()
                if location.packed.get(name) not in self._checked}

    def _obtain_in_4_bits(self, shards: Manifest, location: Location, network: Network) -> Manifest:
        """Returns the files that replace shards. The host converts the next ones while the first travel."""
        earlier = {name: entry for name, entry in location.packed.items() if name in shards}
        self._search_own_cache(earlier, network)
        self._try_hub(self._in_neither_form(shards, location), location, network)
        replacements = {name: entry for name, entry in earlier.items() if entry in self._checked}
        # An original that has nearly arrived is completed instead.
        wanted = {name: entry for name, entry in self._in_neither_form(shards, location).items()
                  if self._packed_bytes(name, entry, location) < _bytes_to_receive(entry)}
        if wanted.keys() - earlier.keys():
            log("waiting: the host is converting the model to 4 bits")
        while wanted and (ready := _locate(network, wanted, converts=True).packed):
            packed = {name: entry for name, entry in ready.items() if entry != wanted[name]}
            with self._fetching(packed, network) as fetch:
                if fetch.left():
                    log(f"receiving {counted(len(packed), 'file')} of the model in 4 bits: {size_text(fetch.left())}")
                fetch.run(network.reach_peers() if fetch.left() else [], network.host)
            replacements |= packed
            wanted = {name: entry for name, entry in wanted.items() if name not in ready}
        return replacements

    def obtain(self, manifest: Manifest, network: Network, subject: str, *, has_model: bool,
               copy_bytes: int = 0) -> dict[str, Path]:
        """Returns a checked file for each name. In a 4-bit run, that of a shard may have the 4-bit form."""
        self._search_own_cache(manifest, network)
        shards = model_shards(manifest) if has_model else {}
        location = self._search_hub_cache(shards, network)
        if location.converts:
            manifest = manifest | self._obtain_in_4_bits(self._lacking(shards), location, network)
        originals = {name: entry for name, entry in self._lacking(shards).items() if entry == manifest[name]}
        with self._fetching(manifest, network, copy_bytes) as fetch:
            left = fetch.left()
            if manifest:
                log(f"{subject} has {counted(len(manifest), 'file')} of {size_text(total_size(manifest))}; "
                    + (f"receiving {size_text(left)}" if left else "all are cached"))
            fetch.run(network.reach_peers() if left else [], network.host, _hub_of(location, originals))
        self._latest = manifest
        return {name: self._checked[entry] for name, entry in manifest.items()}

    def offer_latest(self, directory: Path) -> None:
        """Lets other machines fetch what `obtain` has returned."""
        for entry in self._latest.values():
            offer(directory, entry, self._checked[entry])
