# SPDX-License-Identifier: MIT
"""The arguments of `gradwire status`, `top`, `stop` and `drain`."""

import argparse

from .._hosting import _operations


def add_arguments(parser: argparse.ArgumentParser) -> None:
    command = parser.prog.split()[-1]
    if command == "drain":
        parser.add_argument("machine", metavar="MACHINE", help="a machine, or one member as `gradwire status` names it")
    parser.add_argument(
        "which",
        nargs="?",
        metavar="RUN",
        help="the run's --out, or the run or process that `gradwire status` names (default: what is "
        "running on this machine)",
    )
    if command == "status":
        parser.add_argument("--json", action="store_true", help="print a line of JSON for each command")


def main(args: argparse.Namespace) -> int:
    match args.command:
        case "status":
            _operations.status(args.which, as_json=args.json)
        case "top":
            _operations.top(args.which)
        case "stop":
            _operations.stop(args.which)
        case "drain":
            _operations.drain(args.machine, args.which)
    return 0
