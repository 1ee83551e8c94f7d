# SPDX-License-Identifier: MIT
"""What the simulated host and joiners have in common: a disk, members, and a command that runs a state machine."""

import collections

from gradwire._hosting._events import DismissLateMembers, Interrupted, Log, StopMembers, Tick
from gradwire._hosting.local._members import MemberStatus
from gradwire.errors import STOPPED

SILENCE_MAX_S = 17 * 60


class Violation(Exception):
    pass


def require(condition, text):
    if not condition:
        raise Violation(text)


class Member:
    def __init__(self, world):
        self.ready_time = world.now + world.random.uniform(3, 15)
        self.code = None
        self.role = ""
        self.is_late = False


class Computer:
    def __init__(self, world, name, devices):
        self.world, self.name, self.devices = world, name, devices
        self.machine = None  # It exists while the command runs.
        self.members = []
        self.files = set()  # The members have written these. Those of a main member begin with "result".
        self.full_until = 0
        self.is_interrupted = False
        self.events = collections.deque()
        self.last_sign_of_life = 0

    @property
    def is_full(self):
        return self.world.now < self.full_until

    @property
    def has_result(self):
        return any(name.startswith("result") for name in self.files)

    def running(self):
        return [member for member in self.members if member.code is None]

    def training(self):
        return [member for member in self.running() if not member.role]

    def status(self):
        codes = [member.code for member in self.members]
        failure = next((code for code in codes if code not in (None, 0, STOPPED)), 0)
        return MemberStatus(
            code=None if None in codes else failure or max(codes, default=0),
            failure=failure,
            has_finished=any(member.role for member in self.members),
            is_main=any(member.role == "main" for member in self.members),
            has_saved=any(member.role == "main" and member.code == 0 for member in self.members),
            was_late=any(member.is_late for member in self.members),
        )

    def begin(self, machine):
        self.machine, self.is_interrupted, self.last_sign_of_life = machine, False, self.world.now

    def later(self, delay_s, call):
        """Calls it after that time, if the same command still runs."""
        machine = self.machine
        self.world.after(delay_s, lambda: machine and self.machine is machine and call())

    def poll_members(self):
        self.later(self.world.random.uniform(0, 0.5), lambda: self.post(self.status()))

    def post(self, event):
        self.events.append(event)
        while self.events and self.machine:
            event = self.events.popleft()
            actions = self.machine.step(event, self.world.now)
            if actions or event != Tick():
                self.world.trace(self.name, event, actions)
            for action in actions:
                if not isinstance(action, Log) and self.world.kills_between_actions():
                    self.kill()
                    break
                self.world.seen.add(type(action).__name__)
                self.perform(action)
        self.events.clear()

    def perform(self, action):
        match action:
            case Log():
                self.last_sign_of_life = self.world.now
            case DismissLateMembers():
                for member in self.training():
                    member.code, member.is_late = 0, True
                self.poll_members()
            case StopMembers():
                for member in self.running():
                    has_been_saving = member.role == "main" and self.world.now > self.world.finish_time + 1
                    require(self.is_interrupted or not has_been_saving, f"lost: {self.name} stops a member that saves")
                    member.code = STOPPED
                self.events.append(self.status())
            case _:
                raise AssertionError(action)

    def start_members(self):
        self.members = [Member(self.world) for _ in range(self.devices)]

    def end_member(self, member, code):
        if member.code is not None:
            return
        writes = member.role == "main" or (not self.world.has_single_result and self.world.random.random() < 0.5)
        member.code = 1 if writes and self.is_full else code
        if member.code == 0 and writes:
            self.files.add(f"{'result' if member.role == 'main' else 'log'} of {self.name} at {self.world.now:.2f}")
        self.poll_members()

    def interrupt(self):
        self.is_interrupted = True
        if self.machine and self.running():
            self.post(self.status())
        self.post(Interrupted())

    def kill(self):
        if self.machine:
            self.world.trace(self.name, "is killed")
            for member in self.running():
                member.code = -9
            self.end(-9)

    def tick(self):
        self.post(Tick())
        if self.machine:
            require(
                self.world.now - self.last_sign_of_life <= SILENCE_MAX_S, f"silent: {self.name} waits without a word"
            )
