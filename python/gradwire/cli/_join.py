# SPDX-License-Identifier: MIT
"""`gradwire join`: fetches a run's job, runs this machine's members, and returns what they produce."""
import argparse
import contextlib
import functools
import itertools
import os
import shutil
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import IO, Any

from .._cache import cache_directory
from .._finished import MAIN
from .._hosting._kinds import FINETUNE, KINDS, RUN, prepare, script_command
from .._hosting._phase import JoinerPhase
from .._hosting.files._fetch import NoSpace, Source, explaining_full_disk
from .._hosting.files._job_files import JobFiles, Network
from .._hosting.files._manifest import Entry, Manifest, offer_all, parse_manifest, total_size
from .._hosting.host._roster import PEERS_MAX
from .._hosting.joiner._consent import QUANTIZER, check_packages, confirm, require_quantizer
from .._hosting.joiner._doctor import doctor
from .._hosting.joiner._job_directory import JobDirectory
from .._hosting.joiner._route import Route
from .._hosting.joiner._slot import Slot
from .._hosting.joiner._stay import present_run, stay
from .._hosting.local import _records
from .._hosting.local._machine import own_version, this_machine
from .._hosting.local._processes import (
    POLL_S,
    TICKET_VARIABLE,
    Members,
    Processes,
    ending_text,
    member_endings,
    try_lock,
    write_private,
)
from .._hosting.local._session import SESSION
from .._hosting.net._dialling import redirected
from .._hosting.net._link import Link, Server, dial_all
from .._hosting.net._messages import PROTOCOL, Disconnected, Message, Outcome
from .._hosting.net._ticket import ANY_RUN, Ticket
from .._script_job._variables import Variables
from .._terminal import counted, log, parse_size, size_text, write
from ..errors import Error, InputError, PeerError
from ..finetune.job._head_start import HeadStart
from ..finetune.job._usable import Usable, add_memory_argument, apply_memory_limit
from . import STOPPED

_DIAL_S, _PEER_DIAL_S = 10, 0.7
_RETURN_S = 24 * 3600  # for a host that has gone
_OUTCOME_S, _SAVER_S = 1, 30  # for the host to announce these, once the members have ended
_TICKET_MAX = 8192
_HEAD_START_MIN = 1 << 20  # bytes of a job; a smaller one arrives before a process has started
_OVER_TCP = "over TCP, since UDP gets no answer"
_FINISHED = "the run of this ticket has finished"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("ticket", nargs="?", metavar="TICKET",
                        help=f"the word that the host printed; without it {TICKET_VARIABLE}, or else standard input")
    parser.add_argument("--yes", action="store_true", help="run the script of `gradwire run` without asking")
    parser.add_argument("--max-size", type=parse_size, default="64G", metavar="SIZE",
                        help="the most that the job's files may add up to (default 64G)")
    parser.add_argument("--wait", type=int, default=10, metavar="SECONDS",
                        help="time to try to reach the host at the start (default 10)")
    parser.add_argument("--address", action="append", default=[], metavar="HOST[:PORT]",
                        help="reach the host there instead of at the ticket's addresses, as through a tunnel or a "
                             "forwarded port; repeatable")
    parser.add_argument("--stay", action="store_true",
                        help="with the ticket of a --pool: wait for each of its runs, and join it")
    parser.add_argument("--doctor", action="store_true",
                        help="check the network, the ticket, the packages and this machine, without joining")
    add_memory_argument(parser)


class _Ended(Exception):
    """The host has ended the run."""


class _HasFourBits(Exception):
    """The job has arrived, and it does not need the model's original files."""


class _Dismissed(PeerError):
    """The host has refused this machine, and so knows why."""


class _Joiner:
    """Outlives its connections to the host. Members keep running while there is none."""

    def __init__(self, args: argparse.Namespace, ticket: Ticket, directory: Path, processes: Processes) -> None:
        self._args, self._ticket, self._directory = args, ticket, directory
        self._key_file, self._offered = directory / "key", directory / "offered"
        self._job = JobDirectory(directory / "job")
        self._slot = Slot(directory)
        self._route = Route(ticket, directory, is_fixed=bool(vars(args).get("address")))
        self._is_on_tcp = False  # as the user was last told
        SESSION.note_run(ticket.run, directory, lambda: self._slot.phase)
        self._machine = this_machine()
        self.head_start = HeadStart(self._machine)
        self.members = Members(processes, directory, self.head_start.take)
        self._announced: Message | None = None  # the job, once it has arrived on this connection
        self.files = JobFiles()
        self._started: tuple[object, Manifest] | None = None  # the settings and files that the members were given
        self._accepted: tuple[object, Manifest] | None = None
        self._fetched: set[Entry] = set()  # for all jobs of this command
        self._delivered: Manifest = {}  # since the members started
        self._outcome: str | None = None
        self._saver_text = ""  # from the host
        self._reported: set[str] = set()  # the types of the messages about the members, on this connection
        self._output_start = 0  # of the members
        self._has_sent_all = False
        self._kind = ""
        self._quantizer_version: str | None = None  # on the host
        write_private(self._key_file, ticket.key.hex())
        shutil.rmtree(self._offered, ignore_errors=True)
        self._offered.mkdir()

    def _serve(self, link: Link) -> None:
        first = link.receive("fetch", "moved")
        if first["type"] == "fetch":
            link.serve(self._offered)
        elif first["instance"] == self._slot.instance:  # which only the host knows
            self._route.learn(first["addresses"])
            link.send("released")

    def run(self) -> int:
        is_local = all(address.is_loopback() for address in self._ticket.addresses)
        wait_s = self._args.wait
        with contextlib.closing(Server("127.0.0.1:0" if is_local else ":0", self._key_file, self._serve)) as server:
            while True:
                self._link = self._route.connect(self._key_file, wait_s)
                try:
                    with self._link:
                        return self._converse(server.port)
                except Disconnected:
                    if self._outcome and not (self._outcome == Outcome.FINISHED and self._has_result()):
                        return self._conclude(self._wait_for_members())
                    self.head_start.close()
                    advice = ". If a tunnel leads to it, start that again" if self._is_on_tcp else ""
                    log("the host's address has changed; connecting again" if self._route.is_outdated else
                        f"lost the host; waiting for it to come back{advice}. Press Ctrl-C to leave")
                    self._outcome, wait_s = None, _RETURN_S
                    time.sleep(POLL_S)

    def _converse(self, port: int) -> int:
        self._reported, self._saver_text = set(), ""
        try:
            self._greet(port)
            return self._take_part()
        except (Disconnected, _Dismissed):
            raise
        except (Error, OSError) as error:
            with contextlib.suppress(Error):
                self._link.send("declined", reason=str(error))
            raise

    def _note_carrier(self, is_on_tcp: bool) -> None:
        if is_on_tcp != self._is_on_tcp:
            log(f"continuing {_OVER_TCP}" if is_on_tcp else "continuing over UDP, which now reaches the host")
        self._is_on_tcp = is_on_tcp

    def _next(self, timeout: float, *expected: str) -> Message | None:
        """Handles what the host may send at any time."""
        if self._route.is_outdated:  # this connection may have moved with the host, but new ones would fail
            raise Disconnected("the host's address has changed")
        is_on_tcp = self._link.is_tcp  # it says nothing about a connection that has ended, for which `poll` raises
        message = self._link.poll(timeout, *expected, "refused", "ended", "waiting", "saver", "addresses")
        if not message and "welcome" not in expected:
            self._note_carrier(is_on_tcp)
        if not message or message["type"] in expected:
            return message
        if message["type"] == "refused":
            raise _Dismissed(f"the host has refused this machine: {message['reason'][:500]}".replace("\n", " "))
        if message["type"] == "waiting":
            log(f"waiting: {message['text'][:200]}".replace("\n", " "))
        elif message["type"] == "addresses":
            self._route.learn(message["addresses"])
        elif message["type"] == "saver":
            self._saver_text = message["text"][:1000].replace("\n", " ")
        else:
            self._outcome = message["outcome"]
        return None

    def _await(self, expected: str) -> Message:
        while not (message := self._next(POLL_S, expected)):
            pass
        return message

    def _check_running(self) -> None:
        """Is called during transfers. A job that arrives meanwhile may show that this machine cannot help."""
        if self._announced:
            self._next(0)
        elif job := self._next(0, "job"):
            self._announced = job
            self._check_can_help(job["settings"])
            if job["settings"]["precision"] == "nf4":
                raise _HasFourBits
        if self._outcome:
            raise _Ended

    def _greet(self, port: int) -> None:
        self._link.send("hello", protocol=PROTOCOL, run=self._ticket.run)
        welcome = self._await("welcome")
        if welcome["kind"] == FINETUNE:  # only the job will show whether it is needed
            self._quantizer_version = welcome["packages"].pop(QUANTIZER, None)
        check_packages(welcome)
        if welcome["kind"] not in KINDS or self._kind not in ("", welcome["kind"]):
            raise InputError(f"the host's job is of an unknown kind; expected {' or '.join(KINDS)}")
        self._kind = welcome["kind"]
        self._link.send("ready", instance=self._slot.instance, machine=self._machine, port=port)
        self._is_on_tcp = self._link.is_tcp
        log(f"connected to {self._route.address.host}" + (f" {_OVER_TCP}" if self._is_on_tcp else ""))

    def _fetch_model(self, message: Message) -> None:
        manifest = parse_manifest(message["files"], allows_code=False)
        if self._kind != FINETUNE or self._started or self._has_result():
            return
        self.head_start.begin(range(len(self._machine.devices)))
        with contextlib.suppress(_HasFourBits, NoSpace):  # only the job shows how much space it needs
            self._fetch(manifest, [], "the model")

    def _await_job(self) -> Message | None:
        """Returns None if the host ends the run first."""
        self._announced = None
        self.files.forget_checks()
        with contextlib.suppress(_Ended):
            while not self._announced and not self._outcome:
                message = self._next(POLL_S, "job", "model")
                if message and message["type"] == "model":
                    self._fetch_model(message)
                else:
                    self._announced = message
        return None if self._outcome else self._announced

    def _take_part(self) -> int:
        job = self._await_job()
        if job and self.members.exit_code() is not None and self._has_result():
            self._report(0)  # starting again would replace it
            job = job if self._kind == RUN else None  # finetune has only one result
        with contextlib.suppress(_Ended):
            if job:
                self._start(job)
        self.head_start.close()
        self._link.send("working")
        code = self._wait_for_members(self._watch_members)
        self._report(code)
        if code in (0, STOPPED):  # the host learns of the end after the members
            self._listen_until(lambda: self._outcome, _OUTCOME_S)
        if code == 0 and self._started and any(member_endings(self._directory)):
            self._listen_until(lambda: self._saver_text, _SAVER_S)
        return self._conclude(code)

    def _listen_until(self, condition: Callable[[], object], limit_s: float) -> None:
        deadline = time.monotonic() + limit_s
        with contextlib.suppress(Disconnected):
            while not condition() and time.monotonic() < deadline:
                self._next(POLL_S)

    def _watch_members(self) -> None:
        self._send_news()
        self._next(POLL_S)

    def _send_news(self) -> None:
        """The host hears of these at once, since other members on this machine may run for much longer."""
        if "failed" not in self._reported and (code := self.members.failure()):
            self._link.send("failed", code=code, output=SESSION.last_lines(self._output_start))
            self._reported.add("failed")
        if "saving" not in self._reported and self._is_main():
            self._link.send("saving")
            self._reported.add("saving")

    def _is_main(self) -> bool:
        is_current = bool(self._started) or self._slot.phase is JoinerPhase.HOLDING
        return is_current and MAIN in member_endings(self._directory)

    def _report(self, code: int) -> None:
        self._send_news()
        result = offer_all(self._offered, self._job.result(self._kind)) if self._has_result() else {}
        self._link.send("exited", code=code, has_finished=bool(member_endings(self._directory)), files=result)
        self._await("released")  # if the host has gone instead, that may be why the members have ended
        if result:
            self._deliver(result)

    def _wait_for_members(self, pause: Callable[[], object] = lambda: time.sleep(POLL_S)) -> int:
        while (code := self.members.exit_code()) is None:
            if self._outcome == Outcome.FINISHED:
                self.members.note_run_finished()
            elif self._outcome:
                SESSION.note_stopping()
                self.members.stop()
                return STOPPED
            pause()
        return code

    def _dial(self, address: str) -> Link:
        (_, outcome), = dial_all([address], self._key_file, _DIAL_S)  # on a thread, so that Ctrl-C need not wait
        if isinstance(outcome, Error):
            raise Disconnected(str(outcome))
        return outcome

    def _reach_peers(self, peers: list[str]) -> list[Source]:
        reached = dial_all(peers[:PEERS_MAX], self._key_file, _PEER_DIAL_S)
        return [self._source(address, link) for address, link in reached if isinstance(link, Link)]

    def _source(self, address: str, link: Link) -> Source:
        unused = [link]

        def connect() -> Link:
            link = unused.pop() if unused else self._dial(address)
            link.send("fetch")
            return link

        return connect

    def _fetch(self, manifest: Manifest, peers: list[str], subject: str = "the job") -> dict[str, Path]:
        total = total_size(manifest)
        if total > self._args.max_size:
            raise InputError(f"the job's files have {size_text(total)}; --max-size is {size_text(self._args.max_size)}")
        self._fetched.update(manifest.values())
        if (overall := sum(entry.size for entry in self._fetched)) > self._args.max_size:
            raise InputError(f"the host has changed the job, and the files of all its versions have "
                             f"{size_text(overall)}; --max-size is {size_text(self._args.max_size)}")
        network = Network(lambda: self._dial(str(self._route.address)), lambda: self._reach_peers(peers),
                          self._check_running)
        copy_bytes = self._job.bytes_to_copy(manifest) if self._kind == RUN else 0
        return self.files.obtain(manifest, network, subject, has_model=self._kind == FINETUNE, copy_bytes=copy_bytes)

    def _check_can_help(self, settings: dict[str, Any]) -> Usable:
        """Raises unless this machine has a device and the packages for the job."""
        usable = Usable(self._machine, self._kind, settings)
        if not usable.indices:
            remedy = "Raise --memory or free some memory" if self._args.memory else "Free some memory"
            raise InputError(f"{'; '.join(usable.refusals)}. {remedy}, and join again")
        self.head_start.keep_only(usable.indices)
        if self._kind == FINETUNE and settings["precision"] == "nf4":
            if self._quantizer_version:
                check_packages({"version": own_version(), "packages": {QUANTIZER: self._quantizer_version}})
            require_quantizer()
        return usable

    def _start(self, job: Message) -> None:
        """Members that still run the same job reconnect by themselves."""
        manifest = parse_manifest(job["files"], allows_code=self._kind == RUN)
        identity = job["settings"], manifest
        if identity == self._started and self.members.exit_code() is None:
            return
        self.members.stop()
        command = script_command(job["settings"], manifest) if self._kind == RUN else None
        usable = self._check_can_help(job["settings"])
        for refusal in usable.refusals:
            log(refusal)
        if self._kind == FINETUNE and total_size(manifest) >= _HEAD_START_MIN:
            self.head_start.begin(usable.indices)
        files = self._fetch(manifest, job["peers"])
        if command and identity != self._accepted:
            uses_stdin = self._args.ticket != "-" or sys.stdin.isatty()
            variables = Variables.of_job(job["settings"])
            confirm(command, variables, files, is_accepted=self._args.yes, uses_stdin=uses_stdin)
        self._accepted = identity
        self.files.offer_latest(self._offered)
        self._check_running()
        self._slot.enter(self._slot.phase.after_start())
        self._job.set_shipped(manifest)
        launch = prepare(self._kind, self._job.path, job["settings"], files)
        log(usable.starting_text())
        self._output_start, self._reported = SESSION.position(), set()
        self.members.start(launch.command, launch.folder, self._machine,
                           {**launch.environment, **self._route.member_environment(),
                            "GRADWIRE_KEY_FILE": str(self._key_file), "GRADWIRE_IS_HOST": "0"}, usable.indices)
        self._started, self._delivered = identity, {}

    def _has_result(self) -> bool:
        """Also one that an earlier command has left, or that a member may be writing."""
        if self.members.exit_code() is None:
            return bool(member_endings(self._directory))
        if self.members.exit_code() == 0 and self._started:
            self._slot.enter(self._slot.phase.after_success())
        return self._slot.phase is JoinerPhase.HOLDING and bool(self._job.result(self._kind))

    def _deliver(self, result: Manifest) -> None:
        log(f"sending {counted(len(result), 'file')} ({size_text(total_size(result))}) to the host")
        with self._dial(str(self._route.address)) as link:
            link.send("deliver", instance=self._slot.instance)
            link.serve_in_background(self._offered)
            self._await("released")
        self._delivered = result
        self._slot.enter(self._slot.phase.after_receipt())

    def _log_success(self, has_finished: bool) -> None:
        """Claims only a delivery that the host has confirmed."""
        if not (self._started or self._delivered):
            log(_FINISHED)
            return
        if self._saver_text:
            log(self._saver_text)
        elif self._is_main():
            log("the main member, which saves the result, is on this machine")
        ending = "the run has finished" if has_finished else "the members on this machine have ended"
        if not self._delivered:
            log(f"{ending}; this machine has sent no files to the host")
        elif self._kind == RUN:
            log(f"{ending}; the host has stored {counted(len(self._delivered), 'file')} from this machine")
        else:
            log(f"{ending}; the host has stored its result")

    def remove_copies(self) -> None:
        """Keeps abandoned runs of a script from filling the disk. One that resumes gets its files from the cache."""
        if self._kind == RUN:
            self._job.clean(RUN, {})

    def log_remaining_files(self) -> None:
        if not self._job.path.exists():
            return
        if self._has_sent_all:
            log(f"what is never sent to the host, such as Elastic's checkpoints, stays in {self._job.path}")
        else:
            log(f"any output that the host has not received stays in {self._job.path}")

    def _conclude(self, code: int) -> int:
        stays = vars(self._args).get("stay")
        advice = "" if stays else "; the same command joins again"
        if code not in (0, STOPPED):
            log(f"a member on this machine {ending_text(code)}{advice}")
            return code if code > 0 else 1
        if self._outcome == Outcome.PLANNED:
            log("the host has only asked for a plan"
                + ("" if stays else "; join the run itself with the ticket that it prints"))
            return 0
        if self._outcome == Outcome.FINISHED or (code == 0 and not self._outcome):
            has_finished = bool(self._outcome or member_endings(self._directory))
            if has_finished:
                _records.note_finished(self._ticket.run)
            self._job.clean(self._kind, self._delivered)
            self._has_sent_all = not self._job.result(self._kind)
            self._log_success(has_finished)
            return 0
        if self._outcome == Outcome.FAILED and not self._announced and not self._started:
            log("the run has failed on the host before its job was ready; the host shows why"
                + ("" if stays else ". Once that is fixed, join with the ticket that it prints"))
            return 1
        reason = {None: "this machine has left the run", "stopped": "the host has stopped the run"}
        log(f"{reason.get(self._outcome, 'the run has failed on the host')}{advice}")
        return 1 if self._outcome not in reason else STOPPED


def _read_ticket(args: argparse.Namespace) -> Ticket:
    """Sets args.ticket to "-" if it comes from standard input."""
    text = args.ticket or os.environ.get(TICKET_VARIABLE) or "-"
    if text == "-":
        args.ticket = "-"
        if sys.stdin.isatty():
            write("Ticket: ")
        text = sys.stdin.readline(_TICKET_MAX) if sys.stdin.isatty() else sys.stdin.read(_TICKET_MAX)
    if not text.strip():
        raise InputError(f"there is no ticket; give it as an argument, in {TICKET_VARIABLE} or on standard input")
    return Ticket.parse(text)


def _free_slot(run: str) -> tuple[Path, IO[str]]:
    """Several commands on one machine can join the same run."""
    try:
        cache_directory().mkdir(mode=0o700, parents=True, exist_ok=True)
        slots = (_records.run_directory(run) / str(index) for index in itertools.count())
        return next((slot, lock) for slot in slots if (lock := try_lock(slot)))
    except OSError as error:
        raise InputError(f"cannot write to {cache_directory()}: {error.strerror}; GRADWIRE_CACHE chooses a different "
                         "directory") from None


def _join_run(args: argparse.Namespace, ticket: Ticket) -> int:
    if _records.has_finished(ticket.run):
        log(_FINISHED)
        return 0
    directory, lock = _free_slot(ticket.run)
    with lock, contextlib.closing(Processes(lock)) as processes, contextlib.ExitStack() as stack:
        stack.enter_context(explaining_full_disk(cache_directory()))
        stack.callback(functools.partial((directory / "key").unlink, missing_ok=True))
        joiner = _Joiner(args, ticket, directory, processes)
        stack.callback(joiner.files.close)
        stack.callback(joiner.head_start.close)
        if args.stay:
            stack.callback(joiner.remove_copies)
        stack.callback(joiner.members.stop)
        try:
            return joiner.run()
        except KeyboardInterrupt:
            if joiner.members.exit_code() is None:
                log("leaving the run; press Ctrl-C again to exit without a checkpoint. The same command joins again")
            raise
        finally:
            joiner.log_remaining_files()


def main(args: argparse.Namespace) -> int:
    apply_memory_limit(args)
    ticket = redirected(_read_ticket(args), args.address)
    is_pool = ticket.run == ANY_RUN
    if args.stay and not is_pool:
        raise InputError("--stay needs the ticket of a pool, and this one is for a single run; add --pool NAME on the "
                         "host")
    if args.doctor:
        return doctor(ticket, args.wait)
    if args.stay:
        if args.yes:
            log("warning: with --yes, the script of every later run in this pool will run without a question")
        stay(ticket, functools.partial(_join_run, args))
    return _join_run(args, present_run(ticket, args.wait) if is_pool else ticket)
