# SPDX-License-Identifier: MIT
"""Runs the processes of `gradwire check`. They use only loopback, and leave their results and logs in one directory."""
import contextlib
import json
import os
import secrets
import socket
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from .._coordinator_process import Coordinator
from .._hosting.local._processes import Process, ending_text, write_private
from ._job import ARGUMENTS, write_job
from ._results import GROUP_CHECKS, RANKS

_LIMIT_S = 300  # for each stage
_POLL_S = 0.1
_KEPT_VARIABLES = ("GRADWIRE_BIN",)  # the others could send the processes to a different run


@contextlib.contextmanager
def _python(directory: Path, name: str, words: Sequence[str], variables: dict[str, str]) -> Iterator[Process]:
    """Runs the module that `words` begin with, at most until the block ends."""
    inherited = {key: value for key, value in os.environ.items()
                 if not key.startswith("GRADWIRE_") or key in _KEPT_VARIABLES}
    for key in ("PYTHONPATH", "GRADWIRE_BIN"):  # the process works in a different directory
        if inherited.get(key):
            inherited[key] = os.pathsep.join(map(os.path.abspath, inherited[key].split(os.pathsep)))
    environment = {**inherited, "GRADWIRE_BIND": "127.0.0.1:0", **variables}
    with ((directory / f"{name}.log").open("w") as log,
          subprocess.Popen([sys.executable, "-P", "-m", *words], cwd=directory, env=environment,
                           stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=log) as process):
        try:
            yield process
        finally:
            process.kill()


def _wait(processes: list[Process]) -> str:
    """Returns "" once all have succeeded, or else what happened to the first that has not."""
    deadline = time.monotonic() + _LIMIT_S
    while time.monotonic() < deadline:
        codes = [process.poll() for process in processes]
        if failure := next(filter(None, codes), 0):
            return ending_text(failure)
        if None not in codes:
            return ""
        time.sleep(_POLL_S)
    return f"did not end within {_LIMIT_S} s"


def _start_coordinator(stack: contextlib.ExitStack, key_file: Path, out: Path) -> str:
    """Returns its address."""
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        probe.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{probe.getsockname()[1]}"
    options = ["--nodes", str(RANKS), "--use-all-nodes", "--wait", str(_LIMIT_S)]
    stack.callback(Coordinator.group(out, address, options, key_file=key_file).kill)
    return address


def run_group(directory: Path, device: str) -> None:
    key_file = directory / "key"
    write_private(key_file, secrets.token_hex(32))
    variables = {"GRADWIRE_KEY_FILE": str(key_file), "OMP_NUM_THREADS": "1"}
    with contextlib.ExitStack() as stack:
        # A coordinator ends with its run, so each check of Elastic needs its own.
        coordinators = {name: _start_coordinator(stack, key_file, directory / name)
                        for name in GROUP_CHECKS if name.startswith("Elastic")}
        plan = json.dumps({"directory": str(directory), "device": device, "coordinators": coordinators})
        ranks = [_python(directory, str(rank), ["gradwire._check._comparisons", str(rank), plan], variables)
                 for rank in range(RANKS)]
        _wait([stack.enter_context(rank) for rank in ranks])


def run_language(directory: Path, selection: dict[str, str]) -> None:
    """`selection` has the variables that leave only the device to check."""
    write_job(directory)
    variables = {**selection, "HF_HUB_OFFLINE": "1", "HF_HUB_DISABLE_PROGRESS_BARS": "1",
                 "GRADWIRE_CACHE": str(directory / "cache"), "XDG_STATE_HOME": str(directory / "state")}
    with _python(directory, "finetune", ["gradwire", *ARGUMENTS], variables) as command:
        failure = _wait([command])
    with _python(directory, "language", ["gradwire._check._language", str(directory), failure], variables) as judge:
        _wait([judge])
