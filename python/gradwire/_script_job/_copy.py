# SPDX-License-Identifier: MIT
"""A joiner's copy of a job: which of its files came from the host, which go back, and which may be deleted."""

import contextlib
import json
import re
import shutil
from collections.abc import Sequence
from pathlib import Path

from .._hosting._kind import Files, Offer, Workspace
from .._hosting.files._manifest import Manifest, entry_of, parse_manifest, regular_files, remove_empty_directories
from .._hosting.local._processes import Launch
from ..errors import InputError
from ._launch import script_command, script_launch

_BYTECODE = re.compile(r"(.*/)?__pycache__/[^/]*\.pyc")
_STAYS = re.compile(r"(.*/)?(__pycache__/.*|(finished-)?step-\d+\.(safetensors|pt)|.*\.partial)")  # of a script's files


def copy_files(files: Files, root: Path) -> None:
    """A script may write to its files, which must not change the cache."""
    root.mkdir(parents=True, exist_ok=True)
    for name, source in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).unlink(missing_ok=True)
        shutil.copyfile(source, root / name)


class ProjectCopy(Workspace):
    def __init__(self, path: Path) -> None:
        super().__init__(path)
        self._files, self._record = path / "files", path.with_name("shipped.json")
        self._shipped: Manifest = {}
        with contextlib.suppress(OSError, ValueError, InputError):  # then all files count as the script's output
            self._shipped = parse_manifest(json.loads(self._record.read_text()), allows_code=True)

    def set_shipped(self, manifest: Manifest) -> None:
        """Removes what only an earlier job had, which a script could import."""
        for name in self._shipped.keys() - manifest.keys():
            with contextlib.suppress(OSError):
                (self._files / name).unlink()
                for parent in Path(name).parents[:-1]:
                    shutil.rmtree(self._files / parent / "__pycache__", ignore_errors=True)
                    (self._files / parent).rmdir()
        self._shipped = manifest
        self._record.write_text(json.dumps(manifest))

    def bytes_to_copy(self, manifest: Manifest) -> int:
        """Returns the further space that a script's files take here, where they replace those of an earlier attempt."""
        present = regular_files(self._files)
        replaced_bytes = sum(path.stat().st_size for name, path in present.items() if name in manifest)
        return max(sum(entry.size for entry in manifest.values()) - replaced_bytes, 0)

    def check(self, offer: Offer, devices: Sequence[int]) -> None:
        script_command(*offer)

    def install(self, offer: Offer, files: Files) -> Launch:
        self.set_shipped(offer.manifest)
        copy_files(files, self._files)
        return script_launch(offer.settings, files, self._files)

    def result(self) -> dict[str, Path]:
        """Returns the files that the script has written, apart from checkpoints."""
        return {
            name: path
            for name, path in regular_files(self._files).items()
            if not _STAYS.fullmatch(name) and (name not in self._shipped or entry_of(path) != self._shipped[name])
        }

    def clean(self, delivered: Manifest, *, is_run_finished: bool) -> None:
        for name, path in regular_files(self._files).items():
            known = [manifest[name] for manifest in (self._shipped, delivered) if name in manifest]
            if _BYTECODE.fullmatch(name) or (known and entry_of(path) in known):
                path.unlink()
        remove_empty_directories(self.path)
