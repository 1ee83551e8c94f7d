# SPDX-License-Identifier: MIT
"""What a joiner checks before it takes a job: that its packages fit, and that its user accepts the host's code."""
import re
import shlex
import sys
from collections.abc import Mapping
from pathlib import Path

from ..._script_job._variables import Variables
from ..._terminal import counted, log, plain, size_text, write
from ...errors import Error, InputError
from ..local._machine import installed_version, own_version
from ..net._messages import Message

QUANTIZER = "bitsandbytes"  # `finetune` needs it only for a base model in 4 bits
# Those of them that a job imports are compared between the machines.
PACKAGES = ("torch", "torchvision", "transformers", "peft", "trl", "accelerate", "datasets", QUANTIZER)
_MINIMUMS = {"torch": (2, 10), "transformers": (5, 3), "peft": (0, 18)}
_VIEWED_MAX = 1 << 20  # bytes of a file
_LISTED_MAX = 40


def _numbers(version: str) -> tuple[int, ...]:
    return tuple(map(int, re.findall(r"[0-9]{1,9}", version)[:2]))


def require_quantizer() -> None:
    if not installed_version(QUANTIZER):
        raise InputError(f"the run stores the model in 4 bits, which needs {QUANTIZER}. Run: pip install {QUANTIZER}")


def check_packages(welcome: Message) -> None:
    """The advice is a command that the user may paste, so it holds only known names and valid versions."""
    wanted, problems, advice = {"gradwire": welcome["version"], **welcome["packages"]}, [], []
    for name, theirs in wanted.items():
        if name not in ("gradwire", *PACKAGES) or not re.fullmatch(r"[0-9][\w.+!-]{0,63}", theirs, re.ASCII):
            raise InputError(f"the host sent an invalid list of packages; expected versions of {', '.join(PACKAGES)}")
        own = own_version() if name == "gradwire" else installed_version(name)
        if own and _numbers(own) == _numbers(theirs) and (name != "gradwire" or own == theirs):
            continue
        if own and name != "gradwire" and _numbers(own)[:1] == _numbers(theirs)[:1] \
                and _numbers(own) >= _MINIMUMS.get(name, ()):
            log(f"warning: this machine has {name} {own}, and the host {theirs}; results may differ in rounding")
            continue
        problems.append(f"{name} is {own or 'not installed'} here, and {theirs} on the host")
        advice.append(shlex.quote(f"{name}=={theirs.partition('+')[0]}"))
    if problems:
        raise InputError(f"{'; '.join(problems)}. Run: pip install {' '.join(advice)}")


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
