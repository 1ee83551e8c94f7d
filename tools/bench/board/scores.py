# SPDX-License-Identifier: MIT
"""The scoreboard's JSON file, and the ratios that follow from it.

The file has "setup", "date", "is_trial" and "cases". A case has either "error", or what comparison.compare returns.
"""

import json
import statistics
import sys
from collections.abc import Iterator
from pathlib import Path

import tables
from records import Record

TOLERANCE = 0.1  # A ratio has got worse if it has fallen by more than this share.


def ratios(result: Record) -> list[float]:
    """Returns Gradwire's speed over the peer's in each round. There are none after a failure or at unequal quality."""
    if "error" in result or not result.get("quality", {"is_met": True})["is_met"]:
        return []
    return tables.ratios(result["peers_s"][result["peer"]], result["gradwire_s"])


def ratio(result: Record) -> float | None:
    rounds = ratios(result)
    return statistics.median(rounds) if rounds else None


def verdict(result: Record) -> str:
    if "error" in result:
        return "failed"
    peer = result["peer"].partition(",")[0]  # Its setting follows the comma.
    value = ratio(result)
    return f"{value:.2f} times the speed of {peer}" if value else f"not the same quality as {peer}"


def load(path: Path) -> Record:
    try:
        board = json.loads(path.read_bytes())
        if missing := {"setup", "date", "is_trial", "cases"} - board.keys():
            raise KeyError(*sorted(missing))
        if missing := {"CPU", "Commit"} - board["setup"].keys():
            raise KeyError(*sorted(missing))
        for result in board["cases"].values():
            verdict(result)
    except OSError as error:
        sys.exit(f"{path}: {error.strerror}")
    except (ValueError, LookupError, TypeError, AttributeError) as error:
        sys.exit(f"{path}: expected a file from `scoreboard measure` ({type(error).__name__}: {error})")
    return board


def load_measured(path: Path) -> Record:
    board = load(path)
    if board["is_trial"]:
        sys.exit(f"{path} is from a trial, whose figures mean nothing; measure without --trial")
    return board


def as_text(board: Record) -> str:
    return json.dumps(board, indent=1) + "\n"


def save(board: Record, path: Path) -> None:
    """An interruption leaves either the old file or the new one."""
    partial = path.with_name(f"{path.name}.partial")
    partial.write_text(as_text(board))
    partial.replace(path)


def regressions(earlier: Record, later: Record) -> Iterator[str]:
    for name, old in earlier["cases"].items():
        new = later["cases"].get(name)
        ratio_now = (ratio(new) if new else None) or 0
        if ratio_now < (ratio(old) or 0) * (1 - TOLERANCE):
            yield f"{name} got worse: {verdict(new) if new else 'not measured'}, after {verdict(old)}"
