# SPDX-License-Identifier: MIT
"""Selects the files of a project that travel, and records why each of the others stays."""
import dataclasses
import os
import re
from collections.abc import Collection, Iterable, Sequence
from enum import StrEnum
from pathlib import Path
from typing import NamedTuple

from .._hosting.files._manifest import name_problem
from ._credentials import is_credential, is_owner_only
from ._ignore import Ignored, Rule, matches
from ._outputs import looks_like_output

_PLACEHOLDERS = (".gitkeep", ".keep", ".gitignore")  # With one of these, a clone of the repository has the directory.
_FOR_OUTPUT = re.compile(r"(?i)(^|[-_])(out|outputs?|logs?|results?|checkpoints|ckpts?|"
                         r"saved?|fig(ure)?s|plots|te?mp)($|[-_])")


class Reason(StrEnum):
    CREDENTIAL = "keys and credentials"
    OWNER_ONLY = "files that only their owner may read"
    OUTPUT = "outputs of runs"
    IGNORED = "files that Git ignores"
    LINK = "links to files that are not shipped"
    EXCLUDED = "files that --exclude names"
    UNUSABLE = "unreadable files and invalid names"
    HIDDEN = "hidden files, bytecode and virtual environments"


@dataclasses.dataclass(frozen=True)
class Choices:
    """What the command adds to the fixed rules. All paths are absolute."""

    excluded: Sequence[Rule] = ()
    included: Collection[Path] = ()  # the matches of --include
    exact: Collection[Path] = ()  # those of them that were named without a wildcard
    outputs: Collection[Path] = ()  # known to be outputs, whatever they look like
    inputs: Collection[Path] = ()  # the script reads these, even if an earlier run wrote them
    shared: Collection[Path] = ()  # these and their contents travel even if only their owner may read them


class Selection(NamedTuple):
    files: dict[str, Path]
    left_out: dict[str, Reason]  # a directory stands for all that is in it
    directories: list[str]  # These exist in a copy even if none of their files travel.
    links: dict[str, str]  # These lead to paths of the project. `files` also has what is reached through them.


def _with_parents(paths: Iterable[Path]) -> set[Path]:
    return {part for path in paths for part in (path, *path.parents)}


class _Walk:
    def __init__(self, folder: Path, choices: Choices) -> None:
        self._folder, self._choices = folder, choices
        self._towards_included = _with_parents(choices.included)
        self._towards_inputs = _with_parents(choices.inputs)
        self._towards_shared = _with_parents(choices.shared)
        self.selection = Selection({}, {}, [], {})

    def _is_private(self, path: Path) -> bool:
        is_shared = path in self._towards_shared or any(parent in self._choices.shared for parent in path.parents)
        if path.suffix == ".safetensors":  # that library writes every file for its owner only
            is_named = path in self._choices.inputs or path.parent in self._choices.inputs
            configs = filter(Path.is_file, path.parent.glob("*config.json"))
            is_shared = is_shared or is_named or not all(map(is_owner_only, configs))
        return not is_shared and is_owner_only(path)

    def _firm_reason(self, path: Path, name: str) -> Reason | None:
        """Returns a reason that no option overrides."""
        is_environment = any(os.path.exists(path / mark) for mark in ("pyvenv.cfg", "conda-meta"))
        if path.name.startswith(".") or path.name == "__pycache__" or is_environment:
            return Reason.HIDDEN
        if matches(path, self._choices.excluded):
            return Reason.EXCLUDED
        if path.is_symlink():
            target = os.path.realpath(path)
            is_loop = any(os.path.realpath(parent) == target for parent in path.parents)
            if is_loop or not os.path.exists(path):
                return Reason.LINK
        is_readable = os.access(path, os.R_OK | os.X_OK if path.is_dir() else os.R_OK)
        if not (is_readable and (path.is_file() or path.is_dir())) or name_problem(name, allows_code=True):
            return Reason.UNUSABLE
        return None

    def _default_reason(self, path: Path, ignored: Ignored, inherited: Reason | None) -> Reason | None:
        """Returns a reason that --include overrides, also through a parent directory."""
        if any(part in self._choices.included for part in (path, *path.parents)):
            return None
        if inherited not in (None, Reason.OUTPUT):
            return inherited
        if ignored.covers(path):
            return Reason.IGNORED
        if path.is_symlink():
            return Reason.LINK
        if path.is_dir() and self._is_private(path):
            return Reason.OWNER_ONLY
        is_input = path in self._choices.inputs or (path.is_file() and path.parent in self._choices.inputs)
        is_output = inherited or path in self._choices.outputs or looks_like_output(path)
        return Reason.OUTPUT if is_output and not is_input else None

    def _private_reason(self, file: Path) -> Reason | None:
        """Returns a reason that --include overrides only if it matches the file itself."""
        if file not in self._choices.exact and is_credential(file):
            return Reason.CREDENTIAL
        if file not in self._choices.included and self._is_private(file):
            return Reason.OWNER_ONLY
        return None

    def _is_expected(self, directory: Path) -> bool:
        """Scripts take a directory of data for a sign that they need not download it, so it must not exist empty."""
        if any(os.path.exists(directory / name) for name in _PLACEHOLDERS):
            return True
        if directory in self._choices.outputs or looks_like_output(directory):
            return False
        if _FOR_OUTPUT.search(directory.name):
            return True
        files = (Path(parent, name) for parent, _, names in os.walk(directory) for name in names)
        return all(file.name.startswith(".") or file in self._choices.outputs for file in files)

    def _add_bare_directory(self, directory: Path, name: str, *, is_visited: bool) -> None:
        if directory.is_symlink() or not self._is_expected(directory):
            return
        self.selection.directories.append(name)
        for path in [] if is_visited else sorted(filter(os.path.isdir, directory.iterdir())):
            if not self._firm_reason(path, inner := f"{name}/{path.name}"):
                self._add_bare_directory(path, inner, is_visited=False)

    def visit(self, directory: Path, ignored: Ignored, inherited: Reason | None) -> None:
        for path in sorted(directory.iterdir()):
            name = str(path.relative_to(self._folder))
            if reason := self._firm_reason(path, name):
                self.selection.left_out[name] = reason
                continue
            reason = self._default_reason(path, ignored, inherited)
            has_exception = path in self._towards_included or (reason is Reason.OUTPUT and path in self._towards_inputs)
            if path.is_dir() and (not reason or has_exception):
                self.visit(path, ignored.below(path), reason)
                self._add_bare_directory(path, name, is_visited=True)
            elif reason := reason or self._private_reason(path):
                self.selection.left_out[name] = reason
                if path.is_dir():
                    self._add_bare_directory(path, name, is_visited=False)
            else:
                self.selection.files[name] = path

    def add_inner_links(self) -> None:
        """A link stands for those files of its target that travel anyway."""
        files, left_out, directories, links = self.selection
        regular = list(files.values())
        for name in [name for name, reason in left_out.items() if reason is Reason.LINK]:
            target = Path(os.path.realpath(self._folder / name))
            if not (target.is_relative_to(self._folder) and (self._folder / name).is_symlink()):
                continue
            found = {str(name / file.relative_to(target)): file for file in regular if file.is_relative_to(target)}
            is_bare = any((self._folder / directory).is_relative_to(target) for directory in directories)
            target_name = str(target.relative_to(self._folder))
            is_valid = not any(name_problem(own, allows_code=True) for own in {name, target_name, *found} - {"."})
            if is_valid and (found or is_bare or not os.path.lexists(target)):  # The script may make the target.
                files.update(found)
                links[name] = target_name
                del left_out[name]


def select(folder: Path, choices: Choices) -> Selection:
    """`folder` is a real path."""
    walk = _Walk(folder, choices)
    walk.visit(folder, Ignored.at(folder), None)
    walk.add_inner_links()
    walk.selection.directories.sort()
    return walk.selection
