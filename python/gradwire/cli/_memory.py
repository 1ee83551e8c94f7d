# SPDX-License-Identifier: MIT
"""The option --memory of `gradwire finetune` and `gradwire join`."""

import argparse
import os

from .._host_memory import parse_limit


def _limit(text: str) -> str:
    try:
        parse_limit(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None
    return text


def add_memory_argument(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--memory",
        type=_limit,
        metavar="SIZE",
        help="the most memory that the model takes on each of this machine's devices, such as 6GiB "
        "(default: what is free)",
    )


def apply_memory_limit(args: argparse.Namespace) -> None:
    """Call it before `this_machine`. The members inherit the limit."""
    if args.memory:
        os.environ["GRADWIRE_MEMORY"] = args.memory
