# SPDX-License-Identifier: MIT
"""The `gradwire` command. It imports only the chosen subcommand, so that `--help` and `join` do not load PyTorch."""
import argparse
import importlib
import sys
from collections.abc import Callable, Sequence

from .._terminal import log
from ..errors import STOPPED, Error, InputError, NumericError, PeerError

# Each module has add_arguments(parser) and main(args), which returns the exit code.
_COMMANDS = {
    "finetune": ("gradwire.cli._finetune", "fine-tune a language model, and print a ticket for other machines"),
    "chat": ("gradwire.cli._chat", "talk to a fine-tuned model"),
    "eval": ("gradwire.cli._eval", "measure fine-tuned models against their base"),
    "merge": ("gradwire.cli._merge", "make a whole model of a fine-tuned adapter"),
    "run": ("gradwire.cli._run", "run your own training script, and print a ticket for other machines"),
    "join": ("gradwire.cli._join", "add this machine to the run of a ticket"),
    "status": ("gradwire.cli._operate", "show the runs on this machine"),
    "top": ("gradwire.cli._operate", "watch a run in the terminal"),
    "explain": ("gradwire.cli._operate", "say why each machine of a run works or waits"),
    "stop": ("gradwire.cli._operate", "stop a run with a checkpoint, or leave one that this machine has joined"),
    "drain": ("gradwire.cli._operate", "take a machine out of the run that this one hosts, without losing work"),
    "clean": ("gradwire.cli._clean", "list and remove what old runs have left in this machine's cache"),
    "check": ("gradwire.cli._check", "compare Gradwire with plain PyTorch on this machine's devices"),
}
_COORDINATOR_COMMANDS = ("init", "train", "resume", "predict", "matmul", "nearest", "serve")
_LASTING = ("finetune", "run", "join")  # these outlive their terminal
_EXIT_CODES = ((InputError, 2), (PeerError, 3), (NumericError, 5), (Error, 1))


def make_parser(chosen: Sequence[str] = tuple(_COMMANDS)) -> argparse.ArgumentParser:
    """Only the `chosen` subcommands are imported and get their arguments."""
    parser = argparse.ArgumentParser(prog="gradwire", allow_abbrev=False,
                                     description="Train a model on several machines, with one command on each.")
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
    if words and words[0] in _COORDINATOR_COMMANDS:
        parser.error(f"{words[0]} is a command of a different program; run `gradwire-coordinator {words[0]}`")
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


def _dispatch(args: argparse.Namespace) -> int:
    if args.version:
        from .._hosting.local._machine import own_version

        print(f"gradwire {own_version()}")
        return 0
    module = importlib.import_module(_COMMANDS[args.command][0])
    if args.command not in _LASTING:
        return int(module.main(args))
    from .._hosting.local._session import SESSION

    return SESSION.run(args.command, lambda: _exit_code(lambda: module.main(args)))  # its error is kept as output too


def main(words: Sequence[str] | None = None) -> int:
    return _exit_code(lambda: _dispatch(_parse(sys.argv[1:] if words is None else words)))
