# SPDX-License-Identifier: MIT
"""The `gradwire` command. It imports only the chosen subcommand, so that `--help` and `join` do not load PyTorch."""
import argparse
import importlib
import os
import re
import signal
import sys
from collections.abc import Callable, Sequence

from .._option_words import separate_values
from .._terminal import log
from .._visible_arguments import hide_tickets
from ..errors import STOPPED, Error, InputError, NumericError, PeerError
from . import _coordinator

_PASSED_ON = _coordinator.__name__
# Each module has add_arguments(parser). All but that one have main(args), which returns the exit code.
_COMMANDS = {
    "init": (_PASSED_ON, "inspect a table or an image folder, and write a configuration for train"),
    "train": (_PASSED_ON, "train a built-in model"),
    "resume": (_PASSED_ON, "continue a run of train from its newest checkpoint"),
    "predict": (_PASSED_ON, "apply a run of train to new data"),
    "export": ("gradwire.cli._export", "convert a run of train to ONNX, or to one safetensors file"),
    "matmul": (_PASSED_ON, "multiply matrices"),
    "nearest": (_PASSED_ON, "find the most similar rows of matrices"),
    "serve": (_PASSED_ON, "stay up as a matrix service and inference server"),
    "finetune": ("gradwire.cli._finetune", "fine-tune a language model, and print a ticket for other machines"),
    "chat": ("gradwire.cli._chat", "talk to a fine-tuned model"),
    "eval": ("gradwire.cli._eval", "measure a run of train on labelled data, or fine-tuned models against their base"),
    "merge": ("gradwire.cli._merge", "make a whole model of a fine-tuned adapter"),
    "run": ("gradwire.cli._run", "run your own training script, and print a ticket for other machines"),
    "join": ("gradwire.cli._join", "add this machine to the run or pool of a ticket"),
    "status": ("gradwire.cli._operate", "show the running and waiting jobs on this machine"),
    "top": ("gradwire.cli._operate", "watch a run in the terminal"),
    "explain": ("gradwire.cli._operate", "say why each machine of a run works or waits"),
    "stop": ("gradwire.cli._operate", "stop a run with a checkpoint, cancel a waiting job, or leave a joined run"),
    "drain": ("gradwire.cli._operate", "take a machine out of the run that this one hosts, without losing work"),
    "clean": ("gradwire.cli._clean", "list and remove what old runs have left in this machine's cache"),
    "check": ("gradwire.cli._check", "test this machine's devices with a built-in model and against plain PyTorch"),
    "launch": (_PASSED_ON, "run a built-in job as one rank of srun, mpirun or torchrun"),
    "group": (_PASSED_ON, "coordinate scripts that you start yourself"),
    "plan": (_PASSED_ON, "print a built-in model's layer shapes and estimated costs"),
    "describe": (_PASSED_ON, "print a built-in model's layers and preprocessing as JSON"),
    "verify": (_PASSED_ON, "compare the weights of two runs of train at every step"),
    "hash": (_PASSED_ON, "print the hash of a built-in model's weights"),
    "report": (_PASSED_ON, "write an HTML page that shows or compares runs"),
    "keygen": (_PASSED_ON, "write a new random key for --token-file"),
}
_LASTING = ("finetune", "run", "join")  # these outlive their terminal
_EXIT_CODES = ((InputError, 2), (PeerError, 3), (NumericError, 5), (Error, 1))


def make_parser(chosen: Sequence[str] = tuple(_COMMANDS)) -> argparse.ArgumentParser:
    """Only the `chosen` subcommands are imported and get their arguments."""
    parser = argparse.ArgumentParser(prog="gradwire", allow_abbrev=False,
                                     description="Train models and multiply matrices on one or more machines.")
    parser.add_argument("--version", action="store_true", help="print the version")
    commands = parser.add_subparsers(dest="command", metavar="COMMAND")
    for name, (module, summary) in _COMMANDS.items():
        command = commands.add_parser(name, help=summary, description=f"{summary[0].upper()}{summary[1:]}.",
                                      allow_abbrev=False)
        if name in chosen:
            importlib.import_module(module).add_arguments(command)
    return parser


def _parse(words: Sequence[str]) -> argparse.Namespace:
    parser = make_parser(words[:1])
    args = parser.parse_args(words)
    if not (args.command or args.version):
        parser.print_help(sys.stderr)
        parser.exit(2)
    return args


def _exit_code(action: Callable[[], int]) -> int:
    try:
        return action()
    except Error as error:
        log(f"error: {error}")
        return next(code for kind, code in _EXIT_CODES if isinstance(error, kind))
    except OSError as error:
        log(f"error: {error}")
        return 1
    except KeyboardInterrupt:
        log("stopped")
        return STOPPED


def _in_session(command: str, action: Callable[[], int]) -> int:
    from .._hosting.local._session import SESSION

    return SESSION.run(command, lambda: _exit_code(action))  # its error is kept as output too


def _check_zone() -> None:
    """Each member would refuse it as cluster/group/zones.c does, but only after the job has been prepared."""
    zone = os.environ.get("GRADWIRE_ZONE", "")
    if not re.fullmatch(r"[A-Za-z0-9._-]{0,63}", zone):
        raise InputError(f'GRADWIRE_ZONE is "{zone:.80}" (allowed: up to 63 letters, digits, dots, hyphens and '
                         "underscores)")


def _dispatch(args: argparse.Namespace) -> int:
    if args.version:
        from .._hosting.local._machine import own_version

        print(f"gradwire {own_version()}")
        return 0
    module = importlib.import_module(_COMMANDS[args.command][0])
    if args.command not in _LASTING:
        return int(module.main(args))
    _check_zone()
    return _in_session(args.command, lambda: module.main(args))


def _run_lasting_job(words: Sequence[str]) -> int:
    if _coordinator.uses_pool(words):
        from . import _pool_job

        return _pool_job.main(_coordinator.own_name(), words)
    from .._builtin_job._hosts import run_on_hosts

    return run_on_hosts([_coordinator.own_name(), *words])


def _parse_and_dispatch(words: Sequence[str]) -> int:
    name = words[0] if words else ""
    is_passed_on = name in _COMMANDS and _COMMANDS[name][0] == _PASSED_ON
    if is_passed_on:
        words = separate_values(words)
        _coordinator.offer_readers()
        _coordinator.warn_of_duplicate_jobs(words)
    if is_passed_on and _coordinator.is_lasting_job(words):
        # As in the coordinator, SIGINT counts even in a script's background job, which inherits it as ignored.
        signal.signal(signal.SIGINT, signal.default_int_handler)
        return _in_session(name, lambda: _run_lasting_job(words))
    if is_passed_on or (name == "eval" and _coordinator.evaluates_builtin_model(words[1:])):
        return _coordinator.pass_on(words)
    return _dispatch(_parse(words))


def main(words: Sequence[str] | None = None) -> int:
    hide_tickets()
    return _exit_code(lambda: _parse_and_dispatch(sys.argv[1:] if words is None else words))
