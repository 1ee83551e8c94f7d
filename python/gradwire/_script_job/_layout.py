# SPDX-License-Identifier: MIT
"""What a project has besides its files' contents: their modes and times, directories without files, and links."""

import contextlib
import errno
import os
import secrets
import shutil
import stat
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from .._hosting.files._manifest import FILES_MAX, name_problem
from .._terminal import log
from ..errors import InputError
from .startup.sitecustomize import is_covered

_PERMISSIONS = 0o777


def _is_name(value: object) -> bool:
    return isinstance(value, str) and not name_problem(value, allows_code=True)


def _is_stamp(value: object) -> bool:
    is_pair = isinstance(value, list) and list(map(type, value)) == [int, int]
    return isinstance(value, list) and is_pair and 0 <= value[0] <= _PERMISSIONS and abs(value[1]) < 2**63


def _clear(path: Path) -> None:
    """What an earlier attempt has written in the place of a shipped path may be a result, so it is only renamed."""
    if path.is_symlink():
        path.unlink()
    elif path.exists():
        aside = path.rename(path.with_name(f"replaced-{secrets.token_hex(4)}"))
        log(f"{path} is in the way of the project's files, and is now {aside.name}")


def _make_directory(root: Path, name: Path) -> None:
    for part in reversed((name, *name.parents)[:-1]):
        path = root / part
        if path.is_symlink() or not path.is_dir():
            _clear(path)
            path.mkdir()


def _make_way(root: Path, name: str) -> Path:
    path = root / name
    _make_directory(root, Path(name).parent)
    if path.is_file():
        path.unlink()
    _clear(path)
    return path


class Layout(NamedTuple):
    stamps: list[list[int]] = []  # Each file has its mode and its time in nanoseconds, in the order of the names.
    directories: list[str] = []
    links: dict[str, str] = {}  # Each target is a path from the project's folder.

    @classmethod
    def of_job(cls, settings: Mapping[str, Any], files: Collection[str]) -> "Layout":
        """Whatever it returns can be built without leaving the folder."""
        layout = cls(**{field: settings[field] for field in cls._fields if field in settings})
        if list(map(type, layout)) != [list, list, dict] or not layout._fits(files):
            raise InputError(
                "the host's description of the project is invalid; expected a mode and a time for each file, and up "
                f"to {FILES_MAX} directories and links inside the project"
            )
        return layout

    def _fits(self, files: Collection[str]) -> bool:
        names = [*self.directories, *self.links]
        targets = [target for target in self.links.values() if target != "."]
        if len(names) > FILES_MAX or not all(map(_is_name, names + targets)):
            return False
        real_directories = [*self.directories, *map(os.path.dirname, self.links)]
        is_tree = not any(is_covered(name, self.links) or is_covered(name, files) for name in real_directories)
        return is_tree and len(self.stamps) in (0, len(files)) and all(map(_is_stamp, self.stamps))

    def build(self, root: Path, files: Mapping[str, Path]) -> None:
        """Copies the files, since a script may write to them, and that must not change the cache."""
        root.mkdir(parents=True, exist_ok=True)
        for name in self.directories:
            _make_directory(root, Path(name))
        linked = set()
        for name, target in self.links.items():
            link = _make_way(root, name)
            try:
                link.symlink_to(os.path.relpath(root / target, link.parent))
                linked.add(name)
            except OSError as error:  # A file system without links gets copies instead.
                if error.errno not in (errno.EPERM, errno.EACCES, errno.EOPNOTSUPP):
                    raise
        for index, name in enumerate(sorted(files)):
            if is_covered(name, linked):
                continue
            copy = shutil.copyfile(files[name], _make_way(root, name))
            if self.stamps:
                mode, time_ns = self.stamps[index]
                with contextlib.suppress(PermissionError):
                    os.utime(copy, ns=(time_ns, time_ns))
                    os.chmod(copy, mode | stat.S_IRUSR)


def modes_and_times(originals: Mapping[str, Path], snapshot: Mapping[str, Path]) -> list[list[int]]:
    return [
        [originals[name].stat().st_mode & _PERMISSIONS, snapshot[name].stat().st_mtime_ns] for name in sorted(originals)
    ]
