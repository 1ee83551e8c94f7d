# SPDX-License-Identifier: MIT
"""Runs a joiner's state machine: gives it what the host and the members do, and performs its actions."""

import collections
import contextlib
import time
from collections.abc import Iterator
from typing import assert_never

from ..._terminal import counted, log, size_text
from ...errors import InputError
from .._events import Activity, DismissLateMembers, Interrupted, Log, Report, StopMembers
from .._kind import Files, Offer, Settings, Workspace
from .._phase import JoinerPhase
from .._usable import Usable
from ..files._fetch import NoSpace
from ..files._manifest import Manifest, offer_all, parse_manifest, total_size
from ..local import _records
from ..local._members import Members
from ..local._processes import POLL_S
from ..local._session import SESSION
from ..net._link import Link
from ..net._messages import Disconnected, Message, Outcome, parse_choice
from ._connection import Connection
from ._download import Download
from ._events import (
    Action,
    Clean,
    Connected,
    Deliver,
    Ended,
    Event,
    Exit,
    FetchJob,
    FilesRequested,
    JobFetched,
    JobOffered,
    ListResult,
    Released,
    ReportNoted,
    RestartFailedMembers,
    ResultListed,
    SendFailure,
    StartMembers,
    Store,
)
from ._options import JoinOptions
from ._slot import Slot
from ._state_machine import JoinerMachine

_EXPECTED = ("job", "model", "ended", "noted", "collect", "released")


class _TransferNotNeeded(Exception):
    """The host has ended the run, or its job does not need the files that it offered early."""


class Driver:
    def __init__(
        self, options: JoinOptions, slot: Slot, connection: Connection, workspace: Workspace, members: Members
    ) -> None:
        self._options, self._slot, self._connection = options, slot, connection
        self._kind, self._workspace, self._members = connection.kind, workspace, members
        self._machine = JoinerMachine(
            slot.phase,
            members.status(),
            stays=options.stays,
            has_single_result=self._kind.has_single_result,
            members_save=self._kind.members_save,
            return_s=options.return_s,
        )
        self._events: collections.deque[Event] = collections.deque()
        self._exit: Exit | None = None
        self._download = Download(
            connection.route, slot.key_file, options.max_size, self._check_transfer, evicts_runs=options.stays
        )
        self._accepted: Offer | None = None  # The user has agreed to run this one.
        self._files: Files = {}
        self._held: Manifest = {}
        self._delivered: Manifest = {}
        self._delivery: Link | None = None
        self._output_start = 0  # The members' output begins at this position.
        self.has_sent_all = False

    def run(self, connected: Connected) -> int:
        """Returns the exit code. Whatever ends it, the members first write their checkpoints."""
        try:
            self._events.append(connected)
            while not (ending := self._decide()):
                with self._noting_loss():
                    self._observe()
        except BaseException:
            self._events = collections.deque([Interrupted(), self._members.status()])
            self._decide()
            raise
        finally:
            self._close_delivery()
            self._download.files.close()
        if ending.has_lost_host:
            raise self._connection.last_error
        return ending.code

    def _decide(self) -> Exit | None:
        while self._events:
            for action in self._machine.step(self._events.popleft(), time.monotonic()):
                with self._noting_loss(), contextlib.suppress(_TransferNotNeeded):
                    self._perform(action)
        SESSION.note_activity(self._machine.activity())
        return self._exit

    @contextlib.contextmanager
    def _noting_loss(self) -> Iterator[None]:
        try:
            yield
        except Disconnected:
            self._events.append(self._connection.note_lost())
            self._close_delivery()
            self._workspace.release_processes()
            self._download.files.forget_checks()

    # ---------- events ----------

    def _observe(self) -> None:
        if not self._connection.is_open:
            connected = self._connection.try_to_reopen()
            self._events += [connected] if connected else []
        elif message := self._connection.poll(POLL_S, *_EXPECTED):
            self._on_message(message)
            if message["type"] == "model":
                self._fetch_early(parse_manifest(message["files"], allows_code=False))
        self._events.appendleft(self._members.status())  # It must precede any event that could start new members.

    def _on_message(self, message: Message) -> None:
        match message["type"]:
            case "job":
                manifest = parse_manifest(message["files"], allows_code=self._kind.ships_code)
                self._download.peers = message["peers"]
                self._events.append(JobOffered(Offer(message["settings"], manifest)))
            case "ended":
                self._events.append(Ended(parse_choice(Outcome, message["outcome"])))
            case "noted":
                self._events.append(ReportNoted())
            case "collect":
                self._events.append(FilesRequested())
            case "released":
                self._events.append(Released())

    def _check_transfer(self) -> None:
        """Is called during transfers. A job that arrives meanwhile may show that this machine cannot help."""
        while message := self._connection.poll(0, *_EXPECTED):
            self._on_message(message)
            if message["type"] == "job":
                self._usable(message["settings"])
                if not self._kind.needs_early_files(message["settings"]):
                    raise _TransferNotNeeded
        if any(isinstance(event, Ended) for event in self._events):
            raise _TransferNotNeeded

    def _fetch_early(self, manifest: Manifest) -> None:
        if self._accepted or self._slot.phase is JoinerPhase.HOLDING or self._kind.ships_code:
            return
        self._workspace.expect_job()
        with contextlib.suppress(_TransferNotNeeded, NoSpace):  # Only the job shows how much space it needs.
            self._download.fetch(manifest, "the model", has_model=self._kind.has_model)

    # ---------- actions ----------

    def _perform(self, action: Action) -> None:
        match action:
            case Log(text):
                log(text)
            case Store(phase):
                self._store(phase)
            case FetchJob(offer):
                self._fetch_job(offer)
            case StartMembers(offer):
                self._start_members(offer)
            case RestartFailedMembers():
                self._output_start = SESSION.position()
                if not self._members.status().is_running:
                    self._workspace.note_restart()
                self._members.restart_failed()
            case DismissLateMembers():
                self._members.dismiss_late()
            case StopMembers():
                with SESSION.deferring_stop():
                    self._members.stop()
                self._events.appendleft(self._members.status())
            case Report(activity, has_finished, is_main):
                files = self._held if activity is Activity.HOLDING else {}
                self._connection.send(
                    "report", activity=activity, has_finished=has_finished, is_main=is_main, files=files
                )
            case SendFailure(code):
                self._connection.send("failed", code=code, output=SESSION.last_lines(self._output_start))
            case ListResult():
                self._held = offer_all(self._slot.offered, self._workspace.result())
                self._events.appendleft(ResultListed(len(self._held)))
            case Deliver():
                self._deliver()
            case Clean(is_run_finished):
                self._clean(is_run_finished)
            case Exit():
                self._exit = action
            case _:
                assert_never(action)

    def _store(self, phase: JoinerPhase) -> None:
        self._delivered = self._held if phase is JoinerPhase.DELIVERED else {}
        if phase is JoinerPhase.WORKING:
            self._members.reset()
        try:
            self._slot.enter(phase)
        except OSError as error:
            if phase is JoinerPhase.WORKING:  # Partial output must never pass for an earlier result.
                raise
            log(f"warning: cannot write to {self._slot.directory}: {error.strerror}; keep this command running")

    def _usable(self, settings: Settings) -> Usable:
        """Raises unless this machine has a device and the packages for the job."""
        usable = Usable(self._connection.machine, self._kind, settings)
        if not usable.indices:
            remedy = "Raise --memory or free some memory" if self._options.has_memory_limit else "Free some memory"
            raise InputError(f"{'; '.join(usable.refusals)}. {remedy}, and join again")
        self._connection.check_optional_packages(settings)
        return usable

    def _fetch_job(self, offer: Offer) -> None:
        usable = self._usable(offer.settings)
        for refusal in usable.refusals:
            log(refusal)
        self._workspace.check(offer, usable.indices)
        copy_bytes = self._workspace.bytes_to_copy(offer.manifest)
        self._files = self._download.fetch(
            offer.manifest, "the job", has_model=self._kind.has_model, copy_bytes=copy_bytes
        )
        if offer != self._accepted:
            self._kind.ask_consent(offer, self._files, self._options.consent)
        self._accepted = offer
        self._download.files.offer_latest(self._slot.offered)
        self._check_transfer()
        self._events.append(JobFetched())

    def _start_members(self, offer: Offer) -> None:
        assert offer == self._accepted
        launch = self._workspace.install(offer, self._files)
        machine = self._connection.machine
        usable = Usable(machine, self._kind, offer.settings)
        log(usable.starting_text(own_devices=launch.own_devices))
        variables = self._connection.route.member_environment()
        variables |= {"GRADWIRE_KEY_FILE": str(self._slot.key_file), "GRADWIRE_IS_HOST": "0"}
        variables["GRADWIRE_INSTANCE"] = self._slot.instance
        self._output_start = SESSION.position()
        self._members.start(launch, machine, usable.indices, variables, self._workspace.take_over)
        self._workspace.release_processes()

    def _deliver(self) -> None:
        log(f"sending {counted(len(self._held), 'file')} ({size_text(total_size(self._held))}) to the host")
        self._close_delivery()
        self._delivery = self._download.dial_host()
        self._delivery.send("deliver", instance=self._slot.instance)
        self._delivery.serve_in_background(self._slot.offered)

    def _close_delivery(self) -> None:
        if self._delivery:
            self._delivery.close()
        self._delivery = None

    def _clean(self, is_run_finished: bool) -> None:
        if is_run_finished:
            _records.note_finished(self._connection.route.ticket.run)
        self._workspace.clean(self._delivered, is_run_finished=is_run_finished)
        self.has_sent_all = self._slot.phase is JoinerPhase.DELIVERED
