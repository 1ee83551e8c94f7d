# SPDX-License-Identifier: MIT
"""`gradwire chat`: answers each line of a terminal or of standard input. See docs/guide/finetune-result.md."""
import argparse
import contextlib
import importlib
import re
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING

from .. import _devices
from .._hosting.local._gpus import usable_gpus
from .._terminal import log, plain, write
from ..errors import Error, InputError
from ..finetune import positive
from ..finetune.job._usable import add_memory_argument, apply_memory_limit
from ._saved_result import open_result

if TYPE_CHECKING:
    from ..finetune.inference._dialogue import Dialogue

_CLEAR, _QUOTES = "/clear", '"""'
_KEPT = "\n\t\xa0\u200c\u200d\u202f\u3000"  # spaces and joiners of ordinary text, which cannot control a terminal


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("result", metavar="OUT", type=Path,
                        help="the --out of `gradwire finetune`, or an adapter or a model such as OUT/best")
    parser.add_argument("--base", action="store_true", help="talk to the original model instead")
    parser.add_argument("--system", metavar="TEXT", help="the instruction (default: the one that was trained with)")
    parser.add_argument("--max-tokens", type=positive, metavar="N", default=1024,
                        help="the most tokens of an answer (default 1024)")
    add_memory_argument(parser)


def _check_text(name: str, text: str) -> None:
    if re.search("[\ud800-\udfff]", text):
        raise InputError(f"{name} has bytes that are not valid in {sys.getfilesystemencoding()}")


def _read_quoted(first_line: str, has_prompt: bool) -> str:
    """Reads on up to the closing quotes, or to the end of the input."""
    lines, prompt = [first_line.removeprefix(_QUOTES)], "... " if has_prompt else ""
    with contextlib.suppress(EOFError):
        while _QUOTES not in lines[-1]:
            lines.append(input(prompt).removesuffix("\r"))
    return "\n".join(lines).replace(_QUOTES, "", 1).strip()


def _questions(prompt: str) -> Iterator[str]:
    """Yields those that are not empty."""
    try:
        while True:
            line = input(prompt).lstrip("\ufeff").strip()
            if question := _read_quoted(line, bool(prompt)) if line.startswith(_QUOTES) else line:
                yield question
    except EOFError:
        return
    except UnicodeDecodeError as error:
        raise InputError(f"standard input has bytes that are not valid in {error.encoding}") from None


def _show(pieces: Iterable[str]) -> None:
    encoding = sys.stdout.encoding or "utf-8"
    for piece in pieces:
        text = plain(piece, _KEPT) if sys.stdout.isatty() else piece
        print(text.encode(encoding, "backslashreplace").decode(encoding), end="", flush=True)


def _respond(dialogue: "Dialogue", line: str, limit: int) -> None:
    _check_text("the question", line)
    if line == _CLEAR:
        dialogue.clear()
    else:
        _show(dialogue.answer(line, limit))


def _talk_in_terminal(dialogue: "Dialogue", limit: int) -> None:
    with contextlib.suppress(ImportError):
        importlib.import_module("readline")  # gives `input` editing and a history
    log(f"{_QUOTES} encloses several lines, {_CLEAR} starts a new conversation, Ctrl-C stops an answer, and Ctrl-D "
        "leaves")
    for line in _questions("> " if sys.stdout.isatty() else ""):
        try:
            _respond(dialogue, line, limit)
        except KeyboardInterrupt:
            print()
        except InputError as error:
            log(f"error: {error}")
    write("\n")


def main(args: argparse.Namespace) -> int:
    _check_text("--system", args.system or "")
    apply_memory_limit(args)
    usable_gpus()  # hides the others from PyTorch
    result = open_result("chat", args.result)
    from ..finetune.inference._dialogue import Dialogue

    log(f"loading the base model of {result.directory}" if args.base else f"loading {result.directory}")
    try:
        dialogue = Dialogue(result, args.system, uses_base=args.base)
        if sys.stdin.isatty():
            _talk_in_terminal(dialogue, args.max_tokens)
        else:
            for line in _questions(""):
                _respond(dialogue, line, args.max_tokens)
    except (RuntimeError, MemoryError) as error:
        if not _devices.is_out_of_memory(error):
            raise
        raise Error("the device is out of memory, and has no cheaper way to compute; free some memory, raise --memory "
                    "or shorten the conversation") from None
    return 0
