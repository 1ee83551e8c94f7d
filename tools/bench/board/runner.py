# SPDX-License-Identifier: MIT
"""Measures cases into the scoreboard's file. Each has its own process, so that its failure stops no other."""

import contextlib
import datetime
import json
import os
import re
import signal
import subprocess
import sys
import time
import zlib
from pathlib import Path

import records
import scores
from catalog import Case
from records import Record

_PACKAGES = (
    "numpy",
    "torch",
    "transformers",
    "peft",
    "trl",
    "torchft",
    "faiss-cpu",
    "dask",
    "jax",
    "onnxruntime",
    "openvino",
)
_TIMEOUT_FACTOR, _TIMEOUT_MIN_S, _CLEANUP_S = 4, 600, 15


def _release() -> str:
    """The release that the tree is, or will become."""
    (version,) = re.findall(r"project\(gradwire VERSION (\S+)", (records.ROOT / "CMakeLists.txt").read_text())
    return version


def current_setup() -> dict[str, str]:
    """Returns what must be equal for all cases in one file."""
    setup, cpu = records.setup(), records.cpu_info()
    del setup["Date"]
    setup["Release"] = _release()
    # Virtual machines give different processors the same name.
    identity = " ".join(cpu.get(key, "") for key in ("cpu family", "model", "stepping", "flags", "CPU part"))
    setup |= {"CPU checksum": f"{zlib.crc32(identity.encode()):08x}", "Python": sys.version.split()[0]}
    for name in _PACKAGES:
        setup[name] = records.package_version(name) or "none"
    setup["ngtcp2"] = records.library_version("libngtcp2") or "none"
    return setup


def _require_same_setup(board: Record, path: Path) -> None:
    for key, value in current_setup().items():
        if board["setup"].get(key) != value:
            sys.exit(f"{path} has {key} {board['setup'].get(key)}, but that is now {value}; measure into a new file")


def open_board(path: Path, is_trial: bool) -> Record:
    """Returns the results so far, which must be from the same commit, machine and libraries."""
    if not path.exists():
        return {"setup": current_setup(), "date": str(datetime.date.today()), "is_trial": is_trial, "cases": {}}
    board = scores.load(path)
    if board["is_trial"] != is_trial:
        sys.exit(f"{path} was measured {'without' if is_trial else 'with'} --trial; measure into a new file")
    _require_same_setup(board, path)
    return board


def _environment(build: Path) -> dict[str, str]:
    """Drops the caller's settings of Gradwire and OpenBLAS, which could slow either side."""
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(("GRADWIRE_", "OPENBLAS_"))}
    inherited |= records.best_openblas_kernel()
    return inherited | {
        "GRADWIRE_BUILD": str(build),
        "GRADWIRE_BIN": str(build / "bin"),
        "PYTHONPATH": os.pathsep.join(filter(None, [str(records.ROOT / "python"), os.environ.get("PYTHONPATH")])),
        "PYTHONUNBUFFERED": "1",
        "OMP_NUM_THREADS": "1",
        "HF_HUB_OFFLINE": "1",
    }


def _stop(process: subprocess.Popen[bytes]) -> None:
    """The first signal lets the suite remove its networks and programs."""
    process.send_signal(signal.SIGINT)
    with contextlib.suppress(subprocess.TimeoutExpired):
        process.wait(_CLEANUP_S)
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


def _run_case(name: str, case: Case, log: Path, build: Path, is_trial: bool) -> Record:
    out = log.with_suffix(".json")
    script = records.ROOT / "tools/bench" / case.suite.script
    command = [sys.executable, "-B", str(script), name, str(out), *(["--trial"] if is_trial else [])]
    timeout_s = max(_TIMEOUT_MIN_S, _TIMEOUT_FACTOR * case.expected_s)
    with log.open("a") as file:
        process = subprocess.Popen(
            command, env=_environment(build), stdin=subprocess.DEVNULL, stdout=file, stderr=file, start_new_session=True
        )
    try:
        if process.wait(timeout_s):
            return {"error": f"exit code {process.returncode}"}
    except subprocess.TimeoutExpired:
        return {"error": f"not finished after {timeout_s} s"}
    finally:
        _stop(process)
    result = json.loads(out.read_text())
    out.unlink()
    return result


def remaining(board: Record, cases: dict[str, Case]) -> dict[str, Case]:
    """A case that failed runs again. One with a result never does, however bad that is."""
    done = {name for name, result in board["cases"].items() if "error" not in result}
    return {name: case for name, case in cases.items() if name not in done}


def measure(board: Record, cases: dict[str, Case], path: Path, build: Path) -> None:
    logs = path.with_suffix(".logs")
    logs.mkdir(parents=True, exist_ok=True)
    for name, case in remaining(board, cases).items():
        start, log = time.monotonic(), logs / f"{name}.log"
        result = _run_case(name, case, log, build, board["is_trial"])
        result["took_s"] = round(time.monotonic() - start)
        _require_same_setup(board, path)
        board["cases"][name] = result
        scores.save(board, path)
        if "error" in result:
            outcome = f"{result['error']}; see {log}"
        else:
            outcome = "works" if board["is_trial"] else scores.verdict(result)
        print(f"{name}: {outcome} ({result['took_s']} s)", flush=True)
