# SPDX-License-Identifier: MIT
"""`gradwire check`: two processes on this machine compare the backend, Elastic and Split with plain PyTorch."""
import argparse
import contextlib
import importlib.util
import json
import os
import platform
import secrets
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from .._native import program
from .._terminal import log
from ..errors import InputError
from ._machine import installed_version, own_version

RANKS = 2
# Name, and the largest difference from plain PyTorch that passes, as a part of the change that training makes.
CHECKS = {"collectives": 0.0, "DDP": 1e-3, "Split": 1e-3, "Elastic sync": 1e-3, "Elastic bfloat16": 5e-2,
          "Elastic local": 0.5}
_LIMIT_S, _POLL_S, _LOG_LINES = 55, 0.1, 25
_PACKAGES = ("torch", "numpy", "transformers", "peft", "bitsandbytes")
_KEPT_VARIABLES = ("GRADWIRE_BIN",)  # the others could send the processes to a different run


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--device", default="", help="such as cpu or cuda:1 (default: the first two GPUs, or the one "
                        "GPU, or the CPU)")


def _start_coordinators(stack: contextlib.ExitStack, directory: Path) -> dict[str, str]:
    """One for each check of Elastic, since a coordinator ends with its run."""
    addresses = {}
    for name in (name for name in CHECKS if name.startswith("Elastic")):
        with socket.socket(type=socket.SOCK_DGRAM) as probe:
            probe.bind(("127.0.0.1", 0))
            addresses[name] = f"127.0.0.1:{probe.getsockname()[1]}"
        process = stack.enter_context(subprocess.Popen(
            [program("coordinator"), "group", "--listen", addresses[name], "--nodes", str(RANKS), "--use-all-nodes",
             "--wait", str(_LIMIT_S), "--token-file", directory / "key", "--out", directory / name],
            stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
        stack.callback(process.kill)
    return addresses


def _run_ranks(directory: Path, device: str) -> None:
    """Until all have ended, one has failed, or the time is up."""
    (directory / "key").touch(0o600)
    (directory / "key").write_text(secrets.token_hex(32))
    environment = {name: value for name, value in os.environ.items()
                   if not name.startswith("GRADWIRE_") or name in _KEPT_VARIABLES}
    environment.update(GRADWIRE_BIND="127.0.0.1:0", GRADWIRE_KEY_FILE=str(directory / "key"), OMP_NUM_THREADS="1")
    deadline, ranks = time.monotonic() + _LIMIT_S, []
    with contextlib.ExitStack() as stack:
        plan = json.dumps({"directory": str(directory), "device": device,
                           "coordinators": _start_coordinators(stack, directory)})
        for rank in range(RANKS):
            output = stack.enter_context((directory / f"{rank}.log").open("w"))
            ranks.append(stack.enter_context(subprocess.Popen(
                [sys.executable, "-P", "-m", "gradwire.cli._comparisons", str(rank), plan], env=environment,
                stdin=subprocess.DEVNULL, stdout=output, stderr=output)))
            stack.callback(ranks[-1].kill)
        while None in (codes := [rank.poll() for rank in ranks]) and not any(codes) and time.monotonic() < deadline:
            time.sleep(_POLL_S)


def _read_results(path: Path) -> dict[str, Any]:
    return dict(map(json.loads, path.read_text().splitlines())) if path.exists() else {}


def verdict(name: str, results: list[dict[str, Any]]) -> tuple[bool, str]:
    """Each rank's result is a difference, the text of an exception, or absent."""
    found = [result.get(name) for result in results]
    if error := next((each for each in found if isinstance(each, str)), None):
        return False, error
    differences = [each for each in found if each is not None]
    if len(differences) < len(found):
        return False, f"no result: a process has failed, or {_LIMIT_S} s have passed"
    return (all(each <= CHECKS[name] for each in differences),
            f"differs by {max(differences):.1e}; the limit is {CHECKS[name]:g}")


def main(args: argparse.Namespace) -> int:
    if not importlib.util.find_spec("torch"):
        raise InputError("check needs PyTorch; run `pip install torch`")
    log(f"comparing {RANKS} processes with plain PyTorch; this takes under a minute")
    start = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="gradwire-") as scratch:
        _run_ranks(Path(scratch), args.device)
        results = [_read_results(Path(scratch, f"{rank}.jsonl")) for rank in range(RANKS)]
        logs = [Path(scratch, f"{rank}.log").read_text(errors="replace") for rank in range(RANKS)]
    if refusal := next((result["refusal"] for result in results if "refusal" in result), None):
        raise InputError(refusal)
    versions = ", ".join(f"{name} {version}" for name in _PACKAGES if (version := installed_version(name)))
    print(f"gradwire {own_version()}, Python {platform.python_version()}, {platform.platform()}\n{versions}")
    for rank, result in enumerate(results):
        print(f"process {rank}: {result.get('device', 'has not started')}")
    verdicts = {name: verdict(name, results) for name in CHECKS}
    for name, (has_passed, text) in verdicts.items():
        print(f"{'ok' if has_passed else 'FAILED':8}{name:18}{text}")
    passed = sum(has_passed for has_passed, _ in verdicts.values())
    for rank, text in enumerate(logs if passed < len(CHECKS) else []):
        print(f"\nthe last output of process {rank}:", *text.splitlines()[-_LOG_LINES:], sep="\n  ")
    print(f"{passed} of {len(CHECKS)} checks passed in {time.monotonic() - start:.0f} s")
    return int(passed < len(CHECKS))
