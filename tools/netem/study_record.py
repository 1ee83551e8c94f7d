# SPDX-License-Identifier: MIT
"""What an unfinished study has done so far. The file is removed when the study is complete."""

import json
import shutil
from pathlib import Path
from typing import Any

from links import Failure

Row = dict[str, str]


def write_whole(path: Path, text: str) -> None:
    """An interruption leaves either the old file or the new one."""
    draft = path.with_name(f"{path.name}.new")
    draft.write_text(text, encoding="utf-8")
    draft.replace(path)


class Record:
    def __init__(self, out: Path, settings: dict[str, Any]) -> None:
        """Rows are only comparable under the same `settings`, whose keys are the names that the user knows."""
        self._out, self._path, self._settings = out, out / "unfinished.json", settings
        self.runs: dict[str, Row | None] = {}  # by directory; None: it was begun, but has not finished
        if self._path.exists():
            self._load()
        elif any((out / name).exists() for name in ("alone", "study.csv")):
            raise Failure(f"{out} already contains a study; remove it or change --out", 2)

    def _load(self) -> None:
        try:
            stored = json.loads(self._path.read_bytes())
            self.runs = {name: row and dict(row) for name, row in stored["runs"].items()}
            changed = [key for key, value in self._settings.items() if stored["settings"].get(key) != value]
        except (ValueError, KeyError, TypeError, AttributeError):
            raise Failure(f"{self._path} is damaged; remove {self._out} or change --out", 2) from None
        if changed and any(self.runs.values()):
            key = changed[0]
            before, now = (
                "unset" if value is None else value for value in (stored["settings"].get(key), self._settings[key])
            )
            raise Failure(
                f"{self._out} contains an unfinished study with {key} {before}, "
                f"not {now}; restore that to continue it, or change --out",
                2,
            )

    def _save(self) -> None:
        write_whole(self._path, json.dumps({"settings": self._settings, "runs": self.runs}, indent=1))

    def begin(self, name: str) -> None:
        """An interrupted run starts over, since a resumed one would not measure the whole training."""
        folder = self._out / name
        if folder.exists():
            if name not in self.runs:
                raise Failure(f"{folder} is not from this study; remove it or change --out", 2)
            shutil.rmtree(folder)
        self.runs[name] = None
        self._save()

    def finish(self, name: str, row: Row) -> None:
        self.runs[name] = row
        self._save()

    def remove(self) -> None:
        self._path.unlink()
