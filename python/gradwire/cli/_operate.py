# SPDX-License-Identifier: MIT
"""The arguments of `gradwire status`, `top`, `explain`, `stop` and `drain`."""

import argparse

from .._hosting import _operations
from ._coordinator import become_coordinator


def add_arguments(parser: argparse.ArgumentParser) -> None:
    command = parser.prog.split()[-1]
    if command == "drain":
        parser.add_argument("machine", metavar="MACHINE", help="a machine, or one member as `gradwire status` names it")
    parser.add_argument(
        "which",
        nargs="?",
        metavar="RUN",
        help="the run's --out or -o, or the run or process that `gradwire status` names (default: what is "
        "running on this machine)",
    )
    if command == "status":
        parser.add_argument("--json", action="store_true", help="print a line of JSON for each command")
    if command == "explain":
        parser.add_argument(
            "--set",
            action="append",
            default=[],
            metavar="KEY=VALUE",
            help="answer for a different link, batch or threshold; may be repeated",
        )
        parser.add_argument("--step", metavar="N", help="explain the decision that held at this step")
        parser.add_argument("--thresholds", action="store_true", help="list the planner's thresholds")
        parser.add_argument("--json", action="store_true", help="print JSON")


def _explain_options(args: argparse.Namespace) -> list[str]:
    options = [word for setting in args.set for word in ("--set", setting)]
    if args.step is not None:
        options += ["--step", args.step]
    return options + [f"--{flag}" for flag in ("thresholds", "json") if getattr(args, flag)]


def _coordinator_options(args: argparse.Namespace) -> list[str]:
    match args.command:
        case "status" if args.json:
            return ["--json"]
        case "explain":
            return _explain_options(args)
        case "drain":
            return [args.machine]
    return []


def main(args: argparse.Namespace) -> int:
    if args.which and _operations.is_coordinators(args.which):
        become_coordinator([args.command, args.which, *_coordinator_options(args)])
    match args.command:
        case "status":
            _operations.status(args.which, as_json=args.json)
        case "top":
            _operations.top(args.which)
        case "explain":
            _operations.explain(args.which, _explain_options(args), needs_run=not args.thresholds)
        case "stop":
            _operations.stop(args.which)
        case "drain":
            _operations.drain(args.machine, args.which)
    return 0
