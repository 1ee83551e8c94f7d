# SPDX-License-Identifier: MIT
"""What the cases share: their settings, the stopwatch, and the form of a row."""

import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import records
import torch

_LAPS, _LAP_S = 5, 0.05
_LONG_CALL_S = 1  # A call that takes longer is timed only once.


def time_text(seconds: float) -> str:
    unit, size = ("us", 1e-6) if seconds < 1e-3 else ("ms", 1e-3) if seconds < 1 else ("s", 1)
    value = seconds / size
    return f"{value:.{0 if value >= 100 else 1 if value >= 10 else 2}f} {unit}"


class Race(NamedTuple):
    device: str  # This is Gradwire's: "gpu", or in a trial also "cpu".
    is_trial: bool
    compiles: bool
    directory: Path  # It is removed after the case.
    results: Path

    @property
    def torch_device(self) -> str:
        """On the stand-in for the driver, only Gradwire has a card."""
        return "cuda" if self.device == "gpu" and torch.cuda.is_available() else "cpu"

    def now(self) -> float:
        """Returns the time at which the card has finished PyTorch's work."""
        if self.torch_device == "cuda":
            torch.cuda.synchronize()
        return time.perf_counter()

    def seconds(self, call: Callable[[], object]) -> float:
        """Returns the median time of a call. The caller has warmed it up."""

        def lap(count: int) -> float:
            start = self.now()
            for _ in range(count):
                call()
            return (self.now() - start) / count

        once_s = lap(1)
        if self.is_trial or once_s > _LONG_CALL_S:
            return once_s
        return statistics.median(lap(max(1, round(_LAP_S / once_s))) for _ in range(_LAPS))

    def report(self, own_s: float, peer: str, peer_s: float, target: float | None, note: str = "-") -> None:
        """Stores a row at once, so that it survives a later failure."""
        row = {"Gradwire": time_text(own_s), "Peer": peer, "Its time": time_text(peer_s)}
        records.append(self.results, row | {"Speed": f"{peer_s / own_s:.2f}", "Target": target or "-", "Note": note})


def run_python(*words: object) -> float:
    """Returns the seconds of the whole command."""
    start = time.perf_counter()
    done = subprocess.run([sys.executable, *map(str, words)], capture_output=True, text=True, check=False)
    seconds = time.perf_counter() - start
    if done.returncode or "on the CPU instead" in done.stderr:
        sys.exit(f"{done.args} has failed, or has not used the card:\n{done.stdout}{done.stderr.rstrip()}")
    return seconds
