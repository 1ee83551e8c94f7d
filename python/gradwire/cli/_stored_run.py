# SPDX-License-Identifier: MIT
"""What a host's --out holds of an unfinished run: its record, its lock, and the traces of its steps."""
import json
import re
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import IO, Any

from .._native import program
from ..errors import InputError
from ._processes import POLL_S, try_lock
from ._ticket import Ticket

_LOCK_S = 15  # the members of a killed command have 10 s to write their checkpoints
_STATUS_S = 2
_CHECKPOINT = re.compile(r"(finished-)?step-0*[1-9].*|final\.pt")
_EVENT_AFTER_A_STEP = re.compile(rb" step=[1-9]")

Record = dict[str, Any]
Upgrade = Callable[[Any], Any]  # turns the identity that an earlier release has stored into the present form


def _contents(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return b""


class StoredRun:
    def __init__(self, out: Path) -> None:
        self._out = out
        self.private = out / ".gradwire"
        self.job = self.private / "job"
        self.coordinator = out / "coordinator"

    def lock(self) -> IO[str]:
        deadline = time.monotonic() + _LOCK_S
        try:
            self._out.mkdir(parents=True, exist_ok=True)
            while not (lock := try_lock(self.private)):
                if time.monotonic() > deadline:
                    raise InputError(f"a different gradwire command is using {self._out}; stop it, or change --out")
                time.sleep(POLL_S)
        except OSError as error:
            raise InputError(f"cannot write to {self._out}: {error.strerror}; change --out") from None
        return lock

    def wait_until_unused(self) -> None:
        if self.private.exists():
            self.lock().close()

    def read(self, kind: str, upgrade: Upgrade | None) -> Record | None:
        """`upgrade` is applied if the run is of this kind."""
        path = self.private / "run.json"
        if not path.exists():
            return None
        try:
            record = dict(json.loads(path.read_text()))
            Ticket.parse(record["ticket"])
            stored_kind, identity = record["identity"]
            if upgrade and stored_kind == kind:
                record["identity"] = [kind, upgrade(identity)]
            numbers = record["port"], record.get("events_start", 0)
            is_valid = all(type(number) is int for number in numbers) and isinstance(record.get("settings", {}), dict)
        except (ValueError, TypeError, KeyError, AttributeError):
            is_valid = False
        if not is_valid:
            raise InputError(f"{path} is damaged; delete it to start a new run")
        return record

    def events(self) -> bytes:
        """Returns the coordinator's log, which also has the events of earlier runs in this directory."""
        return _contents(self.coordinator / "events.log")

    def live_step(self) -> int:
        """Asks the running coordinator for its step. Returns 0 if it does not answer."""
        command = [str(program("coordinator")), "status", str(self.coordinator), "--json"]
        try:
            done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=_STATUS_S)
            status = json.loads(done.stdout)
        except (OSError, ValueError, subprocess.TimeoutExpired):
            return 0
        return int(status.get("step") or 0) if status.get("live") else 0

    def has_taken_steps(self, record: Record) -> bool:
        """The only checkpoint may be on a different machine, so the coordinator's files count too."""
        if "settings" not in record:
            return False
        if record.get("has_steps") or "is_finished" in record or (self.private / "has-result").exists():
            return True
        if any(_CHECKPOINT.fullmatch(path.name) for path in self.job.glob("state/*")):
            return True
        # A killed coordinator leaves this file, whose third and fourth numbers are the samples and the steps.
        counts = _contents(self.coordinator / "group.step").split()[2:4]
        if any(count.strip(b"0") for count in counts):
            return True
        return bool(_EVENT_AFTER_A_STEP.search(self.events(), record.get("events_start", 0)))

    def has_open_group(self) -> bool:
        """Whether the coordinator was killed. The next one then continues with the members that return."""
        return (self.coordinator / "group.id").exists()

    def forget_group(self) -> None:
        """The next coordinator then admits members with a different model or data."""
        for name in ("group.id", "group.step"):
            (self.coordinator / name).unlink(missing_ok=True)
