# SPDX-License-Identifier: MIT
"""The commands that `gradwire` passes to gradwire-coordinator, which alone defines and checks their options.

Each of them waits for this module's imports, so the functions that need further modules import those themselves.
"""

import argparse
import os
import re
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import NoReturn

from .._entry_points import coordinator, reader_variables
from .._launcher import is_second_rank, launcher_name
from .._native import program
from .._terminal import log, write

TRAININGS = ("train", "resume")
JOBS = (*TRAININGS, "matmul", "nearest", "serve")
# Without any of these, a job computes in the coordinator's process.
_CLUSTER_OPTIONS = {"--listen", "--nodes", "--standalone", "--tcp", "--token-file"}
_INTERNAL_SECTIONS = ("Hosting", "Pool")
_WHERE = "The job runs on this machine and opens no port for nodes, unless --pool or a cluster option asks for them."


def own_name() -> str:
    """The coordinator starts the commands that it suggests with this."""
    return sys.argv[0] if Path(sys.argv[0]).name == "gradwire" and not _is_on_path() else "gradwire"


def _is_on_path() -> bool:
    return os.path.dirname(sys.argv[0]) in os.get_exec_path()


def offer_readers() -> None:
    """The coordinator starts `gradwire._records` with this Python, if it meets a file that it cannot read itself."""
    os.environ.update(reader_variables())


def become_coordinator(words: Sequence[str]) -> NoReturn:
    sys.argv = [own_name(), *words]
    coordinator()
    raise AssertionError("exec has returned")


def _is_builtin_model(path: Path) -> bool:
    """A fine-tuned model is never a single file. Its config.json, if it has one, has no section `model`."""
    import json

    if path.suffix == ".safetensors" and os.path.isfile(path):
        return True
    if all(os.path.isfile(path / name) for name in ("run.jsonl", "events.log")):
        return True
    try:
        return "layers" in json.loads((path / "config.json").read_bytes())["model"]
    except (OSError, ValueError, LookupError, TypeError):
        return False


def evaluates_builtin_model(words: Sequence[str]) -> bool:
    """Both programs have `eval`."""
    return any(_is_builtin_model(Path(word)) for word in words if not word.startswith("-"))


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Adds only what `gradwire` itself reads, for the help and the reference."""
    name = parser.prog.split()[-1]
    parser.usage = "%(prog)s ARGUMENT..."
    parser.epilog = f"It takes the arguments of `gradwire-coordinator {name}`, which `gradwire {name} --help` lists."
    if name in JOBS:
        from ._pool_job import add_pool_arguments

        add_pool_arguments(parser)
        parser.epilog += f" {_WHERE}"


def _concerns(section: str, name: str) -> bool:
    """A heading is like "matmul options:" or "HTTP options (train, serve):"."""
    heading = re.findall(r"[\w-]+", section.partition("\n")[0])
    return heading[0] == "Exit" or (
        heading[1:2] == ["options"] and name in heading and heading[0] not in _INTERNAL_SECTIONS
    )


def _print_help(name: str) -> None:
    import subprocess

    text = subprocess.run([program("coordinator"), "--help"], stdout=subprocess.PIPE, text=True, check=True).stdout
    sections = text.strip().split("\n\n")
    commands = next(section for section in sections if section.startswith("Commands:"))
    parts = []
    for entry in re.findall(rf"(?m)^  {name} .*(?:\n   +.*)*", commands):
        usage, summary = re.split(r"\s{2,}", entry.strip(), maxsplit=1)
        parts.append(f"Usage: gradwire {usage} [options]\n  " + re.sub(r"\n +", "\n  ", summary))
    concerning = [section for section in sections if _concerns(section, name)]
    parts += [section for section in concerning if section.startswith(name)]
    if name in JOBS:
        from ._pool_job import add_pool_arguments

        parser = argparse.ArgumentParser(usage=argparse.SUPPRESS, description=_WHERE, add_help=False)
        add_pool_arguments(parser)
        parts.append(parser.format_help().rstrip())
    parts += [re.sub(r" \(.*\):\n", ":\n", section, count=1) for section in concerning if not section.startswith(name)]
    print("\n\n".join(parts))


def _asks_for_help(words: Sequence[str]) -> bool:
    return "--help" in words or "-h" in words


def uses_pool(words: Sequence[str]) -> bool:
    return not {"--pool", "--address", "--new-ticket"}.isdisjoint(word.partition("=")[0] for word in words)


def is_lasting_job(words: Sequence[str]) -> bool:
    """A job with --pool or --hosts outlives its terminal, and `gradwire status` and `stop` find it."""
    uses_hosts = "--hosts" in words or "--hostfile" in words
    return words[0] in JOBS and (uses_pool(words) or uses_hosts) and not _asks_for_help(words)


def warn_of_duplicate_jobs(words: Sequence[str]) -> None:
    """It is no error, because a script may give each rank different arguments."""
    is_for_library = "--client-fd" in words
    if words[0] not in JOBS or is_for_library or _asks_for_help(words) or not is_second_rank():
        return
    job = "train" if words[0] == "resume" else words[0]
    warning = (
        f"warning: under {launcher_name()}, each rank runs a separate job; "
        f"for one job on all ranks, use `gradwire launch {job}`"
    )
    if "--json" in words:
        import json

        write(json.dumps({"note": warning}) + "\n")
    else:
        log(warning)


def pass_on(words: Sequence[str]) -> int:
    """Returns only after printing the help. Otherwise this process becomes the coordinator."""
    name, *arguments = words
    if _asks_for_help(arguments):
        _print_help(name)
        return 0
    is_local = name in JOBS and _CLUSTER_OPTIONS.isdisjoint(arguments)
    own_nodes = "auto" if name in TRAININGS else "0"
    become_coordinator([name, *(["--standalone", own_nodes] if is_local else []), *arguments])
