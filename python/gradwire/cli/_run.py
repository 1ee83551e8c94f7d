# SPDX-License-Identifier: MIT
"""The arguments of `gradwire run`."""

import argparse

from .._script_job._command import ScriptOptions, run_script
from .._terminal import parse_size
from .host import add_host_arguments, host_options


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("script", metavar="SCRIPT", help="a Python script that uses Elastic, make_elastic or Group")
    parser.add_argument(
        "arguments",
        nargs=argparse.REMAINDER,
        metavar="ARGS",
        default=[],
        help="its arguments; the options below come before SCRIPT",
    )
    parser.add_argument("-m", dest="is_module", action="store_true", help="SCRIPT names a module, as for python -m")
    add_host_arguments(parser)
    parser.add_argument(
        "--project",
        metavar="DIR",
        help="the directory in which the script runs, and which is shipped (default: the current one "
        "if the command uses its files, otherwise the script's)",
    )
    parser.add_argument(
        "--include",
        action="append",
        default=[],
        metavar="PATH",
        help="also ship this path of the project, which may have wildcards; repeatable",
    )
    parser.add_argument(
        "--exclude",
        action="append",
        default=[],
        metavar="PATTERN",
        help="do not ship what matches this pattern, written as in .gitignore; repeatable",
    )
    parser.add_argument(
        "--env",
        action="append",
        default=[],
        metavar="NAME[=VALUE]",
        help="set this variable on every machine, by default to its value here; repeatable",
    )
    parser.add_argument(
        "--max-size",
        type=parse_size,
        default="256M",
        metavar="SIZE",
        help="the most that the shipped files may add up to (default 256M)",
    )


def main(args: argparse.Namespace) -> int:
    options = ScriptOptions(
        script=args.script,
        arguments=args.arguments,
        is_module=args.is_module,
        host=host_options(args),
        out=args.out,
        project=args.project,
        include=args.include,
        exclude=args.exclude,
        env=args.env,
        max_size=args.max_size,
    )
    return run_script(options)
