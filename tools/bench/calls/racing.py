# SPDX-License-Identifier: MIT
"""What a case consists of, and how its sides are timed."""

import contextlib
import math
import os
import resource
import statistics
import subprocess
import sys
import time
import zlib
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import psutil
from numpy.typing import NDArray

ROOT = Path(__file__).resolve().parents[3]
BIN = Path(os.environ.get("GRADWIRE_BIN", ROOT / "build/bin"))
Array = NDArray[Any]
Side = Callable[[], Any]

_SIZE_FACTOR_MAX = 1.4
_TURN_S = 0.01  # A faster side repeats its call for this long.
_CASE_S = 2.0  # The rounds end after this much CPU time, unless their number is given.
_ROUNDS_MAX = 7
_HOPELESS = 3  # A peer that is this many times slower than the best one leaves after the first round.


class Timed(NamedTuple):
    """What a side returns if only a part of its call counts."""

    seconds: float
    result: Any


class Race(NamedTuple):
    size: str
    ours: Side
    peers: Mapping[str, Side]
    agree: Callable[[Any, Any], object]  # whether our result matches a peer's
    target: float = 1.0
    describe: Callable[[Any], str] | None = None  # a result's quality, where the sides may differ
    calls: int = 1  # that a side makes each time


class Outcome(NamedTuple):
    size: str
    peer: str
    our_rounds_s: list[float]  # for one call
    peer_rounds_s: list[float]
    target: float
    is_right: bool
    note: str

    @property
    def ours_s(self) -> float:
        return statistics.median(self.our_rounds_s)

    @property
    def peer_s(self) -> float:
        return statistics.median(self.peer_rounds_s)

    @property
    def ratios(self) -> list[float]:
        return [theirs / ours for ours, theirs in zip(self.our_rounds_s, self.peer_rounds_s, strict=True)]


class Setup(contextlib.ExitStack):
    """Gives a case its sizes and data, and closes what it has opened."""

    def __init__(self, case: str, seed: int, is_trial: bool) -> None:
        super().__init__()
        self.rng = np.random.default_rng([seed, zlib.crc32(case.encode())])
        self.is_trial = is_trial
        self._varies = seed != 0

    def size(self, usual: int, trial: int | None = None) -> int:
        """A number near `usual`. A trial gets `trial`, which defaults to the square root."""
        if self.is_trial:
            return trial or math.isqrt(usual)
        return round(usual * _SIZE_FACTOR_MAX ** self.rng.uniform(-1, 1)) if self._varies else usual

    def normal(self, *shape: int, dtype: str = "float32") -> Array:
        return self.rng.standard_normal(shape, np.float32).astype(dtype, copy=False)

    def start(self, *command: object, **options: Any) -> "subprocess.Popen[bytes]":
        """Starts a process that runs until the case ends."""
        process = self.enter_context(subprocess.Popen(list(map(str, command)), **options))
        self.callback(process.terminate)
        return process


Case = Callable[[Setup], Race]


def run(*command: object) -> str:
    """Returns the command's output."""
    done = subprocess.run(list(map(str, command)), capture_output=True, text=True, check=False)
    if done.returncode:
        raise RuntimeError(f"{' '.join(map(str, command))}: exit code {done.returncode}: {done.stderr[-400:]}")
    return done.stdout


def coordinator(words: str) -> str:
    return run(BIN / "gradwire-coordinator", *words.split())


def gradwire_command(words: str) -> str:
    return run(sys.executable, "-m", "gradwire", *words.split())


def are_close(ours: Any, theirs: Any) -> bool:
    return np.shape(ours) == np.shape(theirs) and bool(np.abs(ours - theirs).max() <= 1e-4 * np.abs(theirs).max())


def cpu_seconds(running: list[int]) -> float:
    """The time of this process, of its children that have ended, and of the processes in `running`."""
    ended = resource.getrusage(resource.RUSAGE_CHILDREN)
    clocks = [~pid << 3 | 2 for pid in running]  # as from clock_getcpuclockid, which Python lacks
    return time.process_time() + ended.ru_utime + ended.ru_stime + sum(map(time.clock_gettime, clocks))


def _turn_seconds(side: Side, running: list[int], least_s: float) -> float:
    """The time of one call. The number of calls doubles until they take `least_s`, and only the last batch counts."""
    calls = 1
    while True:
        counted, start = [], cpu_seconds(running)
        for _ in range(calls):
            if isinstance(result := side(), Timed):
                counted.append(result.seconds)
            del result  # A large one would make the next call take new pages.
        spent_s = cpu_seconds(running) - start
        if spent_s >= least_s:
            return statistics.mean(counted) if counted else spent_s / calls
        calls *= 2


def _result(side: Side) -> Any:
    result = side()
    return result.result if isinstance(result, Timed) else result


def measure(race: Race, rounds: int | None, is_trial: bool) -> Outcome:
    """The first call of each side is checked. It also warms the side up, and so its time does not count."""
    sides = {"": race.ours, **race.peers}
    results = {name: _result(side) for name, side in sides.items()}
    wrong = [name for name in race.peers if not race.agree(results[""], results[name])]
    qualities = {name: race.describe(result) for name, result in results.items()} if race.describe else {}
    del results

    running = [child.pid for child in psutil.Process().children(recursive=True)]
    times: dict[str, list[float]] = {name: [] for name in sides}
    end_s = cpu_seconds(running) + (0 if is_trial else _CASE_S)
    for _ in range(rounds or _ROUNDS_MAX):
        for name, own in times.items():
            own.append(_turn_seconds(sides[name], running, 0 if is_trial else _TURN_S))
        best_s = min(min(own) for name, own in times.items() if name)
        times = {name: own for name, own in times.items() if not name or min(own) <= _HOPELESS * best_s}
        if not rounds and cpu_seconds(running) > end_s:
            break

    ours = times.pop("")
    peer = min(times, key=lambda name: statistics.median(times[name]))
    notes = [f"WRONG: differs from {wrong[0]}"] if wrong else []
    if qualities:
        notes.append(f"{qualities['']} against {qualities[peer]}")
    our_rounds_s, peer_rounds_s = ([seconds / race.calls for seconds in side] for side in (ours, times[peer]))
    return Outcome(race.size, peer, our_rounds_s, peer_rounds_s, race.target, not wrong, "; ".join(notes))
