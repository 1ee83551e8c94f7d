# SPDX-License-Identifier: MIT
"""The cases of time_map.py in which flows share one bottleneck, and their table."""

import itertools
from collections.abc import Iterator
from typing import NamedTuple

from map_cases import PAYLOAD_SHARE
from records import Record

_MBIT, _LENGTH_MS = 20, 30_000
_BOTTLENECKS = {
    "a queue of 40 ms": f"rate={_MBIT}mbit,queue=100000",
    "a queue of 10 packets": f"rate={_MBIT}mbit,queue=15000",
    "CoDel": f"rate={_MBIT}mbit,queue=500000,codel=5ms:100ms",
    "a policer": f"police={_MBIT}mbit:100k,rate={10 * _MBIT}mbit",
}


class Load(NamedTuple):
    name: str
    cubic_flows: int
    clients: int
    request_bytes: int  # With 0, each client sends a stream.


_LOADS = (
    Load("16 clients", 0, 16, 10_000),
    Load("CUBIC and 8 clients", 1, 8, 10_000),
    Load("CUBIC and a stream", 1, 1, 0),
)


class SharedCase(NamedTuple):
    bottleneck: str
    load: Load

    @property
    def name(self) -> str:
        return f"shared, {self.bottleneck}, {self.load.name}"

    @property
    def command(self) -> tuple[str, ...]:
        numbers = (_LENGTH_MS, self.load.cubic_flows, self.load.clients, self.load.request_bytes)
        return ("shared-case", f"{_BOTTLENECKS[self.bottleneck]},delay=20ms", *map(str, numbers))

    def result(self, figures: Record) -> Record:
        """The shares are those of the payload that the link can carry."""
        capacity_bytes = figures["timed_ms"] * _MBIT * 125 * PAYLOAD_SHARE
        return {
            "used": (figures["cubic_bytes"] + figures["client_bytes"]) / capacity_bytes,
            "cubic": figures["cubic_bytes"] / capacity_bytes,
            "dropped": figures["dropped"] / figures["packets"],
        }


SHARED_CASES = list(itertools.starmap(SharedCase, itertools.product(_BOTTLENECKS, _LOADS)))


def table(results: dict[str, Record], baseline: dict[str, Record] | None) -> Iterator[str]:
    """Yields nothing if no such case was run."""
    sides = [side for side in (results, baseline) if side]
    cases = [case for case in SHARED_CASES if all(case.name in side for side in sides)]
    if cases:
        yield "| Bottleneck | Flows | Goodput of all | CUBIC's goodput | Packets dropped |"
        yield "|---|---|---|---|---|"
    for case in cases:
        outcomes = [side[case.name] for side in sides]
        used, cubic, dropped = (
            "; ".join(f"{100 * outcome[key]:.0f} %" if key in outcome else "fails" for outcome in outcomes)
            for key in ("used", "cubic", "dropped")
        )
        cells = [case.bottleneck[0].upper() + case.bottleneck[1:], case.load.name, used]
        yield f"| {' | '.join([*cells, cubic if case.load.cubic_flows else '', dropped])} |"


def losses(results: dict[str, Record], baseline: dict[str, Record], tolerance: float) -> Iterator[str]:
    """Names the cases in which all flows, or CUBIC, have lost over `tolerance` of the link."""
    for case in SHARED_CASES:
        if case.name not in results or "used" not in baseline.get(case.name, {}):
            continue
        for key, who in (("used", "all flows get"), ("cubic", "CUBIC gets")):
            share, before = results[case.name].get(key, 0), baseline[case.name][key]
            if share < before - tolerance:
                yield f"{case.name}: {who} {share:.0%} of the link, was {before:.0%}"
