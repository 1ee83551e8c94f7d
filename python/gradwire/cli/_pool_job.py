# SPDX-License-Identifier: MIT
"""The arguments that `gradwire` reads of `train`, `resume`, `matmul`, `nearest` and `serve` with --pool."""

import argparse
import select
import subprocess
import threading
from collections.abc import Sequence

from .._builtin_job._command import run_in_pool
from .._builtin_job._kind import BuiltinKind
from .._builtin_job._preparation import value_of
from .._hosting.host._options import HostOptions
from .._hosting.host._pool import POOL_NAME
from .._hosting.host._roster import MACHINES_MAX
from .._hosting.local._session import SESSION
from .._native import program
from ..errors import InputError
from ._coordinator import TRAININGS

_EXCLUDED = ("--standalone", "--token-file", "--plain", "--hosts", "--hostfile", "--port-fd", "--ready-fd")


def pool_name(text: str) -> str:
    if not POOL_NAME.fullmatch(text):
        raise argparse.ArgumentTypeError(
            f"{text!r} is not a pool's name; expected up to 64 letters, digits, dots, "
            "hyphens and underscores, starting with a letter or digit"
        )
    return text


def add_pool_arguments(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("Pool options")
    group.add_argument(
        "--pool",
        type=pool_name,
        metavar="NAME",
        help="also use the machines that `join --stay` with this pool's ticket, after the pool's earlier jobs; "
        "--nodes then counts this machine too",
    )
    group.add_argument(
        "--address",
        action="append",
        default=[],
        metavar="HOST[:PORT]",
        help="put this address into the ticket instead of this machine's own, as for forwarded ports; repeatable",
    )
    group.add_argument("--new-ticket", action="store_true", help="revoke the pool's earlier ticket")


def _attach_own_values(words: Sequence[str]) -> list[str]:
    """argparse would take a separate value that begins with a hyphen for an option."""
    attached: list[str] = []
    for word in words:
        if attached and attached[-1] in ("--pool", "--address", "--listen"):
            attached[-1] += f"={word}"
        else:
            attached.append(word)
    return attached


def _parse(name: str, words: Sequence[str]) -> tuple[argparse.Namespace, list[str]]:
    """Returns the pool's options, and the arguments for the coordinator."""
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False, exit_on_error=False)
    add_pool_arguments(parser)
    parser.add_argument("--listen", default="")
    try:
        args, arguments = parser.parse_known_args(_attach_own_values(words))
    except argparse.ArgumentError as error:
        raise InputError(f"{error} (see gradwire {name} --help)") from None
    if not args.pool:
        raise InputError("--address and --new-ticket need --pool NAME")
    for option in _EXCLUDED:
        if option in arguments:
            raise InputError(f"--pool and {option} cannot be used together; a pool has its own machines and key")
    return args, arguments


def _check(name: str, arguments: Sequence[str]) -> None:
    """A mistyped option must not first wait for its turn. Files are opened later, as an earlier job may write them."""
    # The coordinator reads all options up to --help. The first may become the value of an option that lacks its own.
    command = [str(program("coordinator")), name, *arguments, "--help", "--help"]
    checked = subprocess.run(command, capture_output=True, text=True, errors="replace", check=False)
    if checked.returncode:
        message = checked.stderr.strip().removeprefix("gradwire-coordinator: ")
        raise InputError(message.replace("gradwire-coordinator --help", f"gradwire {name} --help"))
    if name in ("matmul", "nearest") and not value_of(arguments, "-o"):
        raise InputError(f"{name} needs -o and the file for its result")
    nodes = value_of(arguments, "--nodes") or ""
    if nodes.isdecimal() and int(nodes) > MACHINES_MAX:
        raise InputError(f"--nodes is {nodes}; a pool has at most {MACHINES_MAX} machines")


def _stop_at_hang_up(client_fd: int) -> None:
    """The coordinator watches its client too, but does not exist while the job waits for its turn."""
    poller = select.poll()
    poller.register(client_fd, 0)
    if any(events & select.POLLHUP for _, events in poller.poll()):
        SESSION.stop()


def main(program_name: str, words: Sequence[str]) -> int:
    name = words[0]
    args, arguments = _parse(name, words[1:])
    _check(name, arguments)
    options = HostOptions(
        listen=args.listen,
        addresses=args.address,
        pool=args.pool,
        wants_new_ticket=args.new_ticket,
        reserves_stdout="--json" in arguments,
    )
    if client_fd := value_of(arguments, "--client-fd"):
        threading.Thread(target=_stop_at_hang_up, args=[int(client_fd)], daemon=True).start()
    threads, device = value_of(arguments, "--threads"), value_of(arguments, "--device")
    node_options = ["--threads", threads] if threads else []
    command = [program_name, name, *arguments]
    return run_in_pool(command, options, BuiltinKind(node_options, device), trains=name in TRAININGS)
