# SPDX-License-Identifier: MIT
"""Runs a fixed set of the hosting simulator's seeds, and plants faults that it must find."""

import unittest
from unittest import mock

from gradwire._hosting import _reminder
from gradwire._hosting.host import _state_machine as host
from gradwire._hosting.host._collection import Collection
from gradwire._hosting.joiner import _state_machine as joiner
from hosting_sim.computers import Violation
from hosting_sim.world import FAULTS, World

NEVER_S = 10**9


def accept_despite_error(collection, event, original=Collection.on_delivered):
    return original(collection, type(event)(event.machine))


def record_nothing(collection, *_, **__):
    return collection._release()


# Each has the finding that it must cause, and what it replaces.
PLANTED = [
    ("lost|false success", Collection, "on_delivered", accept_despite_error),
    ("lost|false success", joiner.JoinerMachine, "_is_holding", False),
    ("lost", Collection, "is_result_recorded", True),
    ("repeated", Collection, "store_and_release", record_nothing),
    ("repeated", host, "ASK_S", 0),
    ("false success", host.HostMachine, "_wait_for_result", host.HostMachine._wait_for_other_files),
    ("silent", _reminder, "INTERVAL_MAX_S", NEVER_S),
    ("endless", host, "SAVE_S", NEVER_S),
    ("endless", joiner, "CUT_OFF_S", NEVER_S),
    ("endless|silent", joiner.JoinerMachine, "_restart_members", lambda _: []),
]


class Seeds(unittest.TestCase):
    def test_every_promise_holds_under_every_fault(self):
        seen = set()
        for seed in range(200):
            with self.subTest(seed=seed):
                seen |= World(seed).run()
        self.assertLessEqual({*FAULTS, "hung script", "kill between actions", "Refuse", "RestartFailedMembers"}, seen)

    def test_a_hung_member_does_not_block_the_repeat_after_the_saver_is_gone(self):
        seed = 643215437
        self.assertLessEqual({"hung script", "machine gone"}, World(seed).run())
        with mock.patch.object(joiner, "_EXIT_S", NEVER_S), self.assertRaisesRegex(Violation, "^endless"):
            World(seed).run()

    def test_a_full_disk_does_not_extend_the_wait_for_an_absent_saver(self):
        self.assertLessEqual({"full disk", "cut"}, World(643246387).run())


class PlantedFaults(unittest.TestCase):
    def test_each_is_found(self):
        for finding, owner, name, replacement in PLANTED:
            with (
                self.subTest(name),
                mock.patch.object(owner, name, replacement),
                self.assertRaisesRegex(Violation, f"^({finding})"),
            ):
                for seed in range(3000):
                    World(seed).run()


if __name__ == "__main__":
    unittest.main()
