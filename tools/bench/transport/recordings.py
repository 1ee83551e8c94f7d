# SPDX-License-Identifier: MIT
"""Turns a folder of recorded links into the emulator's settings, and the emulator's records into figures.

`run --help` says how the folder's files belong together.
"""

import math
from pathlib import Path

from places import Failure

_OPPOSITE_SUFFIX = {".down": ".up", ".up": ".down"}
_DOCUMENTS = ("README", "LICENSE", "LICENCE", "COPYING")
_DELAY = "delay=20ms"


def _is_trace(path: Path) -> bool:
    is_other = path.name.upper().startswith((".", *_DOCUMENTS)) or path.suffix in (".delay", ".md")
    return path.is_file() and not is_other


def _delay(trace: Path) -> str:
    delays = trace.with_suffix(".delay")
    return f"delays={delays}" if delays.is_file() else _DELAY


def _replay(trace: Path) -> str:
    if "," in str(trace):
        raise Failure(f"{trace}: the path of a recording cannot contain a comma", 2)
    has_own_delay = trace.suffix.lower() == ".csv"
    return f"trace={trace}" if has_own_delay else f"trace={trace},{_delay(trace)}"


def _return_path(trace: Path) -> str:
    if trace.suffix in _OPPOSITE_SUFFIX:
        opposite = trace.with_suffix(_OPPOSITE_SUFFIX[trace.suffix])
        if opposite.is_file():
            return _replay(opposite)
    return _delay(trace)


def links(folder: Path) -> dict[str, tuple[str, str]]:
    """Returns the settings of the data's direction and of the return path, by the name of each recording."""
    if not folder.is_dir():
        raise Failure(f"{folder}: expected a folder of recordings", 2)
    traces = sorted(filter(_is_trace, folder.resolve().iterdir()))
    if not traces:
        raise Failure(f"{folder} has no recordings; expected Mahimahi traces or CSV files", 2)
    return {trace.name: (_replay(trace), _return_path(trace)) for trace in traces}


def queue_delays(history: str) -> dict[str, float]:
    """Returns the median and the 95th percentile over time, in seconds, of the queue delay in the data's direction.

    Each line of the emulator's history covers about the same time, and ends with that time's longest delay in ns.
    """
    delays_ns = sorted(int(line.split()[-1]) for line in history.splitlines() if line.startswith("0 up "))
    shares = {"queue_p50": 0.5, "queue_p95": 0.95}
    return {key: delays_ns[math.ceil(share * len(delays_ns)) - 1] / 1e9 for key, share in shares.items()}


def mean_lateness(counters: list[dict[str, int]]) -> float:
    """Returns the seconds that the emulator added to a packet's delay on average, by running late."""
    packets = sum(row["timed_packets"] for row in counters)
    return sum(row["late_sum_us"] for row in counters) / 1e6 / max(packets, 1)
