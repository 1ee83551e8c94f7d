# SPDX-License-Identifier: MIT
"""A simulated joiner: performs the actions of its state machine, and checks each against the world."""

import dataclasses

from gradwire._hosting._events import Activity, Report
from gradwire._hosting._phase import JoinerPhase
from gradwire._hosting.host._events import Reported
from gradwire._hosting.joiner import _events as events
from gradwire._hosting.joiner._state_machine import JoinerMachine

from .computers import Computer, Member, require

DEVICE_HELD_MAX_S = 5 * 60


class Link:
    """A control connection. It keeps the order of its messages, and each side learns of its end in its own time."""

    def __init__(self, joiner):
        self.joiner, self.world, self.host = joiner, joiner.world, joiner.world.host
        self.is_broken = self.is_closed = False
        self.last_arrival = 0

    def _send(self, arrive):
        if not self.is_closed:
            self.last_arrival = max(self.last_arrival, self.world.now) + self.world.random.uniform(0.01, 0.2)
            self.world.after(self.last_arrival - self.world.now, lambda: self.is_broken or arrive())

    def to_joiner(self, event):
        self._send(lambda: self.joiner.link is self and self.joiner.post(event))

    def to_host(self, arrive):
        self._send(lambda: self.host.links.get(self.joiner.name) is self and arrive())

    def refuse(self):
        self._send(lambda: self.joiner.link is self and self.joiner.interrupt())

    def close(self, is_orderly):
        self.is_broken |= not is_orderly
        if self.is_closed:
            return
        self.is_closed = True
        for side in (self.host, self.joiner):
            flush_s = max(self.last_arrival - self.world.now, 0) + 0.1
            self.world.after(
                flush_s if is_orderly else self.world.random.uniform(1, 8), lambda side=side: side.on_closed(self)
            )


class Joiner(Computer):
    def __init__(self, world, name):
        super().__init__(world, name, world.random.choice([1, 1, 2]))
        self.stays = world.random.random() < 0.5
        self.phase = JoinerPhase.WAITING
        self.link = None
        self.cut_until = self.lost_time = self.start_time = 0
        self.is_wanted = False  # The user has started the command, which may still be dialling.
        self.is_gone = self.knows_finished = False
        self.has_seen_success = False  # The running command was told that its members have succeeded.
        self.attempt = self.left_attempt = 0
        self.known_attempt = None  # That command of the host knew of working members here, and could record it.

    @property
    def holds_files(self):
        return bool(self.files) and (self.has_seen_success or self.phase is JoinerPhase.HOLDING)

    @property
    def holds_result(self):
        return self.holds_files and self.has_result

    def is_available_since(self, time):
        return self.machine and self.start_time <= time and self.cut_until <= time

    def start(self):
        self.is_wanted = not (self.is_gone or self.knows_finished)
        self.dial_soon()

    def dial_soon(self):
        self.world.after(self.world.random.uniform(0.1, 3), self.dial)

    def dial(self):
        host = self.world.host
        is_reachable = host.machine and self.world.now >= self.cut_until
        if self.link or self.is_gone or not (self.is_wanted and is_reachable) or self.left_attempt == host.attempt:
            return
        if not self.machine:
            earlier = dataclasses.replace(self.status(), code=0, failure=0, has_saved=False)
            self.begin(
                JoinerMachine(self.phase, earlier, stays=self.stays, has_single_result=self.world.has_single_result)
            )
            self.start_time = self.world.now
        self.link, self.attempt = Link(self), host.attempt
        host.greet(self.link)
        self.post(events.Connected(str(host.attempt), "the host"))

    def on_closed(self, link):
        if self.link is link:
            self.link, self.lost_time = None, self.world.now
            self.post(events.ConnectionLost())
            self.dial_soon()

    def cut(self, seconds):
        self.cut_until = max(self.cut_until, self.world.now + seconds)
        if self.link:
            self.link.close(is_orderly=False)
        self.world.after(seconds, self.dial_soon)

    def end(self, code):
        if self.link:
            self.link.close(is_orderly=code >= 0)
        has_ended_by_itself = code >= 0 and not self.is_interrupted
        if code == 0 or (self.stays and has_ended_by_itself):  # No user comes to help a machine that stays.
            self.left_attempt = self.attempt
        self.machine, self.link, self.is_wanted, self.has_seen_success = None, None, False, False
        self.world.after(self.world.random.choice([2, 30, 200]), self.start)

    def check_host_has_files(self, text):
        host = self.world.host
        is_safe = host.has_result if self.world.has_single_result else self.files <= host.files
        require(is_safe or not self.holds_files, text)

    def report_arrives(self, link, report):
        host = self.world.host
        link.to_joiner(events.ReportNoted())
        host.post(Reported(self.name, report))
        if report.activity is Activity.WORKING:
            is_recordable = host.machine and self.world.now > host.full_until + 10
            self.known_attempt = host.attempt if is_recordable else None

    def perform(self, action):
        link, random = self.link, self.world.random
        match action:
            case events.Store(phase):
                if phase is not JoinerPhase.HOLDING:
                    self.check_host_has_files(f"lost: {self.name} gives up files that the host lacks")
                self.has_seen_success = phase is JoinerPhase.HOLDING
                if not self.is_full or phase is JoinerPhase.WORKING:
                    self.phase = phase
            case events.FetchJob():
                self.later(random.uniform(0, 10), lambda: self.link is link and self.finish_fetch())
            case events.StartMembers():
                require(not self.running(), f"repeated: {self.name} has two members on one device")
                self.files = set()
                self.start_members()
            case events.RestartFailedMembers():
                self.members = [Member(self.world) if member.code else member for member in self.members]
            case Report():
                link.to_host(lambda: self.report_arrives(link, action))
            case events.ListResult():
                self.events.append(events.ResultListed(len(self.files)))
            case events.Deliver():
                files = set(self.files)
                self.later(random.uniform(0, 20), lambda: link.to_host(lambda: link.host.receive_files(link, files)))
            case events.Clean(is_run_finished):
                require(self.world.host.has_result or not is_run_finished, f"lost: {self.name} deletes its checkpoints")
                self.knows_finished = is_run_finished
            case events.Exit(code, has_lost_host):
                require(not self.running(), f"endless: {self.name} leaves members behind")
                if code == 0:
                    self.check_host_has_files(f"false success: {self.name} exits with code 0 before it has delivered")
                if has_lost_host:
                    self.attempt = 0
                self.end(code)
            case events.SendFailure():
                pass
            case _:
                super().perform(action)

    def finish_fetch(self):
        if self.is_full:
            self.interrupt()
        else:
            self.post(events.JobFetched())

    def tick(self):
        super().tick()
        is_cut_off = self.machine and not self.link and self.world.now > self.lost_time + DEVICE_HELD_MAX_S
        require(not (is_cut_off and self.training()), f"endless: {self.name} is cut off, and keeps its device")
