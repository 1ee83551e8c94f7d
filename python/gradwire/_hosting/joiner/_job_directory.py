# SPDX-License-Identifier: MIT
"""A joiner's copy of a job: which of its files came from the host, which go back, and which may be deleted."""
import contextlib
import json
import os
import re
import shutil
from pathlib import Path

from ...errors import InputError
from .._kinds import RUN
from ..files._manifest import Manifest, entry_of, parse_manifest, regular_files

_BYTECODE = re.compile(r"(.*/)?__pycache__/[^/]*\.pyc")
_STAYS = re.compile(r"(.*/)?(__pycache__/.*|(finished-)?step-\d+\.(safetensors|pt)|.*\.partial)")  # of a script's files


class JobDirectory:
    def __init__(self, path: Path) -> None:
        self.path, self._files, self._record = path, path / "files", path.with_name("shipped.json")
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

    def result(self, kind: str) -> dict[str, Path]:
        """Of a script: the files that it has written, apart from checkpoints."""
        if kind != RUN:
            return regular_files(self.path / "result")
        return {name: path for name, path in regular_files(self._files).items()
                if not _STAYS.fullmatch(name) and (name not in self._shipped or entry_of(path) != self._shipped[name])}

    def clean(self, kind: str, delivered: Manifest) -> None:
        """Output that the host does not have stays."""
        if kind == RUN:
            for name, path in regular_files(self._files).items():
                known = [manifest[name] for manifest in (self._shipped, delivered) if name in manifest]
                if _BYTECODE.fullmatch(name) or (known and entry_of(path) in known):
                    path.unlink()
        else:
            for folder in (self._files, self.path / "state"):
                shutil.rmtree(folder, ignore_errors=True)
            for path in (self.path / "settings.json", *(self.path / "result" / name for name in delivered)):
                path.unlink(missing_ok=True)
        for parent, _, _ in os.walk(self.path, topdown=False):
            with contextlib.suppress(OSError):
                os.rmdir(parent)
