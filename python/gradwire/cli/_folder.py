# SPDX-License-Identifier: MIT
"""Which files of a script's folder travel."""
import os
import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from ._manifest import name_problem

_GLOB = re.compile(r"(?:^|(?<=/))\*\*/|(?<=/)\*\*$|\*+|\?|\[[!^]?\]?[^\]]*\]|\\.|.", re.DOTALL)
_WILDCARDS = {"**/": "(?:.*/)?", "?": "[^/]"}


class _Rule(NamedTuple):
    """A line of a .gitignore."""

    directory: Path
    pattern: re.Pattern[str]
    is_negated: bool
    needs_directory: bool


def _translate(found: re.Match[str]) -> str:
    token = found[0]
    if token in _WILDCARDS:
        return _WILDCARDS[token]
    if token[0] == "*":
        is_rest = token == "**" and found.string.endswith("/**") and found.end() == len(found.string)
        return ".+" if is_rest else "[^/]*"
    if token[0] == "[" and len(token) > 2:
        is_negated = token[1] in "!^"
        members = "".join(char if char == "-" else re.escape(char) for char in token[1 + is_negated:-1])
        return f"(?!/)[{'^' * is_negated}{members}]"
    return re.escape(token.removeprefix("\\") or token)


def _rules(file: Path, directory: Path) -> Iterator[_Rule]:
    for line in file.read_text("utf-8-sig", errors="replace").splitlines() if file.is_file() else ():
        line = re.sub(r"(?<!\\) +$", "", line)
        if not line or line.startswith("#"):
            continue
        glob = line.removeprefix("!").removesuffix("/")
        anywhere = "" if "/" in glob else "(?:.*/)?"
        try:
            pattern = re.compile(anywhere + _GLOB.sub(_translate, glob.removeprefix("/")))
        except re.error:  # as in Git, an invalid pattern matches nothing
            continue
        yield _Rule(directory, pattern, line.startswith("!"), line.endswith("/"))


def _git_directory(root: Path) -> Path:
    """In a worktree or submodule, .git is a file that names it."""
    directory = root / ".git"
    if directory.is_file():
        directory = root / os.fsdecode(directory.read_bytes()).removeprefix("gitdir:").strip()
    if (common := directory / "commondir").is_file():
        directory /= os.fsdecode(common.read_bytes()).strip()
    return directory


def _outer_rules(folder: Path) -> list[_Rule]:
    """Those of the Git repository that the folder is in."""
    chain = [folder, *folder.parents]
    root = next((directory for directory in chain if (directory / ".git").exists()), None)
    if not root:
        return []
    rules = list(_rules(_git_directory(root) / "info/exclude", root))
    for directory in reversed(chain[1:chain.index(root) + 1]):
        rules += _rules(directory / ".gitignore", directory)
    return rules


def _is_ignored(path: Path, rules: Sequence[_Rule]) -> bool:
    for rule in reversed(rules):
        name = str(path.relative_to(rule.directory))
        if rule.pattern.fullmatch(name) and (path.is_dir() or not rule.needs_directory):
            return not rule.is_negated
    return False


def _walk(directory: Path, rules: list[_Rule], excluded: Sequence[Path]) -> Iterator[Path]:
    rules = [*rules, *_rules(directory / ".gitignore", directory)]
    for path in sorted(directory.iterdir()):
        if path.name.startswith(".") or path.name == "__pycache__" or path in excluded or _is_ignored(path, rules):
            continue
        if path.is_symlink() or path.is_file():
            yield path
        elif path.is_dir() and not any((path / mark).exists() for mark in ("pyvenv.cfg", "conda-meta", ".gradwire")):
            yield from _walk(path, rules, excluded)


class Selection(NamedTuple):
    files: dict[str, Path]
    skipped: list[str]  # links and names that cannot travel


def select(folder: Path, excluded: Sequence[Path]) -> Selection:
    """`folder` and `excluded` are real paths. A link counts only for files that travel anyway."""
    paths = list(_walk(folder, _outer_rules(folder), excluded))
    regular = [path for path in paths if not path.is_symlink()]
    selection = Selection({}, [])
    for path in paths:
        name, found = str(path.relative_to(folder)), {}
        if not path.is_symlink():
            found = {name: path}
        else:
            target = Path(os.path.realpath(path))
            if target.is_relative_to(folder):
                found = {str(name / file.relative_to(target)): file for file in regular if file.is_relative_to(target)}
        if found and not any(name_problem(own, allows_code=True) for own in found):
            selection.files.update(found)
        else:
            selection.skipped.append(name)
    return selection


def regular_files(directory: Path) -> dict[str, Path]:
    """All below it that have valid names, without links."""
    files = {}
    for parent, _, names in os.walk(directory):
        for path in (Path(parent, name) for name in sorted(names)):
            name = str(path.relative_to(directory))
            if path.is_file() and not path.is_symlink() and not name_problem(name, allows_code=True):
                files[name] = path
    return files
