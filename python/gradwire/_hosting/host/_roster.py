# SPDX-License-Identifier: MIT
"""The host's side of its connections: greets machines, gives them the job and its files, and takes their results."""
import dataclasses
import secrets
import shutil
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

from ..._terminal import counted, log, plain, size_text
from ...errors import STOPPED, Error, InputError
from ...finetune.job._model_offer import ModelOffer
from ...finetune.job._shared_validation import Validations
from ...finetune.job._usable import Usable
from .._kinds import RUN
from ..files._fetch import Fetch
from ..files._manifest import Manifest, parse_manifest, total_size
from ..local._machine import Machine, devices_text, own_version
from ..local._processes import POLL_S, ending_text
from ..net._link import Link
from ..net._messages import PROTOCOL, Disconnected, Message, Outcome, parse_machine
from ..net._ticket import Address
from ._announcer import Announcer
from ._ledger import Ledger

MACHINES_MAX = 64
PEERS_MAX = 2  # offered to a machine as further sources
_RESULT_MAX = 256 << 30
_INSTANCE_MAX = 64
_QUOTED_LINES_MAX, _QUOTED_LEN_MAX = 8, 1000


class Welcome(NamedTuple):
    run: str
    kind: str
    packages: dict[str, str]


@dataclasses.dataclass
class Joiner:
    machine: Machine
    link: Link
    instance: str
    files_address: Address  # its host is the source of the control connection
    is_working: bool = False  # it has all files, and its members run or its result has not arrived
    can_help: bool = True  # otherwise the host has already said why not
    result: Manifest | None = None  # that it is about to deliver

    def can_serve(self, other: "Joiner") -> bool:
        """The source of a stream is often a tunnel, so it is never passed on, nor taken for this machine."""
        is_other_here = not other.link.is_tcp and other.files_address.is_loopback()
        return self.is_working and not self.link.is_tcp and (is_other_here or not self.files_address.is_loopback())


def _log_quoting(headline: str, lines: list[str]) -> None:
    """Marks a joiner's text, so that it cannot pass for a message of the host."""
    quoted = [plain(line[:_QUOTED_LEN_MAX]) for line in lines[-_QUOTED_LINES_MAX:]]
    log("\n  | ".join([headline, *quoted]))


def _refuse(link: Link, cause: str, reason: str) -> None:
    """The host's user reads the cause, and the joiner's user the reason."""
    log(f"refused the machine at {link.present_host()}: {cause}")
    link.send("refused", reason=reason)


class Roster:
    """`handle` runs on the connections' threads. The host's thread sets the public attributes, which they pass on."""

    def __init__(self, welcome: Welcome, directory: Path, on_result: Callable[[str, dict[str, Path]], None]) -> None:
        self._welcome, self._directory, self._on_result = welcome, directory, on_result
        self._joiners: dict[str, Joiner] = {}  # by instance, in order of arrival
        self._lock = threading.Lock()
        self._attempt = secrets.token_hex(8)  # tells this command from one that resumes its run
        self._validations = Validations()
        self.waiting_text = "the host is preparing the job"
        self.model: Manifest = {}  # the files that machines may fetch before the job is ready
        self.model_offer = ModelOffer(directory / "job/files", directory / "offered")
        self.job: tuple[dict[str, Any], Manifest] | None = None
        self.outcome: Outcome | None = None
        self.saver: str | None = None  # the joiner whose member has ended as the main one
        self.saver_text = ""  # tells every machine which one saves, and where
        self.failures: dict[str, bool] = {}  # for each joiner whose member has failed: whether after the last step
        self.unstored: set[str] = set()  # the joiners whose files this machine has failed to store
        self.ledger = Ledger(directory / "joiners.json")
        self.announcer = Announcer(directory)

    def joiners(self) -> list[Joiner]:
        with self._lock:
            return list(self._joiners.values())

    def finish(self) -> None:
        """Each machine that works owes a result, until it has delivered one or reported that it has none."""
        with self._lock:
            for joiner in self._joiners.values():
                if joiner.is_working:
                    self.ledger.set_owing(joiner.machine.name, True)
        self.outcome = Outcome.FINISHED

    def handle(self, link: Link) -> None:
        first = link.receive("hello", "fetch", "locate", "deliver", "validate", "inspect")
        if first["type"] == "fetch":
            link.serve(self._directory / "offered")
        elif first["type"] == "locate":
            self.model_offer.answer(link, first["convert"], self.job)
        elif first["type"] == "deliver":
            self._take_result(link, first["instance"])
        elif first["type"] == "validate":
            self._validations.serve(link, first["name"], first["pieces"])
        elif first["type"] == "inspect":
            link.send("description", run=self._welcome.run, attempt=self._attempt, kind=self._welcome.kind,
                      version=own_version(), packages=self._welcome.packages)
            link.receive()  # until the peer has read it, and closes the connection
        elif first["protocol"] != PROTOCOL:
            _refuse(link, "it has a different version of Gradwire",
                    f"it has Gradwire {own_version()}; install the same version here")
        elif first["run"] != self._welcome.run:
            _refuse(link, "it was in an earlier run", "it has begun a different run of the pool")
        else:
            link.send("welcome", kind=self._welcome.kind, version=own_version(), packages=self._welcome.packages)
            answer = link.receive("ready", "declined")
            if answer["type"] == "ready":
                self._admit(link, answer)
            else:
                _log_quoting(f"the machine at {link.present_host()} cannot take part. It says:", [answer["reason"]])

    def _admit(self, link: Link, ready: Message) -> None:
        instance, host = ready["instance"], link.present_host()
        if len(instance) > _INSTANCE_MAX:
            raise InputError(f"a peer sent an instance of {len(instance)} characters; the maximum is {_INSTANCE_MAX}")
        machine = parse_machine(ready["machine"])
        machine = machine._replace(name=self.ledger.name_of(instance, machine.name))
        joiner = Joiner(machine, link, instance, Address(host, ready["port"] % 65536))
        with self._lock:
            is_full = instance not in self._joiners and len(self._joiners) + 1 >= MACHINES_MAX
            if not is_full:
                self._joiners[instance] = joiner
        if is_full:
            reason = f"the run has {MACHINES_MAX} machines, which is the maximum"
            _refuse(link, reason, reason)
            return
        carrier = " over TCP" if link.is_tcp else ""
        log(f"{joiner.machine.name} has connected from {host}{carrier}, with {devices_text(joiner.machine)}")
        try:
            self._converse(joiner)
        except Disconnected:
            if not self.outcome or joiner.is_working:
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
        others = [other for other in self.joiners() if other is not joiner and other.can_serve(joiner)]
        return [str(other.files_address) for other in others[-PEERS_MAX:]]

    def _update_contact(self, joiner: Joiner) -> None:
        """Its control connection may have moved with it."""
        joiner.files_address = joiner.files_address._replace(host=joiner.link.present_host())
        is_latest = self._joiners.get(joiner.instance) is joiner  # an earlier connection may not have timed out yet
        if is_latest and not joiner.files_address.is_loopback():  # a tunnel needs no new address
            self.announcer.note_contact(joiner.instance, str(joiner.files_address))

    def _converse(self, joiner: Joiner) -> None:
        link, text, has_job, outcome = joiner.link, "", False, None
        has_model, saver_text = False, ""
        addresses: list[str] = []
        while True:
            self._update_contact(joiner)
            if addresses != self.announcer.addresses:
                link.send("addresses", addresses=(addresses := self.announcer.addresses))
            if saver_text != self.saver_text:
                link.send("saver", text=(saver_text := self.saver_text))
            if outcome != self.outcome:
                link.send("ended", outcome=(outcome := self.outcome))
            elif not outcome and not has_job and self.job:
                usable = Usable(joiner.machine, self._welcome.kind, self.job[0])
                joiner.can_help = bool(usable.indices)
                for refusal in usable.refusals:
                    log(refusal)
                link.send("job", settings=self.job[0], files=self.job[1], peers=self._peers(joiner))
                has_job = True
            elif not outcome and not has_job and not has_model and self.model:
                link.send("model", files=self.model)
                has_model = True
            elif not outcome and not has_job and text != self.waiting_text:
                link.send("waiting", text=(text := self.waiting_text))
            if message := link.poll(POLL_S, "working", "declined", "failed", "saving", "exited"):
                self._on_message(joiner, message)

    def _on_message(self, joiner: Joiner, message: Message) -> None:
        name = joiner.machine.name
        match message["type"]:
            case "working":
                joiner.is_working = True
            case "declined" if joiner.can_help:
                _log_quoting(f"{name} cannot take part. It says:", [message["reason"]])
            case "failed":
                ending = ". The last output there:" if message["output"] else ", and printed nothing"
                _log_quoting(f"a member on {name} {ending_text(message['code'])}{ending}", message["output"])
            case "saving":
                self.saver = name
            case "exited":
                self._on_exit(joiner, message)

    def _on_exit(self, joiner: Joiner, message: Message) -> None:
        result = parse_manifest(message["files"], allows_code=self._welcome.kind == RUN)
        if total_size(result) > _RESULT_MAX:
            raise InputError(f"the result has {size_text(total_size(result))}; the maximum is {size_text(_RESULT_MAX)}")
        if message["code"] not in (0, STOPPED):
            name = joiner.machine.name
            self.failures[name] = message["has_finished"] or self.failures.get(name, False)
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
            self.unstored.add(name)
            log(f"cannot store the result from {name}: {error}")
            joiner.link.send("refused", reason=f"it cannot store the result: {error}")
            joiner.result, joiner.is_working = None, False
        else:
            self._expect(joiner, {})
            joiner.link.send("released")
