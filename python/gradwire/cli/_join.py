# SPDX-License-Identifier: MIT
"""The arguments of `gradwire join`."""

import argparse
import contextlib
import os
import subprocess
import sys

from .. import _cards
from .._builtin_job._kind import BuiltinKind
from .._host_memory import within_setting
from .._hosting._kind import Consent
from .._hosting.joiner._command import join
from .._hosting.joiner._doctor import doctor
from .._hosting.joiner._options import JoinOptions
from .._hosting.local._processes import TICKET_VARIABLE
from .._hosting.net._dialling import redirected
from .._hosting.net._link import limit_rate, prefer_tcp
from .._hosting.net._ticket import NO_HOST, Ticket
from .._native import program
from .._paths import absolute
from .._terminal import log, parse_size, write
from .._visible_arguments import process_showing_ticket
from ..errors import InputError
from ._kinds import KINDS
from ._memory import add_memory_argument, apply_memory_limit

_TICKET_MAX = 8192
_NODE_MEMORY_MAX = 1 << 50


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "ticket",
        nargs="?",
        metavar="TICKET",
        help=f"the word that the host printed; without it {TICKET_VARIABLE}, or else standard input",
    )
    parser.add_argument("--yes", action="store_true", help="run the script of `gradwire run` without asking")
    parser.add_argument(
        "--max-size",
        type=parse_size,
        default="64G",
        metavar="SIZE",
        help="the most that the job's files may add up to (default 64G)",
    )
    parser.add_argument(
        "--wait",
        type=int,
        default=10,
        metavar="SECONDS",
        help="time to try to reach the host at the start (default 10)",
    )
    parser.add_argument(
        "--address",
        action="append",
        default=[],
        metavar="HOST[:PORT]",
        help="reach the host there instead of at the ticket's addresses, as through a tunnel or a "
        "forwarded port; repeatable",
    )
    parser.add_argument(
        "--stay", action="store_true", help="with the ticket of a --pool: wait for each of its runs, and join it"
    )
    parser.add_argument(
        "--doctor",
        action="store_true",
        help="check the network, the ticket, the packages and this machine, without joining",
    )
    parser.add_argument(
        "--tcp",
        action="store_true",
        help="reach the host by TCP even if UDP passes (default: TCP only while UDP gets no answer)",
    )
    parser.add_argument(
        "--rate-limit",
        metavar="RATE",
        help="the most that this command and its jobs send together, such as 20mbit or 500kbit (default: no limit)",
    )
    add_memory_argument(parser)
    node = parser.add_argument_group("options for train, matmul, nearest and serve")
    node.add_argument("--idle", action="store_true", help="compute at idle priority, so that other programs come first")
    node.add_argument("--threads", metavar="N", help="compute threads (default: the fastest number)")
    node.add_argument(
        "--device",
        help="train on cpu, gpu, gpu:N, opencl, or with auto on a GPU if that is faster; gpu and auto start a node for "
        "each card (default: that of gradwire-node)",
    )
    node.add_argument("--data", metavar="DIR", help="look for the job's data files here first")


def _node_options(args: argparse.Namespace) -> list[str]:
    """Checks them now, so that a mistake does not wait for the pool's first job."""
    options = ["--idle"] if args.idle else []
    if args.threads is not None:
        options += ["--threads", args.threads]
    if args.device is not None:
        _cards.for_nodes(args.device)
    if args.data is not None:
        if not os.path.isdir(args.data):
            raise InputError(f"--data is {args.data}; expected a directory")
        options += ["--data", absolute(args.data)]
    if args.memory:
        options += ["--memory", str(max(within_setting(_NODE_MEMORY_MAX) >> 20, 1))]
    if options:
        checked = subprocess.run([program("node"), *options, "--version"], capture_output=True, text=True, check=False)
        if checked.returncode:
            raise InputError(checked.stderr.strip().removeprefix("gradwire-node: "))
    return options


def _read_input() -> str:
    """Stops at the end of a whole ticket, since a pipe may stay open. A mail program may have wrapped the word."""
    if sys.stdin is None:
        return ""
    if sys.stdin.isatty():
        write("Ticket: ")
        return sys.stdin.readline(_TICKET_MAX)
    text = ""
    while line := sys.stdin.buffer.readline(_TICKET_MAX - len(text)):
        text += line.decode(errors="replace")
        with contextlib.suppress(InputError):
            Ticket.parse(text)
            break
    return text


def _read_ticket(source: str) -> Ticket:
    text = _read_input() if source == "-" else source
    if not text.strip():
        raise InputError(f"there is no ticket; give it as an argument, in {TICKET_VARIABLE} or on standard input")
    ticket = Ticket.parse(text)
    if ticket.run == NO_HOST:
        raise InputError(
            "this ticket is from a coordinator that was started by hand; give it to `gradwire-node --join`, or to a "
            "group's script in GRADWIRE_JOIN"
        )
    return ticket


def main(args: argparse.Namespace) -> int:
    apply_memory_limit(args)
    if args.rate_limit is not None:
        limit_rate(args.rate_limit)
    source = args.ticket or os.environ.get(TICKET_VARIABLE) or "-"
    ticket = _read_ticket(source)
    if args.stay and (process := process_showing_ticket()):
        log(f"warning: other users can see the ticket in the arguments of {process}; give it on standard input instead")
    kinds = (*KINDS, BuiltinKind(_node_options(args), args.device))
    if args.doctor:
        return doctor(redirected(ticket, args.address), args.wait, kinds)
    if args.tcp:
        prefer_tcp()
    options = JoinOptions(
        consent=Consent(is_given=args.yes, uses_stdin=source != "-" or sys.stdin.isatty()),
        max_size=args.max_size,
        wait_s=args.wait,
        addresses=args.address,
        stays=args.stay,
        has_memory_limit=bool(args.memory),
    )
    return join(ticket, options, kinds)
