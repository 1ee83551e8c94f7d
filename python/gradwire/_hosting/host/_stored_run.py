# SPDX-License-Identifier: MIT
"""What a host's --out holds of an unfinished run: its record, its lock, and the traces of its steps."""
import contextlib
import json
import re
import shutil
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import IO, Any

from ..._json_files import read_object
from ..._native import program
from ...errors import InputError
from .. import _migration
from .._phase import Event, Phase, after, recovered
from ..local._processes import POLL_S, member_endings, try_lock, write_private
from ..net._ticket import Ticket

_LOCK_S = 15  # the members of a killed command have 10 s to write their checkpoints
_STATUS_S = 2
_CHECKPOINT = re.compile(r"(finished-)?step-0*[1-9].*|final\.pt")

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
        self.record: Record = {}  # of the run that this command hosts
        self._changing = threading.RLock()  # a result arrives on the thread of its connection

    @property
    def phase(self) -> Phase:
        return Phase(self.record["phase"])

    def remember(self, **fields: Any) -> None:
        """A field of None is removed. If the record cannot be written, it does not change in memory either."""
        with self._changing:
            record = {name: value for name, value in (self.record | fields).items() if value is not None}
            write_private(self.private / "run.json", json.dumps(record))
            self.record = record
            _migration.remove_markers(self.private)

    def advance(self, event: Event, **fields: Any) -> None:
        """Stores the phase that follows the event, together with the fields."""
        with self._changing:
            phase = after(self.phase, event)
            if phase is Phase.PREPARING:
                fields["settings"] = None
            if fields or phase is not self.phase:
                self.remember(phase=phase, **fields)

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

    def read(self, kind: str = "", upgrade: Upgrade | None = None) -> Record | None:
        """Returns an unfinished run, in the phase where it continues. `upgrade` applies to a run of this kind."""
        path = self.private / "run.json"
        if not path.exists():
            return None
        try:
            record = dict(json.loads(path.read_text()))
            Ticket.parse(record["ticket"])
            stored_kind, identity = record["identity"]
            if upgrade and stored_kind == kind:
                record["identity"] = [kind, upgrade(identity)]
            if "phase" not in record:
                record = _migration.host_record(record, self.private)
            phase = Phase(record["phase"])
            has_settings = isinstance(record.get("settings"), dict)
            is_valid = type(record["port"]) is int and has_settings == (phase is not Phase.PREPARING)
        except (ValueError, TypeError, KeyError, AttributeError):
            is_valid = False
        if not is_valid:
            raise InputError(f"{path} is damaged; delete it to start a new run")
        was_saving_here = bool(member_endings(self.private))
        phase = recovered(phase, has_steps=self.has_traces_of_steps(), was_saving_here=was_saving_here)
        return None if phase is Phase.FINISHED else {**record, "phase": phase}

    def live_step(self) -> int:
        """Asks the running coordinator for its step. Returns 0 if it does not answer."""
        command = [str(program("coordinator")), "status", str(self.coordinator), "--json"]
        try:
            done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=_STATUS_S)
            status = json.loads(done.stdout)
        except (OSError, ValueError, subprocess.TimeoutExpired):
            return 0
        return int(status.get("step") or 0) if status.get("live") else 0

    def has_traces_of_steps(self) -> bool:
        """The only checkpoint may be on a different machine, so the coordinator's files count too."""
        if any(_CHECKPOINT.fullmatch(path.name) for path in self.job.glob("state/*")):
            return True
        # A killed coordinator leaves this file, whose third and fourth numbers are the samples and the steps.
        counts = _contents(self.coordinator / "group.step").split()[2:4]
        if any(count.strip(b"0") for count in counts):
            return True
        with contextlib.suppress(OSError, InputError):
            return bool(read_object(self.coordinator / "status.json").get("step"))
        return False

    def has_open_group(self) -> bool:
        """Whether the coordinator was killed. The next one then continues with the members that return."""
        return (self.coordinator / "group.id").exists()

    def forget_group(self) -> None:
        """The next coordinator then admits members with a different model or data."""
        for name in ("group.id", "group.step", "status.json"):
            (self.coordinator / name).unlink(missing_ok=True)

    def forget(self) -> None:
        """Deletes the run's private files."""
        for path in self.private.iterdir():
            if path.is_dir():
                shutil.rmtree(path)
            elif path.name != "lock":
                path.unlink()
