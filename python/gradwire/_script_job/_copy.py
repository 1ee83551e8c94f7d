# SPDX-License-Identifier: MIT
"""A joiner's copy of a project: which of its files came from the host, which go back, and which may be deleted."""

import contextlib
import json
import math
import os
import re
import shutil
import stat
from collections.abc import Iterator, Sequence
from pathlib import Path

from .._hosting._kind import Files, Offer, Workspace
from .._hosting.files._manifest import Manifest, holds, parse_manifest, remove_empty_directories, total_size
from .._hosting.joiner._leftovers import note_undelivered
from .._hosting.local._processes import Launch, write_private
from .._json_files import read_object
from .._set_up import begin_set_up, set_up_periods
from .._terminal import log
from ..errors import InputError
from ._imports import parse_import_roots, startup_variables
from ._launch import script_command, script_launch
from ._layout import Layout
from ._results import NOTE, Division, Timeline, Written, divide, note_text

_CHECKPOINT = re.compile(r"(finished-)?step-\d+\.(safetensors|pt)")
_CHECKPOINT_MARK, _HEADER_BYTES = b'"gradwire.version"', 256


def _is_checkpoint(path: str) -> bool:
    """A script may give a model of its own the name that Elastic gives a checkpoint."""
    found = _CHECKPOINT.fullmatch(os.path.basename(path))
    if not found or found[1]:
        return bool(found)
    try:
        with Path(path).with_suffix(".safetensors").open("rb") as original:
            return _CHECKPOINT_MARK in original.read(_HEADER_BYTES)
    except OSError:
        return False


class ProjectCopy(Workspace):
    def __init__(self, path: Path) -> None:
        super().__init__(path)
        self._folder, self._set_up = path / "files", path.with_name("set-up")
        self._shipped_record, self._layout_record = path.with_name("shipped.json"), path.with_name("layout.json")
        self._shipped: Manifest = {}
        self._layout = Layout()
        self._division: Division | None = None  # It is that of the latest members' files.
        with contextlib.suppress(OSError, InputError):  # Then all files count as the script's output.
            self._shipped = parse_manifest(read_object(self._shipped_record), allows_code=True)
            self._layout = Layout.of_job(read_object(self._layout_record), self._shipped)

    def check(self, offer: Offer, devices: Sequence[int]) -> None:
        script_command(*offer)
        Layout.of_job(*offer)
        parse_import_roots(offer.settings)

    def bytes_to_copy(self, manifest: Manifest) -> int:
        """The files replace those of an earlier attempt."""
        present = filter(os.path.isfile, (self._folder / name for name in manifest))
        return max(total_size(manifest) - sum(map(os.path.getsize, present)), 0)

    def _is_inside(self, path: Path) -> bool:
        """The script may have replaced a directory with a link to somewhere else on this machine."""
        return Path(os.path.realpath(path)).is_relative_to(os.path.realpath(self._folder))

    def _remove_earlier_version(self) -> None:
        """Bytecode goes too, because Python checks it only against the size and the second of its source."""
        names = [*self._layout.links, *self._shipped]
        for path in (self._folder / name for name in names):
            if self._is_inside(path.parent):
                with contextlib.suppress(FileNotFoundError, IsADirectoryError, NotADirectoryError):
                    path.unlink()
        parents = {parent for name in names + self._layout.directories for parent in Path(name).parents}
        for name in sorted(parents.union(map(Path, self._layout.directories)), reverse=True):
            if self._is_inside(self._folder / name):
                shutil.rmtree(self._folder / name / "__pycache__", ignore_errors=True)
                with contextlib.suppress(OSError):  # It holds output.
                    (self._folder / name).rmdir()

    def install(self, offer: Offer, files: Files) -> Launch:
        note_undelivered(self.path, None)
        self._remove_earlier_version()
        self._shipped, self._layout, self._division = offer.manifest, Layout.of_job(*offer), None
        write_private(self._shipped_record, json.dumps(self._shipped))
        write_private(self._layout_record, json.dumps(self._layout._asdict()))
        self._layout.build(self._folder, files)

        launch = script_launch(offer.settings, files, self._folder)
        variables = {**launch.environment, **begin_set_up(self._set_up)}
        if parse_import_roots(offer.settings):
            variables |= startup_variables(self.path.with_name("project.json"), offer.settings, self._folder, files)
        return launch._replace(environment=variables)

    def note_restart(self) -> None:
        with contextlib.suppress(OSError):  # A full disk may be why the member has crashed.
            begin_set_up(self._set_up)

    def _walk(self) -> Iterator[tuple[str, str]]:
        """Yields the name and the path of each file. Those that the script wrote beside its folder start with `../`."""
        for parent, _, names in os.walk(self.path):
            prefix = f"{os.path.relpath(parent, self._folder)}/".removeprefix("./")
            yield from ((prefix + name, f"{parent}/{name}") for name in names)

    def _is_as_shipped(self, name: str) -> bool:
        if name in self._layout.links and (self._folder / name).is_symlink():
            return True
        return name in self._shipped and holds(self._folder / name, self._shipped[name])

    def _written(self) -> dict[str, Written]:
        """A link to a file of the folder, such as best.pt, counts as that file."""
        written = {}
        for name, path in self._walk():
            is_temporary = name.endswith(".partial") or "/__pycache__/" in f"/{name}"
            leads_outside = os.path.islink(path) and not self._is_inside(Path(path))
            if is_temporary or leads_outside or _is_checkpoint(path) or self._is_as_shipped(name):
                continue
            with contextlib.suppress(OSError):  # A link may have no target.
                if stat.S_ISREG((status := os.stat(path)).st_mode):
                    written[name] = Written(
                        status.st_size, status.st_ctime_ns, status.st_mtime_ns, os.access(path, os.R_OK)
                    )
        return written

    def _divide(self, written: dict[str, Written]) -> Division:
        endings = [marker.stat().st_ctime_ns for marker in self.path.parent.glob("finished-*")]
        return divide(written, Timeline(set_up_periods(self._set_up), min(endings, default=math.inf)))

    def _note_undelivered(self, division: Division) -> None:
        names = [*division.sent.values(), *division.withheld]
        note_undelivered(self.path, (os.path.normpath(f"{self._folder.name}/{name}") for name in names))

    def result(self) -> dict[str, Path]:
        written = self._written()
        self._division = self._divide(written)
        self._note_undelivered(self._division)
        files = {on_host: self._folder / name for on_host, name in self._division.sent.items()}
        if text := note_text(self._division, written, str(self._folder)):
            log(f"some of the script's files are not sent to the host. {text}")
            with contextlib.suppress(OSError):  # A full disk must not hold up the result.
                self.path.with_name(NOTE).write_text(f"{text}\n")
                files[NOTE] = self.path.with_name(NOTE)
        return files

    def clean(self, delivered: Manifest, *, is_run_finished: bool) -> None:
        if not self._division:  # A script that has failed after its training may still have saved something.
            self._division = self._divide(self._written())
            self._note_undelivered(self._division)
        on_host = {self._division.sent.get(name): entry for name, entry in delivered.items()}
        # All are chosen first, since a link or a checkpoint's copy is recognized by a different file.
        unneeded = [
            path
            for name, path in self._walk()
            if "/__pycache__/" in f"/{name}"
            or (is_run_finished and _is_checkpoint(path))
            or (name in on_host and holds(Path(path), on_host[name]))
            or self._is_as_shipped(name)
        ]
        links = (self._folder / name for name in self._layout.links)
        unneeded += [str(link) for link in links if link.is_symlink() and self._is_inside(link.parent)]
        for path in unneeded:
            with contextlib.suppress(OSError):
                os.unlink(path)
        remove_empty_directories(self.path)
