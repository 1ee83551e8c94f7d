# SPDX-License-Identifier: MIT
"""`gradwire status`, `top` and `stop`, for the commands `finetune`, `run` and `join` on this machine."""
import argparse
import os
import subprocess
import sys
import time
from pathlib import Path

from .._entry_points import coordinator
from .._hosting.host._stored_run import StoredRun
from .._hosting.local import _control
from .._hosting.local._control import Description
from .._hosting.local._session import OUTPUT_FILE
from .._native import program
from .._terminal import plain
from ..errors import InputError

_REFRESH_S = 1
_CLEAR_SCREEN = "\x1b[H\x1b[2J"
_NONE_RUNNING = "no finetune, run or join is running on this machine with this user and GRADWIRE_CACHE"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("which", nargs="?", metavar="RUN",
                        help="the run's --out, or the run or process that `gradwire status` names (default: what is "
                             "running on this machine)")


def _print(text: str) -> None:
    print(plain(text, "\n"), flush=True)


def _matches(command: Description, which: str | None) -> bool:
    if not which:
        return True
    return which in (command["run"], str(command["pid"])) or os.path.realpath(which) == command["directory"]


def _headline(command: Description) -> str:
    run = f", run {command['run']}" if command["run"] else ""
    place = f", in {command['directory']}" if command["directory"] else ""
    state = command["phase"] if command["exit_code"] is None else f"ended with exit code {command['exit_code']}"
    return f"gradwire {command['command']} (process {command['pid']}{run}){place}: {state}"


def _show_directory(directory: Path, has_coordinator: bool) -> None:
    if (directory / OUTPUT_FILE).exists():
        _print(f"output that did not reach the terminal is in {directory / OUTPUT_FILE}")
    if has_coordinator:
        _print("")
        subprocess.run([program("coordinator"), "status", StoredRun(directory).coordinator])


def _show(command: Description) -> None:
    _print("\n  | ".join([_headline(command), *command["output"]]))
    if command["directory"]:
        _show_directory(Path(command["directory"]), command["has_coordinator"] and command["exit_code"] is None)


def _show_ended(which: str | None) -> None:
    stored = StoredRun(Path(which or "").absolute())
    if which and stored.private.is_dir():
        record = stored.read()
        state = f"is unfinished, in the phase {record['phase']}" if record else "has finished"
        _print(f"no running command was found for {which}; its run {state}")
        _show_directory(stored.private.parent, stored.coordinator.is_dir())
    elif (last := _control.last()) and _matches(last, which):
        if not which:
            _print(f"{_NONE_RUNNING}. The last one to exit was:")
        _show(last)
    elif which:
        raise InputError(f"{which} is not a run; expected an --out, or a run or process that `gradwire status` names")
    else:
        raise InputError(f"{_NONE_RUNNING}; for an earlier run, give its --out")


def _watch(path: Path) -> None:
    """Only a host has the coordinator's view, and only once its job is ready."""
    if not sys.stdout.isatty():
        raise InputError("top needs a terminal; use `gradwire status`")
    while command := _control.describe(path):
        if command["has_coordinator"]:
            sys.argv = ["gradwire-coordinator", "top", str(StoredRun(Path(command["directory"])).coordinator)]
            coordinator()
        print(_CLEAR_SCREEN, end="")
        _show(command)
        time.sleep(_REFRESH_S)


def main(args: argparse.Namespace) -> int:
    found = {path: command for path, command in _control.running().items() if _matches(command, args.which)}
    if not found:
        _show_ended(args.which)
    elif args.command == "status":
        for command in found.values():
            _show(command)
    elif len(found) > 1:
        choices = "\n  ".join(map(_headline, found.values()))
        raise InputError(f"{len(found)} commands are running; give the process or directory of one:\n  {choices}")
    else:
        path, command = found.popitem()
        if args.command == "stop":
            _print(f"stopping process {command['pid']}, and waiting for its checkpoints")
            _control.stop(path)
        else:
            _watch(path)
        if (last := _control.last()) and last["pid"] == command["pid"]:
            _show(last)
    return 0
