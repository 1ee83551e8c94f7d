# SPDX-License-Identifier: MIT
"""The arguments that `gradwire finetune` and `gradwire run` have for hosting a run."""

import argparse
from pathlib import Path
from typing import Any

from .._hosting.host import _host
from .._hosting.host._host import Job as Job
from .._hosting.host._options import FIRST_PORT, HostOptions
from .._hosting.host._pool import POOL_NAME
from .._hosting.host._roster import MACHINES_MAX


def _pool_name(text: str) -> str:
    if not POOL_NAME.fullmatch(text):
        raise argparse.ArgumentTypeError(
            f"{text!r} is not a pool's name; expected up to 64 letters, digits, dots, "
            "hyphens and underscores, starting with a letter or digit"
        )
    return text


def _machine_count(text: str) -> int:
    if not (text.isdecimal() and 1 <= int(text) <= MACHINES_MAX):
        raise argparse.ArgumentTypeError(f"{text!r} is not a number from 1 to {MACHINES_MAX}")
    return int(text)


def add_host_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--nodes",
        type=_machine_count,
        default=1,
        metavar="N",
        help="wait for N machines, including this one (default 1: start at once)",
    )
    parser.add_argument(
        "--out", type=Path, metavar="DIR", help="directory for the result and for resuming (default: under runs/)"
    )
    parser.add_argument(
        "--listen",
        default="",
        metavar="ADDR:PORT",
        help=f"listen at this port, for UDP and TCP (default: all addresses, and the first free port "
        f"from {FIRST_PORT})",
    )
    parser.add_argument(
        "--address",
        action="append",
        default=[],
        metavar="HOST[:PORT]",
        help="put this address into the ticket instead of this machine's own, as for forwarded ports; repeatable",
    )
    parser.add_argument(
        "--pool",
        type=_pool_name,
        metavar="NAME",
        help="use the same ticket for all runs with this name, so that machines can `join --stay`",
    )
    parser.add_argument(
        "--http", metavar="ADDR:PORT", help="serve the dashboard there while the run trains; :PORT is on loopback"
    )
    parser.add_argument(
        "--http-token-file", metavar="FILE", help="the dashboard's bearer token; required unless ADDR is loopback"
    )


def host_options(args: argparse.Namespace) -> HostOptions:
    """A namespace that was made for an earlier release lacks the later options."""
    given = vars(args)
    return HostOptions(
        nodes=args.nodes,
        listen=args.listen,
        addresses=args.address,
        pool=given.get("pool"),
        http=given.get("http"),
        http_token_file=given.get("http_token_file"),
    )


class Host(_host.Host):
    """The host with its released signature, which takes parsed arguments and the name of a kind."""

    def __init__(self, args: argparse.Namespace, kind: str, *arguments: Any, **keywords: Any) -> None:
        super().__init__(host_options(args), kind, *arguments, **keywords)
