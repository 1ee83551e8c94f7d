# SPDX-License-Identifier: MIT
"""The settings and the runs of a study, from which a later command resumes it, extends it or draws it again."""

import json
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

from links import Failure

Row = dict[str, str]
Runs = dict[str, Row | None]  # by directory; None: it was begun, but has not finished


def write_whole(path: Path, text: str) -> None:
    """An interruption leaves either the old file or the new one."""
    draft = path.with_name(f"{path.name}.new")
    draft.write_text(text, encoding="utf-8")
    draft.replace(path)


class Record:
    def __init__(self, out: Path, settings: dict[str, Any], reported_runs: Callable[[], Runs]) -> None:
        """Rows are only comparable under the same `settings`, whose keys are the names that the user knows.

        Up to release 0.10.0, the record was unfinished.json, and a finished study had only its report.
        `reported_runs` returns the runs of such a report, or none unless it shows the same settings.
        """
        self._out, self._settings = out, settings
        self._path, self._old_path = out / "study-record.json", out / "unfinished.json"
        self.runs: Runs = {}
        if self._path.exists():
            self._load(self._path)
        elif self._old_path.exists():
            self._load(self._old_path)
        elif any((out / name).exists() for name in ("alone", "study.csv")):
            self.runs = reported_runs()
            if not self.runs:
                raise Failure(f"{out} contains a study whose report does not show these settings; change --out", 2)
            self._save()

    def _load(self, path: Path) -> None:
        try:
            stored = json.loads(path.read_bytes())
            stored["settings"].setdefault("--grace", self._settings["--grace"])  # release 0.10.0 did not record it
            self.runs = {name: row and dict(row) for name, row in stored["runs"].items()}
            changed = [key for key, value in self._settings.items() if stored["settings"].get(key) != value]
        except (ValueError, KeyError, TypeError, AttributeError):
            raise Failure(f"{path} is damaged; remove {self._out} or change --out", 2) from None
        if changed and any(self.runs.values()):
            key = changed[0]
            before, now = (
                "unset" if value is None else value for value in (stored["settings"].get(key), self._settings[key])
            )
            raise Failure(
                f"{self._out} contains a study with {key} {before}, "
                f"not {now}; restore that to continue it, or change --out",
                2,
            )

    def _save(self) -> None:
        write_whole(self._path, json.dumps({"settings": self._settings, "runs": self.runs}, indent=1))
        self._old_path.unlink(missing_ok=True)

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
