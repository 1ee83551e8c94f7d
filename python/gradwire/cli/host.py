# SPDX-License-Identifier: MIT
"""The machine that starts a run: prints the ticket, runs the coordinator and its own members, and keeps the result."""
import argparse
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

from .._native import library, program
from .._terminal import counted, log
from ..errors import Error, InputError, PeerError
from . import STOPPED, _records
from ._folder import regular_files
from ._kinds import FINETUNE, RUN, Launch, finetune_result, prepare, script_command
from ._link import Server, own_hosts
from ._machine import Machine, installed_version, this_machine
from ._manifest import Manifest, check_names, offer_all
from ._messages import encode
from ._processes import POLL_S, Members, Process, Processes, Takeover, ending_text, write_private
from ._roster import MACHINES_MAX, Roster, Welcome
from ._stored_run import StoredRun, Upgrade
from ._ticket import ADDRESSES_MAX, Address, Ticket
from ._usable import Usable

_PORT, _PORTS_TRIED = 7171, 64
_FAREWELL_S = 2  # for connected machines to learn the outcome
_RESULT_S = 60  # for the machine that has the result to connect again
_STEP_POLL_S = 2  # between questions to the coordinator, until the first step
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


def _machine_count(text: str) -> int:
    if not (text.isdecimal() and 1 <= int(text) <= MACHINES_MAX):
        raise argparse.ArgumentTypeError(f"{text!r} is not a number from 1 to {MACHINES_MAX}")
    return int(text)


def add_host_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--nodes", type=_machine_count, default=1, metavar="N",
                        help="wait for N machines, including this one (default 1: start at once)")
    parser.add_argument("--out", type=Path, metavar="DIR",
                        help="directory for the result and for resuming (default: under runs/)")
    parser.add_argument("--listen", default="", metavar="ADDR:PORT",
                        help=f"listen at this UDP port and the next (default: all addresses, and the first free pair "
                             f"from {_PORT})")
    parser.add_argument("--address", action="append", default=[], metavar="HOST[:PORT]",
                        help="put this address into the ticket instead of this machine's own, as for forwarded "
                             "ports; repeatable")


def _reserve(host: str, port: int) -> socket.socket:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with contextlib.ExitStack() as stack:
        reserved = stack.enter_context(socket.socket(family, socket.SOCK_DGRAM))
        reserved.bind((host, port))
        stack.pop_all()
    return reserved


class Host:
    """A context. Opened again with the same `out` and `identity`, it resumes an unfinished run under its ticket."""

    def __init__(self, args: argparse.Namespace, kind: str, out: Path, identity: Any = None,
                 packages: Sequence[str] = (), upgrade: Upgrade | None = None) -> None:
        self._args, self._kind, self.out = args, kind, out.absolute()
        self._identity = json.loads(json.dumps([kind, identity], default=str))
        self._packages = {name: version for name in packages if (version := installed_version(name))}
        self._stored, self._upgrade = StoredRun(self.out), upgrade
        self._private = self._stored.private
        self.directory, self.scratch = self._stored.job, self._private / "scratch"
        self._key_file = self._private / "key"
        self._machines: list[Machine] = []
        self._next_step_poll = 0.0
        self._hashing: threading.Thread | None = None  # of the files that are offered before the job
        self._stack = contextlib.ExitStack()

    @staticmethod
    def settings_in(out: Path) -> dict[str, Any]:
        """Those of an unfinished run there, if any."""
        with contextlib.suppress(OSError, ValueError, TypeError, KeyError):
            return dict(json.loads((out / ".gradwire/run.json").read_text())["settings"])
        return {}

    def __enter__(self) -> Self:
        with self._stack as stack:
            lock = stack.enter_context(self._stored.lock())
            self._record = self._read_record()
            has_taken_steps = self._stored.has_taken_steps(self._record)  # until then, no setting is binding
            self.earlier_settings: dict[str, Any] | None = self._record["settings"] if has_taken_steps else None
            shutil.rmtree(self._private / "offered", ignore_errors=True)
            for directory in (self.directory, self.scratch, self._private / "offered"):
                directory.mkdir(exist_ok=True)
            self._open_ports()
            self._processes = stack.enter_context(contextlib.closing(Processes(lock)))
            self._print_ticket()
            self._stack = stack.pop_all()
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        with self._stack:
            self._roster.outcome = self._roster.outcome or ("stopped" if error_type is KeyboardInterrupt else "failed")
            deadline = time.monotonic() + _FAREWELL_S
            while self._roster.joiners() and time.monotonic() < deadline:
                time.sleep(POLL_S)

    def _read_record(self) -> dict[str, Any]:
        record = self._stored.read(self._kind, self._upgrade)
        command = shlex.join(sys.argv[1:])
        has_taken_steps = record is not None and self._stored.has_taken_steps(record)
        if record and record["identity"] == self._identity:
            log(f"resuming the run in {self.out}, with the same ticket")
            return record if has_taken_steps else {**record, "command": command}
        if record and has_taken_steps:
            earlier = f" (gradwire {record['command']})" if "command" in record else ""
            raise InputError(f"{self.out} holds an unfinished run with different arguments or files{earlier}; "
                             f"repeat those to resume it, change --out, or delete {self._private} to start anew")
        self._forget()
        self._stored.forget_group()
        return {"identity": self._identity, "command": command, "events_start": len(self._stored.events())}

    def _forget(self) -> None:
        for path in self._private.iterdir():
            if path.is_dir():
                shutil.rmtree(path)
            elif path.name != "lock":
                path.unlink()

    def remember(self, **fields: Any) -> None:
        self._record.update(fields)
        write_private(self._private / "run.json", json.dumps(self._record))

    def _open_ports(self) -> None:
        """The coordinator's port is held until it starts."""
        host, chosen = Address.parse(self._args.listen, 0)
        if len(self._args.address) > ADDRESSES_MAX:
            raise InputError(f"--address is given {len(self._args.address)} times; the maximum is {ADDRESSES_MAX}")
        ticket = Ticket.parse(self._record["ticket"]) if "ticket" in self._record else Ticket.fresh([])
        write_private(self._key_file, ticket.key.hex())
        self._roster = Roster(Welcome(ticket.run, self._kind, self._packages), self._private, self._accept_result)
        library("rdt")  # so that its failure is not taken for that of a port
        chosen = chosen or self._record.get("port", 0)
        for port in [chosen] if chosen else range(_PORT, _PORT + 2 * _PORTS_TRIED, 2):
            self._listen = Address(host, port)
            try:
                with contextlib.ExitStack() as stack:
                    self._reserved = stack.enter_context(_reserve(host, port))
                    stack.callback(Server(self._listen.of_files(), self._key_file, self._roster.handle).close)
                    self._stack.enter_context(stack.pop_all())
                break
            except (OSError, Error) as error:
                reason = error.strerror if isinstance(error, OSError) else str(error)
        else:
            raise PeerError(f"cannot listen at UDP ports {port} and {port + 1} ({reason}); choose others with --listen")
        self.ticket = ticket._replace(addresses=self._addresses(ticket.addresses))
        self.remember(ticket=self.ticket.word(), port=port)

    def _addresses(self, earlier: list[Address]) -> list[Address]:
        host, port = self._listen
        if given := [Address.parse(text, port) for text in self._args.address]:
            if not all(address.host and address.port for address in given):
                raise InputError("--address needs a host, and a port other than 0")
            return given
        hosts = [host] if host not in ("", "0.0.0.0", "::") else own_hosts() or ["127.0.0.1"]
        own = [Address(name, port) for name in hosts if host != "0.0.0.0" or ":" not in name]
        if earlier and own and own[0] not in earlier:
            log("this machine's address has changed, so the other machines need the new ticket")
            return own
        return earlier or own or [Address("127.0.0.1", port)]

    def _print_ticket(self) -> None:
        first = self.ticket.addresses[0]
        log(f"to add a machine, run this on it. It must reach UDP ports {first.port} and {first.port + 1} of "
            f"{' or '.join(address.host for address in self.ticket.addresses)}. Keep the ticket secret.")
        print(f"gradwire join {self.ticket.word()}", flush=True)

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
        self._roster.outcome = "planned"

    def _accept_result(self, machine: str, files: Mapping[str, Path]) -> None:
        """The files of a script go to a directory for each machine, since every member may write the same names."""
        root = self.out / f"from-{machine}" if self._kind == RUN else self.out
        if self._kind == FINETUNE:
            files = finetune_result(self._record.get("settings"), files)
        for parent in {(root / name).parent for name in files}:
            if not Path(os.path.realpath(parent)).is_relative_to(os.path.realpath(self.out)):
                raise InputError(f"a symbolic link leads {parent} out of --out; replace it with a directory")
        self._store_result(root, files)
        if self._kind == RUN:
            log(f"the files that the script wrote on {machine} are in {root}")

    def _store_result(self, root: Path, files: Mapping[str, Path]) -> None:
        last_uses = {source: name for name, source in files.items()}
        for name, source in files.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).unlink(missing_ok=True)
            (shutil.move if last_uses[source] == name else shutil.copyfile)(source, root / name)
            (root / name).chmod(self.out.stat().st_mode & 0o666)
        (self._private / "has-result").touch()

    def _has_result(self) -> bool:
        """Only `finetune` has a single result."""
        return self._kind == FINETUNE and (self._private / "has-result").exists()

    def _start_coordinator(self, job: Job) -> Process:
        usable = sum(len(Usable(machine, self._kind, job.settings).indices) for machine in self._machines)
        members = min(max(usable, 1), _MEMBERS_MAX)
        if len(self._machines) < self._args.nodes:  # a run that resumes has not waited for them
            members = self._record.get("members", members)
        self.remember(members=members)
        self._reserved.close()
        with (self._private / "coordinator.log").open("w") as errors:
            # If it were stopped rather than killed with this process, it would stop the other machines' members.
            return self._processes.start(
                [program("coordinator"), "group", "--listen", str(self._listen), "--token-file", self._key_file,
                 "--out", self._stored.coordinator, "--nodes", str(members), *job.coordinator_options],
                signal.SIGKILL, stdout=subprocess.DEVNULL, stderr=errors)

    def _start_members(self, job: Job, members: Members) -> None:
        if job.folder:
            launch = Launch([sys.executable, *script_command(job.settings, job.files)], job.folder, {})
        else:
            launch = prepare(self._kind, self.directory, job.settings, job.files)
        host, port = self._listen
        own = Address("127.0.0.1" if host in ("", "0.0.0.0", "::") else host, port)
        usable = Usable(self._machines[0], self._kind, job.settings)
        log(usable.starting_text() if usable.indices else "this machine only hosts; the others train")
        members.start(launch.command, launch.folder, self._machines[0],
                      {**launch.environment, **job.host_environment, "GRADWIRE_JOIN": str(own),
                       "GRADWIRE_KEY_FILE": str(self._key_file), "GRADWIRE_IS_HOST": "1"}, usable.indices)

    def _others_work(self) -> bool:
        return any(joiner.is_working for joiner in self._roster.joiners())

    def _note_first_step(self) -> None:
        """If this command is killed, a run of Split may leave no other trace of its steps on this machine."""
        if self._record.get("has_steps") or time.monotonic() < self._next_step_poll:
            return
        if self._stored.live_step():
            self.remember(has_steps=True)
        self._next_step_poll = time.monotonic() + _STEP_POLL_S

    def _supervise(self, coordinator: Process, members: Members) -> int:
        """Until the members of all machines have ended, or the run cannot go on."""
        while True:
            code = self._processes.poll(coordinator)
            if failure := members.failure():
                log(f"a member on this machine {ending_text(failure)}")
                return failure if failure > 0 else 1
            if code == 0 and not self._roster.outcome:
                self.remember(is_finished=True)
                self._roster.finish()
                members.note_run_finished()
            elif code == STOPPED:
                return code
            elif code:
                lines = (self._private / "coordinator.log").read_text(errors="replace").strip()
                log(f"the coordinator {ending_text(code)}: " + lines.rpartition("\n")[2])
                return code if code > 0 else 1
            if self._record.get("is_finished") is False and self._has_result():  # of an earlier attempt
                self._roster.finish()
                return 0
            own = members.exit_code()
            if code == 0 and own == 0 and not self._record.get("is_done_here"):
                self.remember(is_done_here=True)
            has_ended_here = bool(members.all) or code == 0  # a host without members waits for the coordinator
            if own is not None and has_ended_here and not self._others_work():
                return 0 if code == 0 or self._has_result() else own  # a result can arrive before the coordinator exits
            self._note_first_step()
            time.sleep(POLL_S)

    def _train(self, job: Job) -> int:
        if self._record.get("is_finished"):
            self.remember(is_finished=False, is_done_here=False)
        for name in self._roster.ledger.owing():  # the others may not take part this time
            self._roster.ledger.set_owing(name, False)
        members = Members(self._processes, self._private, job.takeover)
        coordinator, code = self._start_coordinator(job), 1
        try:
            self._start_members(job, members)
            manifest = self._offer_job(job)
            encode("job", settings=job.settings, files=manifest, peers=[])  # raises here if it is too long
            self._roster.job = job.settings, manifest
            code = self._supervise(coordinator, members)
        except KeyboardInterrupt:
            log("stopping; press Ctrl-C again to exit without a checkpoint")
            code = STOPPED
        finally:
            if code and not (code == STOPPED and self._roster.outcome):  # else the others go on saving
                self._roster.outcome = "stopped" if code == STOPPED else "failed"
            self._processes.stop([coordinator, *members.all])
        return code

    def _collect(self, job: Job) -> None:
        """Raises unless all results are here."""
        roster = self._roster
        self.remember(is_finished=True, is_done_here=True)
        roster.finish()
        if self._kind == FINETUNE and not self._has_result() and (files := regular_files(self.directory / "result")):
            self._store_result(self.out, files)
        deadline = time.monotonic() + _RESULT_S
        while True:
            is_busy, owing = self._others_work(), roster.ledger.owing()
            has_failure = roster.has_failure if job.has_result else bool(roster.failed_at_end)
            if is_busy:
                deadline = time.monotonic() + _RESULT_S
            elif self._has_result() if job.has_result else not (owing or has_failure):
                return
            elif (has_failure and not owing) or time.monotonic() > deadline:
                break
            time.sleep(POLL_S)
        if has_failure and not owing:  # no machine has it, so the members must run again
            self.remember(is_finished=False, is_done_here=False)
        source = ", ".join(owing or roster.failed_at_end) or "any machine"
        raise PeerError(f"the run has finished, but no result has arrived from {source}; run the same command here "
                        f"and on the other machines, or delete {self._private} to start anew")

    def has_trained(self) -> bool:
        """Whether an earlier command has left nothing to do but to collect and complete the result."""
        is_done_here = self._record.get("is_done_here") or not any(self._private.glob("finished-*"))
        return self._has_result() or bool(self._record.get("is_finished") and is_done_here)

    def run(self, job: Job) -> int:
        """Returns the command's exit code. After 0, the result is in `out`, and the ticket is void."""
        check_names(job.files, allows_code=self._kind == RUN)
        if not self._machines:
            self.wait_for_machines(1)
        if not self.earlier_settings and job.settings != self._record.get("settings"):
            self._stored.forget_group()
            shutil.rmtree(self.directory / "state", ignore_errors=True)
        self.remember(settings=job.settings)
        if self.has_trained():
            log("the run has finished; collecting its result")
        elif code := self._train(job):
            if not self._stored.has_taken_steps(self._record):
                del self._record["settings"]
                self.remember()
            log("run the same command to resume, with the same ticket")
            return code
        self._collect(job)
        job.complete()
        _records.note_finished(self.ticket.run)
        self._forget()
        return 0
