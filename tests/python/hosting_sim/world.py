# SPDX-License-Identifier: MIT
"""The clock, the training group and the faults of one simulated run."""

import heapq
import itertools
import random

from gradwire._hosting.host._events import CoordinatorExited, MemberJoined, StepSeen

from .computers import require
from .host import Host
from .joiner import Joiner

DAY_S = 24 * 3600
STEP_S = 5
FAULTS = ("kill", "interrupt", "crash", "cut", "full disk", "coordinator crash", "machine gone")


class World:
    def __init__(self, seed, is_verbose=False):
        self.random, self.is_verbose = random.Random(seed), is_verbose
        self.now = self.last_event = self.finish_time = 0.0
        self.queue, self.order = [], itertools.count()
        self.seen = set()
        self.has_single_result = self.random.random() < 0.5
        self.steps, self.last_step = 0, self.random.randint(2, 12)
        self.faults_left = self.random.randint(0, 10)
        self.host = Host(self)
        self.joiners = [Joiner(self, name) for name in "abc"[: self.random.randint(1, 3)]]
        self.computers = [self.host, *self.joiners]

    def trace(self, *parts):
        if self.is_verbose:
            print(f"{self.now:10.2f}", *parts)

    def after(self, delay_s, call):
        heapq.heappush(self.queue, (self.now + delay_s, next(self.order), call))

    def dial_all(self):
        for joiner in self.joiners:
            joiner.dial_soon()

    # ---------- faults ----------

    def takes_fault(self, name, probability=1):
        if self.faults_left == 0 or self.random.random() >= probability:
            return False
        self.faults_left -= 1
        self.seen.add(name)
        return True

    def kills_between_actions(self):
        return self.takes_fault("kill between actions", 0.01)

    def plan_faults(self, within_s):
        for _ in range(self.random.randint(0, 3)):
            self.after(within_s * self.random.random() ** 2, self.inject)

    def inject(self):
        fault, joiner = self.random.choice(FAULTS), self.random.choice(self.joiners)
        computer, seconds = self.random.choice([self.host, joiner]), self.random.choice([3, 40, 500, 2000])
        if not self.takes_fault(fault):
            return
        self.trace("FAULT", fault, computer.name, joiner.name, seconds)
        if fault == "kill":
            computer.kill()
        elif fault == "interrupt":
            computer.interrupt()
        elif fault == "crash" and computer.running():
            computer.end_member(self.random.choice(computer.running()), -9)
        elif fault == "cut":
            joiner.cut(seconds)
        elif fault == "full disk":
            computer.full_until = self.now + seconds
        elif fault == "coordinator crash" and self.host.has_coordinator:
            self.host.has_coordinator = False
            self.host.post(CoordinatorExited(-9))
        elif fault == "machine gone" and joiner is not self.joiners[0]:
            joiner.is_gone = True
            joiner.kill()

    # ---------- the group ----------

    def start_group(self):
        self.host.has_coordinator, self.has_had_member, self.needless_steps = True, False, 0
        self.steps = self.random.randint(0, min(self.steps, self.last_step - 1))
        self.host.later(STEP_S, self.take_step)
        self.plan_faults(60)

    def take_step(self, idle_s=0):
        if not self.host.has_coordinator:
            return
        connected = [joiner for joiner in self.joiners if joiner.link and not joiner.link.is_closed]
        present = [
            (computer, member)
            for computer in (self.host, *connected)
            for member in computer.training()
            if member.ready_time <= self.now
        ]
        if not present:
            pause_s = STEP_S + idle_s / 8
            self.host.later(pause_s, lambda: self.take_step(idle_s + pause_s))
            return
        self.steps += 1
        self.has_had_member = True
        self.needless_steps += any(joiner.holds_result for joiner in connected)
        require(self.needless_steps <= 3, "repeated: the training goes on although a connected machine has the result")
        for computer, _ in present:  # Its members print their progress.
            computer.last_sign_of_life = self.now
        if self.steps == self.last_step:
            self.finish_group(present)
        else:
            self.host.later(STEP_S, self.take_step)
        self.host.post(MemberJoined())
        self.host.post(StepSeen())

    def finish_group(self, present):
        self.host.has_coordinator, self.finish_time = False, self.now
        _, main = self.random.choice(present)
        for computer, member in present:
            member.role = "main" if member is main else "other"
            self.trace(computer.name, "has a member that ends as", member.role)
            computer.poll_members()
            if self.takes_fault("hung script", 0.05):
                # The user of the host reads its reminders. No one looks at a joiner before the host must have given up.
                delay_s = 3000 if computer is self.host else 1.5 * DAY_S
                computer.later(delay_s, lambda computer=computer, member=member: self.end_hung(computer, member))
            else:
                delay_s = self.random.choice([0.1, 3, 20, 300])
                self.after(delay_s, lambda computer=computer, member=member: computer.end_member(member, 0))
        self.host.later(self.random.uniform(0, 2), lambda: self.host.post(CoordinatorExited(0)))
        self.plan_faults(40)

    def end_hung(self, computer, member):
        if member.code is None:
            computer.interrupt()

    # ---------- the clock ----------

    def run(self):
        """Returns the names of the faults and actions that have occurred."""
        self.host.start()
        for joiner in self.joiners:
            self.after(self.random.choice([0, 0, 30]), joiner.start)
        next_tick = 0
        while not self.host.is_done or any(joiner.machine for joiner in self.joiners):
            require(self.now < 20 * DAY_S and self.host.attempt < 200, "endless: the run never finishes")
            if self.queue and self.queue[0][0] <= next_tick:
                self.now, _, call = heapq.heappop(self.queue)
                call()
                self.last_event, next_tick = self.now, min(next_tick, self.now + 1.5)
                continue
            self.now = next_tick
            for computer in self.computers:
                computer.tick()
            is_overdue = self.host.machine and self.now > self.host.start_time + 1.4 * DAY_S
            require(not is_overdue, "endless: a command of the host does not end")
            next_tick = self.now + min(1.5 + (self.now - self.last_event) / 2, 7200)  # Quiet times pass quickly.
        return self.seen
