# SPDX-License-Identifier: MIT
"""The host's side of its connections: greets machines, gives them the job and its files, and takes their results."""
import dataclasses
import shutil
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

from .._terminal import counted, log, size_text
from ..errors import Error, InputError
from . import STOPPED
from ._fetch import Fetch
from ._kinds import RUN
from ._ledger import Ledger
from ._link import Link
from ._machine import Machine, devices_text, own_version
from ._manifest import Manifest, parse_manifest, total_size
from ._messages import PROTOCOL, Disconnected, Message, parse_machine
from ._processes import POLL_S, ending_text
from ._shared_validation import Validations
from ._ticket import Address
from ._usable import Usable

MACHINES_MAX = 64
PEERS_MAX = 2  # offered to a machine as further sources
_RESULT_MAX = 256 << 30
_INSTANCE_MAX = 64


class Welcome(NamedTuple):
    run: str
    kind: str
    packages: dict[str, str]


@dataclasses.dataclass
class Joiner:
    machine: Machine
    link: Link
    files_address: str
    is_working: bool = False  # it has all files, and its members run or its result has not arrived
    result: Manifest | None = None  # that it is about to deliver


class Roster:
    """`handle` runs on the connections' threads. The host's thread sets the public attributes, which they pass on."""

    def __init__(self, welcome: Welcome, directory: Path, on_result: Callable[[str, dict[str, Path]], None]) -> None:
        self._welcome, self._directory, self._on_result = welcome, directory, on_result
        self._joiners: dict[str, Joiner] = {}  # by instance, in order of arrival
        self._lock = threading.Lock()
        self._validations = Validations()
        self.waiting_text = "the host is preparing the job"
        self.model: Manifest = {}  # the files that machines may fetch before the job is ready
        self.job: tuple[dict[str, Any], Manifest] | None = None
        self.outcome: str | None = None  # "finished", "stopped", "failed" or "planned"
        self.has_failure = False  # of a joiner's member
        self.failed_at_end: list[str] = []  # machines with a member that failed after the run's last step
        self.ledger = Ledger(directory / "joiners.json")

    def joiners(self) -> list[Joiner]:
        with self._lock:
            return list(self._joiners.values())

    def finish(self) -> None:
        """Each machine that works owes a result, until it has delivered one or reported that it has none."""
        with self._lock:
            for joiner in self._joiners.values():
                if joiner.is_working:
                    self.ledger.set_owing(joiner.machine.name, True)
        self.outcome = "finished"

    def handle(self, link: Link) -> None:
        first = link.receive("hello", "fetch", "deliver", "validate")
        if first["type"] == "fetch":
            link.serve(self._directory / "offered")
        elif first["type"] == "deliver":
            self._take_result(link, first["instance"])
        elif first["type"] == "validate":
            self._validations.serve(link, first["name"], first["pieces"])
        elif first["protocol"] != PROTOCOL:
            link.send("refused", reason=f"it has Gradwire {own_version()}; install the same version here")
        elif first["run"] != self._welcome.run:
            link.send("refused", reason="it has a different run; get its new ticket")
        else:
            link.send("welcome", kind=self._welcome.kind, version=own_version(), packages=self._welcome.packages)
            self._admit(link, link.receive("ready"))

    def _admit(self, link: Link, ready: Message) -> None:
        instance, host = ready["instance"], link.peer.rpartition(":")[0].strip("[]")
        if len(instance) > _INSTANCE_MAX:
            raise InputError(f"a peer sent an instance of {len(instance)} characters; the maximum is {_INSTANCE_MAX}")
        machine = parse_machine(ready["machine"])
        machine = machine._replace(name=self.ledger.name_of(instance, machine.name))
        joiner = Joiner(machine, link, str(Address(host, ready["port"] % 65536)))
        with self._lock:
            is_full = instance not in self._joiners and len(self._joiners) + 1 >= MACHINES_MAX
            if not is_full:
                self._joiners[instance] = joiner
        if is_full:
            link.send("refused", reason=f"the run has {MACHINES_MAX} machines, which is the maximum")
            return
        log(f"{joiner.machine.name} has connected from {host}, with {devices_text(joiner.machine)}")
        try:
            self._converse(joiner)
        except Disconnected:
            if not self.outcome:
                log(f"{joiner.machine.name} has disconnected")
        except InputError as error:
            log(f"disconnected {joiner.machine.name}: {error}")
            link.send("refused", reason=str(error))
        finally:
            with self._lock:
                if self._joiners.get(instance) is joiner:
                    del self._joiners[instance]

    def _peers(self, joiner: Joiner) -> list[str]:
        """The latest to arrive, so that the load moves on."""
        others = [other for other in self.joiners() if other.is_working and other is not joiner]
        return [other.files_address for other in others[-PEERS_MAX:]]

    def _converse(self, joiner: Joiner) -> None:
        link, text, has_job, outcome = joiner.link, "", False, None
        has_model = False
        while True:
            if outcome != self.outcome:
                link.send("ended", outcome=(outcome := self.outcome))
            elif not outcome and not has_job and self.job:
                for refusal in Usable(joiner.machine, self._welcome.kind, self.job[0]).refusals:
                    log(refusal)
                link.send("job", settings=self.job[0], files=self.job[1], peers=self._peers(joiner))
                has_job = True
            elif not outcome and not has_job and not has_model and self.model:
                link.send("model", files=self.model)
                has_model = True
            elif not outcome and not has_job and text != self.waiting_text:
                link.send("waiting", text=(text := self.waiting_text))
            message = link.poll(POLL_S, "working", "exited")
            if message and message["type"] == "working":
                joiner.is_working = True
            elif message:
                self._on_exit(joiner, message)

    def _on_exit(self, joiner: Joiner, message: Message) -> None:
        result = parse_manifest(message["files"], allows_code=self._welcome.kind == RUN)
        if total_size(result) > _RESULT_MAX:
            raise InputError(f"the result has {size_text(total_size(result))}; the maximum is {size_text(_RESULT_MAX)}")
        if message["code"] not in (0, STOPPED):
            log(f"a member on {joiner.machine.name} {ending_text(message['code'])}; that machine shows why")
            self.has_failure = True
            if message["has_finished"]:
                self.failed_at_end.append(joiner.machine.name)
        self._expect(joiner, result)
        joiner.link.send("released")

    def _expect(self, joiner: Joiner, result: Manifest) -> None:
        with self._lock:
            self.ledger.set_owing(joiner.machine.name, bool(result))
            joiner.result, joiner.is_working = result or None, bool(result)

    def _take_result(self, link: Link, instance: str) -> None:
        """Over a connection that the joiner has made, since it may be behind NAT."""
        with self._lock:
            joiner = self._joiners.get(instance)
        if not joiner or not (result := joiner.result):
            return
        name, incoming = joiner.machine.name, self._directory / "incoming"
        log(f"receiving {counted(len(result), 'file')} ({size_text(total_size(result))}) from {name}")
        try:
            with Fetch(result, incoming) as fetch:
                fetch.take_from(link)
                self._on_result(name, {file: incoming / entry.digest for file, entry in result.items()})
                for entry in result.values():
                    (incoming / entry.digest).unlink(missing_ok=True)
        except Disconnected:
            joiner.link.close()  # the joiner connects again, and continues
        except (Error, OSError, shutil.Error) as error:
            log(f"cannot store the result from {name}: {error}")
            joiner.link.send("refused", reason=f"it cannot store the result: {error}")
            joiner.result, joiner.is_working = None, False
        else:
            self._expect(joiner, {})
            joiner.link.send("released")
