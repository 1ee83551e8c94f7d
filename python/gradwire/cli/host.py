# SPDX-License-Identifier: MIT
"""The arguments that `gradwire finetune` and `gradwire run` have for hosting a run."""

import argparse
import os
from pathlib import Path

from .._hosting.host._options import DEFAULT_GRACE_S, FIRST_PORT, HostOptions
from .._hosting.host._roster import MACHINES_MAX
from ._pool_job import pool_name

_GRACE_MAX_S = 86400


def _grace_seconds(text: str) -> int:
    if not (text.isdecimal() and 1 <= int(text) <= _GRACE_MAX_S):
        raise argparse.ArgumentTypeError(f"{text!r} is not a whole number of seconds from 1 to {_GRACE_MAX_S}")
    return int(text)


def _machine_count(text: str) -> int:
    if not (text.isdecimal() and 1 <= int(text) <= MACHINES_MAX):
        raise argparse.ArgumentTypeError(f"{text!r} is not a number from 1 to {MACHINES_MAX}")
    return int(text)


def add_host_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--nodes",
        type=_machine_count,
        metavar="N",
        help="wait for N machines, including this one (default: start at once; a Group takes a pool's machines)",
    )
    parser.add_argument(
        "--out", type=Path, metavar="DIR", help="directory for the result and for resuming (default: under runs/)"
    )
    parser.add_argument(
        "--listen",
        default="",
        metavar="ADDR:PORT",
        help=f"listen at this port, for UDP and TCP; 0 is any free one (default: all addresses, and the first free "
        f"port from {FIRST_PORT}, or the pool's)",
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
        type=pool_name,
        metavar="NAME",
        help="use the same ticket for all runs with this name, so that machines can `join --stay`; its jobs take turns",
    )
    parser.add_argument(
        "--http", metavar="ADDR:PORT", help="serve the dashboard there while the run trains; :PORT is on loopback"
    )
    parser.add_argument(
        "--http-token-file", metavar="FILE", help="the dashboard's bearer token; required unless ADDR is loopback"
    )
    parser.add_argument(
        "--grace",
        type=_grace_seconds,
        default=os.environ.get("GRADWIRE_GRACE_S") or DEFAULT_GRACE_S,
        metavar="SECONDS",
        help=f"time that the run waits for a member that is busy or behind (default {DEFAULT_GRACE_S}, or "
        "GRADWIRE_GRACE_S); the main member gets 60 times that",
    )
    parser.add_argument(
        "--use-all-nodes",
        action="store_true",
        default=os.environ.get("GRADWIRE_USE_ALL_NODES") == "1",
        help="let every member train, even if it slows the run",
    )
    parser.add_argument(
        "--new-ticket", action="store_true", help="revoke the earlier ticket of this run or pool, and keep the progress"
    )
    parser.add_argument(
        "--skip-absent",
        action="store_true",
        help="when resuming, do without the machines that do not come back, and any result that they hold",
    )


def host_options(args: argparse.Namespace) -> HostOptions:
    return HostOptions(
        nodes=args.nodes or 1,
        takes_whole_pool=args.nodes is None,
        listen=args.listen,
        addresses=args.address,
        pool=args.pool,
        http=args.http,
        http_token_file=args.http_token_file,
        grace_s=args.grace,
        uses_all_nodes=args.use_all_nodes,
        wants_new_ticket=args.new_ticket,
        skips_absent=args.skip_absent,
    )
