# SPDX-License-Identifier: MIT
"""Rewords the coordinator's messages for a caller who passed arguments and arrays, not flags and files."""
import re
import shlex
from collections.abc import Iterable

from ._native import program

_ARGUMENTS = {"--standalone": "nodes", "--nodes": "Nodes.count", "--listen": "Nodes.listen", "--out": "out",
              "--threads": "Nodes.threads", "--token-file": "Nodes.token_file", "--impair": "Nodes.impair"}
_FILES = {"train-x.npy": "x", "train-y.npy": "y", "test-x.npy": "test[0]", "test-y.npy": "test[1]", "x.npy": "x",
          "y.npy": "y", "init.safetensors": "the model's weights", "model.safetensors": "the model's weights",
          "config.json": "the configuration"}
_PHRASES = (
    (r"^gradwire-coordinator: | \(see gradwire-coordinator --help\)", ""),
    (r"--standalone 0\b", "nodes=0"),
    (r"--set train\.init=(.*)", r'init="\1"'),
    (r"--set data\.csv\.(\w+)=(\w+)", r'data={"csv": {"\1": "\2"}}'),
    (r"^--set (.*?: (?=cluster\.))?", ""),
)


def _frame(match: re.Match[str]) -> str:
    """A place in a data frame's file, whose first row is on line 2."""
    return ("test" if match["test"] else "x") + (f", row {int(match['line']) - 2}" if match["line"] else "")


def reword(text: str, scratch: Iterable[object]) -> str:
    """`scratch` names the directories that hold this package's temporary files."""
    for directory in scratch:
        prefix = re.escape(f"{directory}/")
        text = re.sub(rf"{prefix}config\.json(:\d+)*: ", "", text)
        text = re.sub(rf"({prefix})?\b(?:train-|(?P<test>test-))?x-frame\.csv(:(?P<line>\d+):\d+)?", _frame, text)
        text = re.sub(rf"{prefix}([\w-]+\.\w+)", lambda match: _FILES.get(match[1], match[0]), text)
    resume = rf"'?{re.escape(str(program('coordinator')))}'? resume ((?:'[^']*'|\\'|[^\s'])+).*"
    text = re.sub(resume, lambda match: f"model.resume({shlex.split(match[1])[0]!r})", text)
    for pattern, replacement in _PHRASES:
        text = re.sub(pattern, replacement, text, flags=re.MULTILINE)
    return re.sub(r"(?<![^\s(])--[a-z-]+(?![\w/])", lambda match: _ARGUMENTS.get(match[0], match[0]), text)
