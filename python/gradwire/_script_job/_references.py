# SPDX-License-Identifier: MIT
"""Finds the paths and modules that a command refers to, in its arguments and its source text. No code is run."""
import ast
import os
import re
import warnings
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

_OUTPUT_NAME = re.compile(r"(?i)(^|[-_.])(o|out|outputs?|outdir|save|logs?|logdir|logging|makedirs)($|[-_.])")


class Reference(NamedTuple):
    """A word that may be a path."""

    word: str
    is_output: bool  # judging by the option, function or variable that receives it


def _reference(word: str, receiver: str) -> Iterator[Reference]:
    if word.strip("./") and word.isprintable():
        yield Reference(word, bool(_OUTPUT_NAME.search(receiver)))


def in_arguments(arguments: Sequence[str]) -> list[Reference]:
    """Understands `--name PATH`, `--name=PATH`, `name=PATH`, `@PATH`, and lists with commas."""
    found: list[Reference] = []
    option = ""
    for argument in arguments:
        name, has_value, value = argument.partition("=")
        if not argument.startswith("-"):
            found += _reference(argument, option)
        if has_value or not argument.startswith("-"):
            text = value if has_value else argument.removeprefix("@")
            for word in (text, *text.split(",")):
                found += _reference(word, name if has_value else option)
        option = argument if argument.startswith("-") and not has_value else ""
    return list(dict.fromkeys(found))


def _nodes(file: Path) -> list[ast.AST]:
    """Python itself reports a file that cannot be parsed, when the script runs."""
    try:
        with warnings.catch_warnings(action="ignore"):
            return list(ast.walk(ast.parse(file.read_bytes())))
    except (OSError, SyntaxError, ValueError, RecursionError):
        return []


def _text(node: ast.AST | None) -> str:
    """Returns a string constant, or the fixed directory at the start of a formatted string."""
    if isinstance(node, ast.JoinedStr) and node.values:
        directory = _text(node.values[0]).rpartition("/")[0]
        return f"{directory}/" if directory else ""
    return node.value if isinstance(node, ast.Constant) and isinstance(node.value, str) else ""


def _name(node: ast.AST) -> str:
    return str(getattr(node, "attr", getattr(node, "id", "")))


def in_source(file: Path) -> list[Reference]:
    """Takes the strings that can start a path: assigned values, first arguments and keyword arguments."""
    found: list[Reference] = []
    for node in _nodes(file):
        if isinstance(node, ast.Assign):
            found += _reference(_text(node.value), _name(node.targets[0]))
        elif isinstance(node, ast.AnnAssign):
            found += _reference(_text(node.value), _name(node.target))
        elif isinstance(node, ast.Call) and _name(node.func) not in ("print", "get"):
            first, second, *_ = [*map(_text, node.args), "", ""]
            opens_to_write = _name(node.func) == "open" and second.startswith(("w", "a", "x"))
            is_output = opens_to_write or _name(node.func).endswith(("TrainingArguments", "SummaryWriter"))
            found += _reference(first, "output" if is_output else _name(node.func))
            for keyword in node.keywords:
                found += _reference(_text(keyword.value), first if keyword.arg == "default" else keyword.arg or "")
    return list(dict.fromkeys(found))


def _module_files(module: str, root: Path) -> list[Path]:
    """Returns the files below `root` that an import of the module runs."""
    parts = module.split(".")
    stems = [root.joinpath(*parts[:count]) for count in range(1, len(parts) + 1)]
    return [file for stem in stems for file in (stem / "__init__.py", Path(f"{stem}.py")) if os.path.isfile(file)]


def _imports(file: Path, roots: Sequence[Path]) -> Iterator[Path]:
    for node in _nodes(file):
        if isinstance(node, ast.Import):
            modules, places = [alias.name for alias in node.names], roots
        elif isinstance(node, ast.ImportFrom):
            modules = [f"{node.module}.{alias.name}" if node.module else alias.name for alias in node.names]
            places = file.parents[node.level - 1:node.level] if node.level else roots
        else:
            continue
        for module in modules:
            yield from next(filter(None, (_module_files(module, place) for place in places)), [])


def sources(script: Path, folder: Path) -> list[Path]:
    """Returns the script and the files that it imports, directly or not, from its own directory or from `folder`."""
    roots, found = [script.parent, folder, folder / "src"], [script]
    for file in found:  # the list grows meanwhile
        found += sorted(set(_imports(file, roots)).difference(found))
    return found
