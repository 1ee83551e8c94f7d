# SPDX-License-Identifier: MIT
"""Reads the questions of `gradwire chat` from a terminal or standard input, and shows the answers."""

import contextlib
import importlib
import re
import sys
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from ..._terminal import log, plain, write
from ...errors import InputError

if TYPE_CHECKING:
    from ..data._reply import Reply
    from ._dialogue import Dialogue

_CLEAR, _QUOTES = "/clear", '"""'
_KEPT = "\n\t\xa0\u200c\u200d\u202f\u3000"  # spaces and joiners of ordinary text, which cannot control a terminal


def check_text(name: str, text: str) -> None:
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


def show(pieces: Iterable[str]) -> None:
    encoding = sys.stdout.encoding or "utf-8"
    for piece in pieces:
        text = plain(piece, _KEPT) if sys.stdout.isatty() else piece
        print(text.encode(encoding, "backslashreplace").decode(encoding), end="", flush=True)


def _show_reply(versions: Iterable["Reply"]) -> None:
    """Shows what each version adds: its reasoning on standard error, and its content on standard output."""
    reasoning = content = ""
    reply = None
    for reply in versions:
        if not content and reply.reasoning.startswith(reasoning):
            write(plain(reply.reasoning.removeprefix(reasoning), _KEPT))
            reasoning = reply.reasoning
            write("\n" if reasoning and reply.content else "")
        if reply.content.startswith(content):
            show([reply.content.removeprefix(content)])
            content = reply.content
    if reply and reply.content != content:  # Some of what was shown has turned out not to be content.
        is_shown = content.startswith(reply.content.rstrip())
        show(["\n", "" if is_shown else reply.content])


def _respond(dialogue: "Dialogue", line: str, limit: int) -> None:
    check_text("the question", line)
    if line == _CLEAR:
        dialogue.clear()
    else:
        _show_reply(dialogue.answer(line, limit))


def _talk_in_terminal(dialogue: "Dialogue", limit: int) -> None:
    with contextlib.suppress(ImportError):
        importlib.import_module("readline")  # gives `input` editing and a history
    log(
        f"{_QUOTES} encloses several lines, {_CLEAR} starts a new conversation, Ctrl-C stops an answer, and Ctrl-D "
        "leaves"
    )
    for line in _questions("> " if sys.stdout.isatty() else ""):
        try:
            _respond(dialogue, line, limit)
        except KeyboardInterrupt:
            print()
        except InputError as error:
            log(f"error: {error}")
    write("\n")


def converse(dialogue: "Dialogue", limit: int) -> None:
    """Runs until the input ends. `limit` is the most tokens of an answer."""
    if sys.stdin.isatty():
        _talk_in_terminal(dialogue, limit)
    else:
        for line in _questions(""):
            _respond(dialogue, line, limit)
