# SPDX-License-Identifier: MIT
"""Shows a joiner's user the host's command and files, and asks whether they may run."""
import shlex
import sys
from collections.abc import Mapping
from pathlib import Path

from .._terminal import counted, log, plain, size_text, write
from ..errors import Error, InputError
from ._variables import Variables

_VIEWED_MAX = 1 << 20  # bytes of a file
_LISTED_MAX = 40


def _list(files: Mapping[str, Path], limit: int) -> None:
    names = sorted(files, key=lambda name: (not name.endswith((".py", ".pyc", ".so")), name))
    for name in names[:limit]:
        write(f"    {size_text(files[name].stat().st_size):>10}  {plain(name)}\n")
    if len(names) > limit:
        write(f"    and {len(names) - limit} more; l lists all\n")


def _view(files: Mapping[str, Path]) -> None:
    for name, path in files.items():
        with path.open("rb") as file:
            data = file.read(_VIEWED_MAX + 1)
        write(f"----- {plain(name)}\n")
        if b"\0" in data:
            write("(not text)\n")
            continue
        for line in data[:_VIEWED_MAX].decode(errors="replace").replace("\r\n", "\n").removesuffix("\n").split("\n"):
            write("| " + plain(line, "\t") + "\n")
        if len(data) > _VIEWED_MAX:
            write(f"(only the first {size_text(_VIEWED_MAX)} is shown)\n")


def _answer(uses_stdin: bool) -> str:
    write("Run it? [y]es, [n]o, [v]iew the files' text, or a file's name to view it: ")
    try:
        if uses_stdin:
            line = sys.stdin.readline()
        else:
            with open("/dev/tty") as terminal:
                line = terminal.readline()
    except (OSError, ValueError):
        line = ""
    if not line:
        write("\n")
        raise InputError("nothing was run, since there is no answer; if you trust the host, add --yes")
    return line.strip()


def confirm(command: list[str], variables: Variables, files: Mapping[str, Path], *, is_accepted: bool,
            uses_stdin: bool) -> None:
    """Raises unless the user accepts."""
    log("the host asks to run this command, which can do all that your account can:")
    write(f"    python {plain(shlex.join(command))}\n")
    if variables.passed:
        write("with these environment variables:\n")
    for name, value in variables.passed.items():
        write(f"    {name}={plain(shlex.quote(value))}\n")
    write(f"in a folder with {counted(len(files), 'file')}:\n")
    _list(files, len(files) if is_accepted else _LISTED_MAX)
    variables.warn_on_joiner()
    while not is_accepted:
        answer = _answer(uses_stdin)
        if answer.lower() in ("y", "yes"):
            return
        if answer.lower() in ("", "n", "no"):
            raise Error("nothing was run")
        if answer == "l":
            _list(files, len(files))
        elif answer in files or answer.lower() in ("v", "view"):
            _view({answer: files[answer]} if answer in files else files)
