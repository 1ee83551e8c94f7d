# SPDX-License-Identifier: MIT
"""The machine that starts a run: prints the ticket, runs the coordinator and its own members, and keeps the result."""
import contextlib
import dataclasses
import json
import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Self

from ..._finished import MAIN
from ..._native import library, program
from ..._terminal import counted, log
from ...errors import STOPPED, Error, InputError, PeerError
from ...finetune.job._usable import Usable
from .._kinds import FINETUNE, RUN, finetune_result, prepare, script_launch
from .._phase import Event, Phase
from ..files._hub_files import Revision
from ..files._manifest import Manifest, check_names, offer_all, regular_files
from ..local import _records
from ..local._machine import Machine, installed_version, this_machine
from ..local._processes import (
    POLL_S,
    Members,
    Process,
    Processes,
    Takeover,
    ending_text,
    member_endings,
    write_private,
)
from ..local._session import SESSION
from ..net._forwarding import forwarding_advice, public_addresses
from ..net._link import Server
from ..net._messages import Outcome, encode
from ..net._ticket import ADDRESSES_MAX, ANY_RUN, Address, Ticket
from ._announcer import host_addresses
from ._notes import Notes
from ._options import FIRST_PORT, HostOptions
from ._pool import Pool
from ._roster import Roster, Welcome
from ._stored_run import StoredRun, Upgrade

_PORTS_TRIED = 64
_FAREWELL_S = 2  # for connected machines to learn the outcome
_RESULT_S = 60  # for the machine that has the result to connect again
_STEP_POLL_S = 2  # between questions to the coordinator, until the first step
_JOIN_S = 300  # for a script to join the group, before a warning
_MEMBERS_MAX = 64


@dataclasses.dataclass
class Job:
    settings: dict[str, Any]
    files: Mapping[str, Path]
    coordinator_options: Sequence[str] = ()
    host_environment: Mapping[str, str] = dataclasses.field(default_factory=dict)  # never leaves this machine
    has_result: bool = True  # a member writes one into result/
    folder: Path | None = None  # of a script, in which the host's own members run
    complete: Callable[[], None] = lambda: None  # works on the result; until it has returned, the run can be resumed
    takeover: Takeover | None = None  # supplies members that have started early


def _link_or_copy(source: Path, target: Path) -> None:
    try:
        os.link(source, target)
    except OSError:  # some file systems have no hard links
        shutil.copyfile(source, target)


class Host:
    """A context. Opened again with the same `out` and `identity`, it resumes an unfinished run under its ticket."""

    def __init__(self, options: HostOptions, kind: str, out: Path, identity: Any = None,
                 packages: Sequence[str] = (), upgrade: Upgrade | None = None) -> None:
        self._options, self._kind, self.out = options, kind, out.absolute()
        self._identity = json.loads(json.dumps([kind, identity], default=str))
        self._packages = {name: version for name in packages if (version := installed_version(name))}
        self._stored, self._upgrade = StoredRun(self.out), upgrade
        self._private = self._stored.private
        self.directory, self.scratch = self._stored.job, self._private / "scratch"
        self._key_file = self._private / "key"
        self._machines: list[Machine] = []
        self._notes = Notes(self._private / "coordinator.log")
        self._senders: set[str] = set()  # the machines whose files this command has stored
        self._next_step_poll = 0.0
        self._hashing: threading.Thread | None = None  # of the files that are offered before the job
        self._stack = contextlib.ExitStack()

    def __enter__(self) -> Self:
        with self._stack as stack:
            lock = stack.enter_context(self._stored.lock())
            record = self._stored.record = self._read_record()
            self.earlier_settings: dict[str, Any] | None = record["settings"] if record["phase"].is_binding else None
            earlier_word = record.get("ticket")
            shutil.rmtree(self._private / "offered", ignore_errors=True)
            for directory in (self.directory, self.scratch, self._private / "offered"):
                directory.mkdir(exist_ok=True)
            self._pool = self._open_pool()
            self._open_port()
            stack.callback(self._roster.model_offer.close)
            self._processes = stack.enter_context(contextlib.closing(Processes(lock)))
            SESSION.note_run(self.ticket.run, self.out, lambda: self._stored.phase)
            if earlier_word:
                self._log_resuming(Ticket.parse(earlier_word))
            self._print_ticket()
            announcer = stack.enter_context(contextlib.closing(self._roster.announcer))
            announcer.watch(self._present_addresses, self._on_new_addresses)
            if earlier_word != self.ticket.word():
                announcer.call_joiners()
            self._stack = stack.pop_all()
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        with self._stack:
            outcome = Outcome.STOPPED if error_type is KeyboardInterrupt else Outcome.FAILED
            self._roster.outcome = self._roster.outcome or outcome
            deadline = time.monotonic() + _FAREWELL_S
            while self._roster.joiners() and time.monotonic() < deadline:
                time.sleep(POLL_S)

    def _read_record(self) -> dict[str, Any]:
        record = self._stored.read(self._kind, self._upgrade)
        command = shlex.join(sys.argv[1:])
        has_taken_steps = record is not None and record["phase"].is_binding
        if record and record["identity"] == self._identity:
            return record if has_taken_steps else {**record, "command": command}
        if record and has_taken_steps:
            earlier = f" (gradwire {record['command']})" if "command" in record else ""
            raise InputError(f"{self.out} holds an unfinished run with different arguments or files{earlier}; "
                             f"repeat those to resume it, change --out, or delete {self._private} to start anew")
        self._stored.forget()
        self._stored.forget_group()
        return {"identity": self._identity, "command": command, "phase": Phase.PREPARING}

    def _open_pool(self) -> Pool | None:
        """A run that resumes stays in its pool."""
        name = self._options.pool or self._stored.record.get("pool")
        if not name:
            return None
        pool = self._stack.enter_context(contextlib.closing(Pool(name)))
        self._options, self._stored.record = pool.with_defaults(self._options), pool.adopt(self._stored.record)
        return pool

    def remember(self, **fields: Any) -> None:
        self._stored.remember(**fields)

    def _open_port(self) -> None:
        """The coordinator has no port of its own. This command passes its datagrams on, through a pair of sockets."""
        host, chosen = Address.parse(self._options.listen, 0)
        word = self._stored.record.get("ticket")
        ticket = Ticket.parse(word) if word else Ticket.fresh([])
        write_private(self._key_file, ticket.key.hex())
        self._roster = Roster(Welcome(ticket.run, self._kind, self._packages), self._private, self._accept_result)
        library("rdt")  # so that its failure is not taken for that of a port
        chosen = chosen or self._stored.record.get("port", 0)
        own_end, self._coordinator_end = map(self._stack.enter_context, socket.socketpair(type=socket.SOCK_DGRAM))
        for port in [chosen] if chosen else range(FIRST_PORT, FIRST_PORT + _PORTS_TRIED):
            self._listen = Address(host, port)
            try:
                server = Server(str(self._listen), self._key_file, self._roster.handle, own_end.fileno())
                break
            except Error as error:
                reason = str(error)
        else:
            raise PeerError(f"cannot listen at port {port} for UDP and TCP ({reason}); choose a different one with "
                            "--listen")
        self._stack.callback(server.close)
        self._update_ticket(ticket)

    def _present_addresses(self) -> list[Address]:
        addresses = host_addresses(self._listen, self._options.addresses)
        if self._options.addresses or not addresses:
            return addresses
        return list(dict.fromkeys([*public_addresses(addresses[0]), *addresses]))[:ADDRESSES_MAX]

    def _update_ticket(self, earlier: Ticket) -> None:
        """Without --address, a ticket stays as it is while it has this machine's best address."""
        present = self._present_addresses() or [Address("127.0.0.1", self._listen.port)]
        is_kept = not self._options.addresses and present[0] in earlier.addresses
        self.ticket = earlier if is_kept else earlier._replace(addresses=present)
        self.remember(ticket=self.ticket.word(), port=self._listen.port)

    def _log_new_addresses(self, earlier: Ticket) -> None:
        before, now = (" and ".join(map(str, ticket.addresses)) for ticket in (earlier, self.ticket))
        log(f"the ticket has changed: it leads to {now}, and the earlier one to {before}. A machine that no longer "
            "reaches this one needs the new ticket")

    def _log_resuming(self, earlier: Ticket) -> None:
        log(f"resuming the run in {self.out}" + (", with the same ticket" if earlier == self.ticket else ""))
        if earlier.addresses != self.ticket.addresses:
            self._log_new_addresses(earlier)

    def _on_new_addresses(self) -> None:
        """Runs on the announcer's thread."""
        self._update_ticket(earlier := self.ticket)
        if earlier != self.ticket:
            self._log_new_addresses(earlier)
            self._print_ticket()

    def _shown_ticket(self) -> Ticket:
        return self.ticket._replace(run=ANY_RUN) if self._pool else self.ticket

    def _print_ticket(self) -> None:
        if self._pool:
            log(self._pool.keep(self._options, self.ticket, self._listen.port))
        own = host_addresses(self._listen, [])
        if own and (advice := forwarding_advice(own[0], has_address=bool(self._options.addresses))):
            log(advice)
        log(f"to add a machine, run this on it. It must reach {' or '.join(map(str, self.ticket.addresses))} by UDP or "
            "TCP. Keep the ticket secret.")
        print(f"gradwire join {self._shown_ticket().word()}", flush=True)

    def name_model(self, revision: Revision) -> None:
        """Lets machines take the model from their Hugging Face caches or the hub."""
        self._roster.model_offer.revision = revision

    def offer_model(self, files: Mapping[str, Path]) -> None:
        """Lets machines receive these files of the job while the rest is being prepared. It returns at once."""
        def offer() -> None:
            with contextlib.suppress(OSError):  # `_offer_job` then reads the files again, and reports it
                self._roster.model = offer_all(self._private / "offered", files)

        check_names(files, allows_code=False)
        self._hashing = threading.Thread(target=offer, daemon=True)
        self._hashing.start()

    def _offer_job(self, job: Job) -> Manifest:
        if self._hashing:
            self._hashing.join()
        early = self._roster.model
        rest = {name: path for name, path in job.files.items() if name not in early}
        entries = early | offer_all(self._private / "offered", rest)
        return {name: entries[name] for name in job.files}

    def wait_for_machines(self, count: int, own: Machine | None = None) -> list[Machine]:
        """This machine, `own`, comes first. The run starts once the members of all these have joined."""
        own, shown = self._machines[0] if self._machines else own or this_machine(), 0
        while len(machines := [own, *(joiner.machine for joiner in self._roster.joiners())]) < count:
            if shown != (shown := len(machines)):
                self._roster.waiting_text = f"the run has {shown} of {count} machines"
                log(f"waiting for {counted(count - shown, 'more machine')}")
            time.sleep(POLL_S)
        self._roster.waiting_text = "the host is preparing the job"
        self._machines = machines[:count]
        return self._machines

    def wait_for_further_machine(self) -> list[Machine]:
        """Returns all connected machines, as soon as there is one that the previous wait did not return."""
        own, *known = self._machines
        self._roster.waiting_text = "the run does not fit yet, and needs a further machine"
        while True:
            others = [joiner.machine for joiner in self._roster.joiners()]
            if any(machine not in known for machine in others):
                break
            time.sleep(POLL_S)
        self._roster.waiting_text = "the host is preparing the job"
        self._machines = [own, *others]
        return self._machines

    def end_without_run(self) -> None:
        """Releases the machines that have connected only to be part of a plan."""
        self._roster.outcome = Outcome.PLANNED

    def _accept_result(self, machine: str, files: Mapping[str, Path]) -> None:
        """The files of a script go to a directory for each machine, since every member may write the same names."""
        root = self.out / f"from-{machine}" if self._kind == RUN else self.out
        if self._kind == FINETUNE:
            files = finetune_result(self._stored.record.get("settings"), files)
        for parent in {(root / name).parent for name in files}:
            if not Path(os.path.realpath(parent)).is_relative_to(os.path.realpath(self.out)):
                raise InputError(f"a symbolic link leads {parent} out of --out; replace it with a directory")
        self._store_result(root, files)
        self._senders.add(machine)
        if self._kind == RUN:
            log(f"the files that the script wrote on {machine} are in {root}")
        else:
            log(f"the result from {machine} is in {root}")

    def _store_result(self, root: Path, files: Mapping[str, Path]) -> None:
        """The sources stay, so that a command that is killed meanwhile leaves the next one all of them."""
        last_uses = {source: name for name, source in files.items()}
        for name, source in files.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).unlink(missing_ok=True)
            (_link_or_copy if last_uses[source] == name else shutil.copyfile)(source, root / name)
            (root / name).chmod(self.out.stat().st_mode & 0o666)
        if self._kind == FINETUNE:  # a script has a result on each machine
            self._stored.advance(Event.RESULT_STORED)

    def _has_result(self) -> bool:
        return self._stored.phase is Phase.COMPLETING

    def _start_coordinator(self, job: Job) -> Process:
        usable = sum(len(Usable(machine, self._kind, job.settings).indices) for machine in self._machines)
        members = min(max(usable, 1), _MEMBERS_MAX)
        if len(self._machines) < self._options.nodes:  # a run that resumes has not waited for them
            members = self._stored.record.get("members", members)
        self.remember(members=members)
        # A script keeps its checkpoints where it likes, and may resume one that is older than the ticket.
        may_be_older = self._kind == RUN or self._stored.record.get("has_own_group")
        identity = ["--default-run" if may_be_older else "--run", self.ticket.run]
        # Only a script has code after its training, for which a member on standby needs the final weights.
        ending = ["--release-idle"] if self._kind == FINETUNE else []
        port_fd = self._coordinator_end.fileno()
        with self._notes.path.open("w") as errors:
            # If it were stopped rather than killed with this process, it would stop the other machines' members.
            return self._processes.start(
                [program("coordinator"), "group", "--listen", str(self._listen), "--token-file", self._key_file,
                 "--out", self._stored.coordinator, "--nodes", str(members), "--json", *identity, *ending,
                 "--port-fd", str(port_fd), *self._options.coordinator_arguments(), *job.coordinator_options],
                signal.SIGKILL, stdout=subprocess.DEVNULL, stderr=errors, pass_fds=[port_fd])

    def _start_members(self, job: Job, members: Members) -> None:
        if job.folder:
            launch = script_launch(job.settings, job.files, job.folder)
        else:
            launch = prepare(self._kind, self.directory, job.settings, job.files)
        own = self._listen._replace(host="127.0.0.1") if self._listen.is_wildcard() else self._listen
        usable = Usable(self._machines[0], self._kind, job.settings)
        log(usable.starting_text() if usable.indices else "this machine only hosts; the others train")
        members.start(launch.command, launch.folder, self._machines[0],
                      {**launch.environment, **job.host_environment, "GRADWIRE_JOIN": str(own),
                       "GRADWIRE_KEY_FILE": str(self._key_file), "GRADWIRE_IS_HOST": "1"}, usable.indices)

    def _others_work(self) -> bool:
        return any(joiner.is_working for joiner in self._roster.joiners())

    def _note_first_step(self) -> None:
        """If this command is killed, a run of Split may leave no other trace of its steps on this machine."""
        if self._stored.phase is not Phase.STARTING or time.monotonic() < self._next_step_poll:
            return
        if self._stored.live_step():
            self._stored.advance(Event.STEP_SEEN)
        self._next_step_poll = time.monotonic() + _STEP_POLL_S

    def _announce_saver(self) -> None:
        """Says what is going to happen. Only `_accept_result` says that files have arrived."""
        name = self._roster.saver
        if name and self._kind == RUN:
            text = (f"the main member is on {name}, so the script saves there. What it writes into its folder is to be "
                    f"copied to {self.out / f'from-{name}'} on the host. Anything else stays on {name}; copy it before "
                    "you give up that machine")
        elif name:
            text = f"the main member is on {name}, which saves the result and is to send it to {self.out} on the host"
        elif MAIN in member_endings(self._private):
            text = "the main member, which saves the result, is on the host"
        else:
            return
        if name and text != self._roster.saver_text:
            log(text)
        self._roster.saver_text = text

    def _warn_if_none_joined(self, finding: str) -> None:
        if self._kind == RUN and not self._notes.has_had_member:
            log(f"warning: {finding}. Without Elastic or make_elastic, every machine only repeats the same work")

    def _supervise(self, coordinator: Process, members: Members, is_repeat: bool) -> int:
        """Until the members of all machines have ended, or the run cannot go on."""
        join_deadline: float | None = time.monotonic() + _JOIN_S
        while True:
            code = self._processes.poll(coordinator)
            self._notes.show_new()
            if self._notes.has_begun:
                SESSION.note_coordinator()
            if self._notes.has_had_member:
                self._roster.model_offer.is_host_loading = False
            self._announce_saver()
            if join_deadline and time.monotonic() > join_deadline:
                self._warn_if_none_joined(f"the script has not joined the group after {_JOIN_S} s")
                join_deadline = None
            if failure := members.failure():
                log(f"a member on this machine {ending_text(failure)}")
                return failure if failure > 0 else 1
            if code == 0 and not self._roster.outcome:
                self._stored.advance(Event.GROUP_FINISHED)
                self._roster.finish()
                members.note_run_finished()
            elif code == STOPPED:
                return code
            elif code:
                log(f"the coordinator {ending_text(code)}: {self._notes.last}")
                return code if code > 0 else 1
            if is_repeat and code is None and self._has_result():  # of an earlier attempt
                self._roster.finish()
                return 0
            own = members.exit_code()
            if code == 0 and own == 0:
                self._stored.advance(Event.MEMBERS_ENDED)
            has_ended_here = bool(members.all) or code == 0  # a host without members waits for the coordinator
            if own is not None and has_ended_here and not self._others_work():
                return 0 if code == 0 or self._has_result() else own  # a result can arrive before the coordinator exits
            self._note_first_step()
            time.sleep(POLL_S)

    def _train(self, job: Job) -> int:
        is_repeat = self._stored.phase in (Phase.REPEATING, Phase.COMPLETING)
        for name in self._roster.ledger.owing():  # the others may not take part this time
            self._roster.ledger.set_owing(name, False)
        members = Members(self._processes, self._private, job.takeover)
        coordinator, code = self._start_coordinator(job), 1
        try:
            self._start_members(job, members)
            starts_alone = bool(members.all) and self._options.nodes == len(self._machines) == 1
            self._roster.model_offer.is_host_loading = starts_alone
            manifest = self._offer_job(job)
            encode("job", settings=job.settings, files=manifest, peers=[])  # raises here if it is too long
            self._roster.job = job.settings, manifest
            code = self._supervise(coordinator, members, is_repeat)
            if code == 0:
                self._notes.show_new()
                self._warn_if_none_joined("the script never joined the group, so nothing was trained together")
        except KeyboardInterrupt:
            log("stopping; press Ctrl-C again to exit without a checkpoint")
            code = STOPPED
        finally:
            if code:
                SESSION.note_stopping()
            if code and not (code == STOPPED and self._roster.outcome):  # else the others go on saving
                self._roster.outcome = Outcome.STOPPED if code == STOPPED else Outcome.FAILED
            self._processes.stop([coordinator, *members.all])
        return code

    def _collect(self, job: Job) -> None:
        """Raises unless the result is here. A script that has saved here can do without a machine that is cut off."""
        roster = self._roster
        self._stored.advance(Event.MEMBERS_ENDED)
        roster.finish()
        if self._kind == FINETUNE and not self._has_result() and (files := regular_files(self.directory / "result")):
            self._store_result(self.out, files)
        has_saved_here = self._kind == RUN and MAIN in member_endings(self._private)
        roster.unstored.update(self._stored.record.get("unstored", ()))
        deadline, has_logged = time.monotonic() + _RESULT_S, False
        while True:
            is_busy, owing = self._others_work(), roster.ledger.owing()
            self._announce_saver()
            failed_at_end = [name for name, is_at_end in roster.failures.copy().items() if is_at_end]
            has_failure = bool(roster.failures if job.has_result else failed_at_end) and not has_saved_here
            is_late = time.monotonic() > deadline
            is_dispensable = has_saved_here and roster.saver not in owing and roster.unstored.isdisjoint(owing)
            if owing and is_late and is_dispensable and not is_busy:
                log(f"warning: no connection to {', '.join(owing)}, so any files that the script wrote there stay "
                    "there. If `gradwire join` still waits there, Ctrl-C ends it and names their directory. The main "
                    "member, on this machine, has succeeded")
                owing = []
            if is_busy:
                deadline = time.monotonic() + _RESULT_S
            elif self._has_result() if job.has_result else not (owing or has_failure):
                if has_saved_here and failed_at_end:
                    log(f"warning: the script failed on {', '.join(failed_at_end)} after the training, and what it "
                        "wrote stays there. The main member, on this machine, has succeeded")
                self._stored.advance(Event.RESULT_STORED)
                return
            elif (has_failure and not owing) or is_late:
                break
            elif owing and not has_logged:
                log(f"waiting up to {_RESULT_S} s for {', '.join(owing)} to connect again and send any files")
                has_logged = True
            time.sleep(POLL_S)
        self.remember(unstored=sorted(roster.unstored))
        if has_saved_here:
            log("the main member has succeeded on this machine, so what it has saved is here")
        if has_failure and not owing:  # no machine has it, so the members must run again
            self._stored.advance(Event.RESULT_LOST)
        source = ", ".join(owing or failed_at_end) or "any machine"
        raise PeerError(f"the run has finished, but no result has arrived from {source}; run the same command here "
                        f"and on the other machines, or delete {self._private} to start anew")

    def has_trained(self) -> bool:
        """Whether an earlier command has left nothing to do but to collect and complete the result."""
        return not self._stored.phase.needs_members

    def run(self, job: Job) -> int:
        """Returns the command's exit code. After 0, the result is in `out`, and the ticket is void."""
        check_names(job.files, allows_code=self._kind == RUN)
        if not self._machines:
            self.wait_for_machines(1)
        if not self.earlier_settings and job.settings != self._stored.record.get("settings"):
            self._stored.forget_group()
            shutil.rmtree(self.directory / "state", ignore_errors=True)
        self._stored.advance(Event.JOB_PREPARED, settings=job.settings)
        if self.has_trained():
            log("the run has finished; collecting its result")
        elif code := self._train(job):
            if self._stored.has_traces_of_steps():
                self._stored.advance(Event.STEP_SEEN)
            self._stored.advance(Event.ATTEMPT_FAILED)
            log("run the same command to resume, with the same ticket")
            return code
        self._collect(job)
        if self._kind == RUN and (saver := self._roster.saver) and saver not in self._senders:
            log(f"warning: no file has arrived from {saver}, so whatever the main member has saved is only there")
        job.complete()
        self._stored.advance(Event.RESULT_COMPLETED)
        _records.note_finished(self.ticket.run)
        self._roster.announcer.close()
        self._stored.forget()
        return 0
