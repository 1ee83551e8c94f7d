# SPDX-License-Identifier: MIT
"""The scoreboard's JSON file, and the ratios that follow from it.

The file has "setup", "date", "is_trial" and "cases". A case has either "error", or what comparison.compare returns.
A case that was kept from an earlier file has its own "setup" and "date".
"""

import json
import math
import statistics
import sys
from collections.abc import Iterator
from pathlib import Path

import tables
from records import Record

TOLERANCE = 0.1  # A ratio has got worse if it has fallen by more than this share.
NOT_MEASURED = {"error": "not measured yet"}  # A new case has this entry in the published file.


def ratios(result: Record) -> list[float]:
    """Returns Gradwire's speed over the peer's in each round. There are none after a failure or at unequal quality."""
    if "error" in result or not result.get("quality", {"is_met": True})["is_met"]:
        return []
    return tables.ratios(result["peers_s"][result["peer"]], result["gradwire_s"])


def ratio(result: Record) -> float | None:
    rounds = ratios(result)
    return statistics.median(rounds) if rounds else None


def verdict(result: Record) -> str:
    if result == NOT_MEASURED:
        return NOT_MEASURED["error"]
    if "error" in result:
        return "failed"
    peer = result["peer"].partition(",")[0]  # Its setting follows the comma.
    value = ratio(result)
    return f"{value:.2f} times the speed of {peer}" if value else f"not the same quality as {peer}"


def quality_text(result: Record) -> str:
    return "{measure} {gradwire:.3f}, {peer:.3f}".format(**result["quality"]) if "quality" in result else ""


def setup_of(board: Record, name: str) -> dict[str, str]:
    return board["cases"][name].get("setup", board["setup"])


def merged(earlier: Record, later: Record) -> Record:
    """Returns `later` with the cases that only `earlier` has. Those keep the setup and date of their measurement."""
    origin = {"setup": earlier["setup"], "date": earlier["date"]}
    kept = {name: result if result == NOT_MEASURED else origin | result for name, result in earlier["cases"].items()}
    return later | {"cases": kept | later["cases"]}


def _check_setup(setup: dict[str, str]) -> None:
    if missing := {"CPU", "Commit", "Release"} - setup.keys():
        raise KeyError(*sorted(missing))


def _check_case(name: str, result: Record) -> None:
    if "error" in result:
        return
    for side in (result["gradwire_s"], result["peers_s"][result["peer"]]):
        times = [seconds for seconds in side if seconds is not None]
        if not times or not all(0 < seconds < math.inf for seconds in times):
            raise ValueError(f"{name} has the times {side}, which must be positive numbers")
    quality_text(result)
    verdict(result)


def load(path: Path) -> Record:
    try:
        board = json.loads(path.read_bytes())
        if missing := {"setup", "date", "is_trial", "cases"} - board.keys():
            raise KeyError(*sorted(missing))
        _check_setup(board["setup"])
        for name, result in board["cases"].items():
            _check_setup(setup_of(board, name))
            _check_case(name, result)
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


def comparable_cases(earlier: Record, later: Record) -> list[str]:
    measured = {name for name, result in later["cases"].items() if result != NOT_MEASURED}
    return [name for name, result in earlier["cases"].items() if ratio(result) and name in measured]


def setup_changes(earlier: Record, later: Record) -> list[str]:
    """Returns each difference in the machine or the libraries of the comparable cases once."""
    changes = []
    for name in comparable_cases(earlier, later):
        for key, before in setup_of(earlier, name).items():
            now = setup_of(later, name).get(key, before)
            if key not in ("Commit", "Release") and now != before:
                changes.append(f"{key} changed from {before} to {now}")
    return list(dict.fromkeys(changes))


def regressions(earlier: Record, later: Record) -> Iterator[str]:
    for name in comparable_cases(earlier, later):
        old, new = earlier["cases"][name], later["cases"][name]
        if (ratio(new) or 0) < (ratio(old) or 0) * (1 - TOLERANCE):
            yield f"{name} got worse. Before: {verdict(old)}. Now: {verdict(new)}."
