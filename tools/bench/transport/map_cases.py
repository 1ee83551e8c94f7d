# SPDX-License-Identifier: MIT
"""The cases of time_map.py, and their ideal times."""

import itertools
from collections.abc import Iterator
from typing import NamedTuple

PAYLOAD_SHARE = 1424 / 1500  # of a full packet


class Path(NamedTuple):
    mbit: int
    rtt_ms: float

    def __str__(self) -> str:
        return f"{self.mbit:,} Mbit/s, {self.rtt_ms:g} ms"


class Case(NamedTuple):
    suite: str
    variant: str  # This is the kind of link for a stream, and the size for an exchange.
    path: Path
    loss_percent: int
    has_bursts: bool
    arguments: tuple[str, ...]  # These are for the program map-case.
    sent_bytes: float = 0  # Each node sends this much payload in one exchange.

    @property
    def name(self) -> str:
        bursts = " in bursts" if self.has_bursts else ""
        return f"{self.suite}, {self.variant}, {self.path}, {self.loss_percent} % loss{bursts}"

    @property
    def command(self) -> tuple[str, ...]:
        return ("map-case", self.suite, *self.arguments)

    @property
    def useful_share(self) -> float:
        """At most this share of the bytes that are sent can be delivered as payload."""
        return PAYLOAD_SHARE * (1 - self.loss_percent / 100)

    def sending_ms(self, payload_bytes: float) -> float:
        return payload_bytes * 8e-3 / (self.path.mbit * self.useful_share)

    def ideal_exchange_ms(self) -> float:
        sending_ms, rtt_ms = self.sending_ms(self.sent_bytes), self.path.rtt_ms
        if self.suite == "request":
            return sending_ms + rtt_ms
        # The last byte must be sent and arrive, and so must the sum that depends on the last term.
        return max(sending_ms + rtt_ms / 2, sending_ms / 2 + rtt_ms)


_STREAM_PATHS = ((2500, 0.2), (1000, 1), (100, 2), (500, 20), (100, 80), (10, 40), (50, 300))
_EXCHANGE_PATHS = ((1000, 2), (100, 10), (100, 80), (1000, 40))
_EXCHANGE_LOSSES = ((0, False), (1, False), (5, False), (10, False), (5, True))
_KB, _MB = 1000, 1000_000
_REQUEST_SHAPES = ((2, _KB), (2, 10 * _KB), (2, 70 * _KB), (2, _MB))
_ALL_REDUCE_SHAPES = (*((ranks, size) for size in (100 * _KB, _MB) for ranks in (2, 4, 8)), (2, 10 * _MB))
_QUEUE_MIN, _SHORT_QUEUE_MIN = 150_000, 30_000


def _link(path: Path, loss_percent: int, changes: dict[str, object]) -> str:
    settings = {
        "rate": f"{path.mbit}mbit",
        "delay": f"{int(path.rtt_ms * 500)}us",
        "queue": _queue_bytes(path, path.rtt_ms),
        "loss": f"{loss_percent}%",
    }
    return ",".join(f"{key}={value}" for key, value in (settings | changes).items())


def _queue_bytes(path: Path, milliseconds: float, least: int = _QUEUE_MIN) -> int:
    return max(round(path.mbit * 125 * milliseconds), least)


def _stream_variants(path: Path) -> dict[str, dict[str, object]]:
    quarter_rtt_us = int(path.rtt_ms * 250)
    roomy_queue = _queue_bytes(path, max(path.rtt_ms, 10))  # Packets that arrive together must fit.
    return {
        "steady link": {},
        "short queue": {"queue": _queue_bytes(path, path.rtt_ms / 10, _SHORT_QUEUE_MIN)},
        "long queue": {"queue": _queue_bytes(path, path.rtt_ms * 8)},
        "bursts of 8": {"burst": 8},
        "jitter": {"queue": roomy_queue, "jitter": f"{max(quarter_rtt_us, 1000)}us"},
        "bunches": {"queue": roomy_queue, "bunch": "0:4ms"},
        "reordering": {"reorder": f"5%:{max(quarter_rtt_us, 500)}us"},
    }


def _streams() -> Iterator[Case]:
    for path, loss in itertools.product(map(Path._make, _STREAM_PATHS), (0, 1, 5, 10, 20, 30)):
        # A stream lasts for a gigabit, or 20 s if that is less, but for at least 100 round trips.
        length_ms = round(max(min(1e6 / path.mbit, 20_000), 100 * path.rtt_ms))
        for variant, changes in _stream_variants(path).items():
            if loss or "burst" not in changes:
                yield Case("stream", variant, path, loss, False, (_link(path, loss, changes), str(length_ms)))


def _exchanges(suite: str, shapes: tuple[tuple[int, int], ...]) -> Iterator[Case]:
    paths = map(Path._make, _EXCHANGE_PATHS)
    for path, (ranks, size), (loss, has_bursts) in itertools.product(paths, shapes, _EXCHANGE_LOSSES):
        sent = size if suite == "request" else 2 * size * (ranks - 1) / ranks
        count = 400 if suite == "request" and size < _MB else max(12, min(100, int(80 * _MB / (sent * ranks))))
        variant = f"{size // _MB} MB" if size >= _MB else f"{size // _KB} kB"
        arguments = [_link(path, loss, {"burst": 4} if has_bursts else {}), str(size), str(count)]
        if suite == "all-reduce":
            variant += f" on {ranks} ranks"
            arguments.append(str(ranks))
        yield Case(suite, variant, path, loss, has_bursts, tuple(arguments), sent)


SUITES = {
    "stream": list(_streams()),
    "all-reduce": list(_exchanges("all-reduce", _ALL_REDUCE_SHAPES)),
    "request": list(_exchanges("request", _REQUEST_SHAPES)),
}
