# SPDX-License-Identifier: MIT
"""The simulated host: performs the actions of its state machine, and checks each against the world."""

import dataclasses

from gradwire._hosting._events import StopMembers
from gradwire._hosting._kind import Offer
from gradwire._hosting._phase import Phase, Progress, recovered
from gradwire._hosting.host import _events as events
from gradwire._hosting.host._state_machine import HostMachine, Rules
from gradwire._hosting.joiner._events import Ended, FilesRequested, JobOffered, Released
from gradwire._hosting.net._messages import Outcome
from gradwire.errors import STOPPED

from .computers import Computer, require


class Host(Computer):
    def __init__(self, world):
        super().__init__(world, "host", world.random.choice([0, 1, 1, 2] if world.has_single_result else [1, 1, 2]))
        self.record = Progress()
        self.attempt = 0
        self.links = {}
        self.has_coordinator = False
        self.is_done = False
        self.has_confirmed_result = False  # The host has told a machine that it has the result.
        self.was_told_of_absence = False

    def start(self):
        if self.machine or self.is_done:
            return
        if self.is_full:
            self.world.after(self.full_until - self.world.now + 1, self.start)
            return
        self.record = recovered(self.record, has_steps=self.world.steps > 0, was_saving_here=self.status().is_main)
        self.attempt += 1
        self.start_time, self.offer, self.outcome = self.world.now, None, None
        gives_up = self.was_told_of_absence and any(joiner.is_gone for joiner in self.world.joiners)
        self.goes_first = self.devices > 0 and self.world.random.random() < 0.2
        rules = Rules(
            self.world.has_single_result,
            has_members=self.devices > 0,
            host_goes_first=self.goes_first,
            gives_up_absent=gives_up,
        )
        self.begin(HostMachine(self.record, rules, self.world.now))
        self.world.trace(self.name, "starts with", self.record)
        self.tick()
        self.world.dial_all()

    def end(self, code):
        self.machine, self.has_coordinator = None, False
        for link in list(self.links.values()):
            link.close(is_orderly=code >= 0)
        self.links = {}
        self.world.after(self.world.random.choice([1, 10, 400]), self.start)

    def greet(self, link):
        if link.joiner.name in self.links:
            self.on_closed(self.links[link.joiner.name])
        if not self.machine:
            link.close(is_orderly=False)
            return
        self.links[link.joiner.name] = link
        if self.outcome:
            link.to_joiner(Ended(self.outcome))
        elif self.offer:
            link.to_joiner(JobOffered(self.offer))

    def on_closed(self, link):
        if self.links.get(link.joiner.name) is link:
            del self.links[link.joiner.name]
            self.post(events.Left(link.joiner.name))

    def receive_files(self, link, files):
        if not self.is_full:
            self.files |= files
        self.post(events.Delivered(link.joiner.name, "No space left" if self.is_full else ""))

    def broadcast(self, event):
        for link in self.links.values():
            link.to_joiner(event)

    def check_training_is_needed(self):
        require(not self.has_confirmed_result, "repeated: the host trains although it has confirmed the result")
        for joiner in self.world.joiners:
            could_be_asked = joiner.known_attempt == self.attempt - 1 and joiner.is_available_since(self.start_time)
            require(not (could_be_asked and joiner.holds_result), f"repeated: {joiner.name} has the result")

    def perform(self, action):
        match action:
            case events.Store(progress):
                if not self.is_full:
                    self.record = progress
                self.events.append(events.Stored(progress, "No space left" if self.is_full else ""))
            case events.StartTraining():
                self.check_training_is_needed()
                self.start_members()
                self.world.start_group()
            case events.OfferJob():
                require(self.world.has_had_member or not self.goes_first, "lost: a joiner may overtake the host")
                self.offer = Offer({"version": self.world.random.choice([0, 0, 0, 1])}, {})
                self.broadcast(JobOffered(self.offer))
            case StopMembers():
                if self.has_coordinator:
                    self.events.append(events.CoordinatorExited(STOPPED))
                self.has_coordinator = False
                super().perform(action)
            case events.Announce(outcome):
                self.outcome = outcome
                self.has_confirmed_result |= outcome == Outcome.FINISHED
                self.broadcast(Ended(outcome))
            case events.Collect(name):
                self.links[name].to_joiner(FilesRequested())
            case events.Release(name):
                self.has_confirmed_result |= self.links[name].joiner.holds_result
                self.links[name].to_joiner(Released())
            case events.Refuse(name):
                self.links[name].refuse()
            case events.Exit(code, missing):
                require(code or self.has_result, "false success: the host exits with code 0 and has no result")
                require(not self.running(), "endless: the host leaves members behind")
                self.was_told_of_absence = bool(missing)
                if code == 0 and not self.is_full:
                    self.record, self.is_done = dataclasses.replace(self.record, phase=Phase.FINISHED), True
                self.end(code)
            case events.AnnounceSaver():
                pass
            case _:
                super().perform(action)
