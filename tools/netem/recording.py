# SPDX-License-Identifier: MIT
"""`net record`: runs linkrec on one end of a real path, and writes the client's two traces."""

import argparse
import shlex
import subprocess
from pathlib import Path

import interruption
import network as nets
from links import Failure
from output import check_writable
from processes import bound_to_us


def add_options(parser: argparse.ArgumentParser) -> None:
    """linkrec checks the numbers."""
    parser.add_argument("address", metavar="HOST:PORT")
    parser.add_argument("--listen", action="store_true")
    parser.add_argument("--out")
    parser.add_argument("--seconds")
    parser.add_argument("--max-rate", default="1000")
    parser.add_argument("--wait")


def _measure(*words: str) -> tuple[str, int]:
    """Returns linkrec's output and the exit code. A signal ends the recording early, but keeps it."""
    command = [*bound_to_us("TERM"), nets.program("linkrec", "bin-tools"), *words]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, start_new_session=True) as process:
        signals = interruption.pass_on(process.terminate)
        traces, _ = process.communicate()
    if process.returncode < 0 and not signals:
        raise Failure(f"linkrec was terminated by signal {-process.returncode}")
    code = 128 + signals[0] if signals else process.returncode
    return traces if process.returncode == 0 else "", code


def _trace_paths(prefix: str) -> list[Path]:
    if "," in prefix:
        raise Failure(f"--out {prefix}: the name of a trace cannot contain a comma", 2)
    paths = [Path(f"{prefix.removesuffix('.csv')}.{direction}.csv") for direction in ("up", "down")]
    for path in paths:
        if path.exists():
            raise Failure(f"{path} already exists; remove it or change --out", 2)
        check_writable("--out", path)
    return paths


def record(options: argparse.Namespace) -> int:
    if options.listen:
        if options.out:
            raise Failure("--out cannot be combined with --listen, because the client writes both traces", 2)
        _, code = _measure(
            "listen", options.address, options.seconds or "3600", options.max_rate, options.wait or "600"
        )
        return code
    paths = _trace_paths(options.out or "path")
    traces, code = _measure("connect", options.address, options.seconds or "30", options.max_rate, options.wait or "30")
    if not traces:
        return code
    replay = [nets.NET, "up", "replay"]
    for path, trace in zip(paths, traces.split("\n\n"), strict=True):
        path.write_text(trace.rstrip() + "\n")
        replay += ["--link", f"trace={path}"]
    print(f"Wrote {paths[0]} and {paths[1]}. To replay them, with this machine as node 0:")
    print(shlex.join(replay))
    return code
