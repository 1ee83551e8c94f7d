# SPDX-License-Identifier: MIT
"""The phases of a run with a ticket: their transitions, a failure at each, and directories of release 0.3.0."""
import argparse
import contextlib
import io
import itertools
import json
import os
import unittest
from unittest import mock

from gradwire import Error, InputError
from gradwire._hosting.joiner import _slot
from gradwire._hosting.host import _stored_run
from gradwire.cli import host
from gradwire._hosting.local._machine import Device, Machine
from gradwire._hosting._phase import Event, JoinerPhase, Phase, after, recovered
from gradwire._hosting.joiner._slot import Slot
from gradwire._hosting.host._stored_run import StoredRun
from gradwire._hosting.net._ticket import Address, Ticket
from join_case import LISTEN, JoinCase

TICKET = Ticket(bytes(32), "0123456789abcdef", [Address("127.0.0.1", 7171)]).word()


def transitions():
    for phase, event in itertools.product(Phase, Event):
        with contextlib.suppress(Error):
            yield phase, event, after(phase, event)


class TransitionTest(JoinCase):
    def store(self, kind="finetune", **fields):
        record = {"identity": [kind, None], "ticket": TICKET, "port": 7171, **fields}
        self.write({"run.json": json.dumps(record)}, ".gradwire")
        stored = StoredRun(self.root)
        stored.record = record
        return stored

    def test_no_event_or_crash_gives_up_steps_or_a_result(self):
        moves = {(phase, following) for phase, _, following in transitions()}
        for phase, has_steps, was_saving in itertools.product(Phase, (False, True), (False, True)):
            moves.add((phase, recovered(phase, has_steps=has_steps, was_saving_here=was_saving)))
        self.assertEqual({(old, new) for old, new in moves if old.is_binding and not new.is_binding},
                         {("completing", "finished")})
        self.assertEqual({new for old, new in moves if old == "completing"}, {"completing", "finished"})
        self.assertEqual({old for old, new in moves if new == "finished"}, {"completing", "finished"})

    def test_a_transition_that_cannot_be_stored_has_not_happened(self):
        for phase, event, following in transitions():
            if following is phase:
                continue
            stored = self.store(phase=phase)
            with mock.patch("os.fsync", side_effect=OSError):
                self.assertRaises(OSError, stored.advance, event)
            path = stored.private / "run.json"
            self.assertEqual((stored.phase, json.loads(path.read_text())["phase"]), (phase, phase))
            stored.advance(event)
            self.assertEqual(json.loads(path.read_text())["phase"], following)

    def test_a_damaged_phase_is_named(self):
        for phase in ("other", 3, None, "training"):  # the last one lacks its settings
            self.assertRaisesRegex(InputError, "run.json is damaged", self.store(phase=phase).read)

    def test_the_flags_of_release_0_3_0_become_a_phase(self):
        self.assertEqual(self.store().read()["phase"], "preparing")
        done = {"is_finished": True, "is_done_here": True}
        for kind, flags, files, phase in (("run", {}, [], "training"),
                                          ("run", {}, ["has-result"], "training"),
                                          ("run", {"is_finished": False, "is_done_here": False}, [], "repeating"),
                                          ("run", {"is_finished": True}, [], "collecting"),
                                          ("run", {"is_finished": True}, ["finished-0"], "repeating"),
                                          ("run", done, ["finished-0", "has-result"], "collecting"),
                                          ("finetune", done, ["has-result"], "completing")):
            stored = self.store(kind, settings={}, **flags)
            self.write(dict.fromkeys(files, ""), ".gradwire")
            stored.record = stored.read()
            stored.remember()
            record = stored.read()
            self.assertEqual((record["phase"], record["ticket"]), (phase, TICKET))
            self.assertFalse(record.keys() & done.keys() or (stored.private / "has-result").exists())
            stored.forget()

    def test_a_joiner_of_release_0_3_0_holds_its_result_and_a_failure_keeps_each_phase(self):
        self.write({"complete": "", "instance": "old"}, "")
        for phase, transition in (("holding", JoinerPhase.after_receipt), ("delivered", JoinerPhase.after_start),
                                  ("working", JoinerPhase.after_success)):
            slot = Slot(self.root)
            with mock.patch.object(_slot, "write_private", side_effect=OSError):
                self.assertRaises(OSError, slot.enter, transition(slot.phase))
            self.assertEqual((slot.instance, slot.phase, Slot(self.root).phase), ("old", phase, phase))
            slot.enter(transition(slot.phase))
        self.assertEqual(Slot(self.root).phase, "holding")
        self.assertFalse((self.root / "complete").exists())


class CrashTest(JoinCase):
    """Runs the real host, with stand-ins for its children, and ends it just before or after it stores a phase."""

    def attempt(self, out, fatal_phase=None, is_stored=False):
        """Returns the ticket, and whether members were started."""
        def write(path, text):
            is_fatal = json.loads(text)["phase"] == fatal_phase
            if is_stored or not is_fatal:
                path.write_text(text)
            if is_fatal:
                raise SystemExit

        def save(*_):
            self.write({"finished-0": "main", "job/result/weights": "trained", "coordinator.log": ""},
                       out / ".gradwire")

        processes = mock.Mock(poll=mock.Mock(side_effect=[None, 0]))  # the exit codes of the coordinator
        args = argparse.Namespace(listen=LISTEN, address=[], nodes=1)
        with (mock.patch.object(_stored_run, "write_private", write),
              mock.patch.object(StoredRun, "live_step", return_value=1),
              mock.patch.multiple(host, Processes=lambda _: processes, Server=mock.Mock(),
                                  POLL_S=0),
              mock.patch.object(host.Host, "_start_coordinator"),
              mock.patch.object(host.Host, "_start_members", side_effect=save) as start,
              self.assertRaises(SystemExit) if fatal_phase else contextlib.nullcontext(),
              host.Host(args, "finetune", out) as hosting):
            hosting.wait_for_machines(1, Machine("pc", 1, 1, [Device("cpu", "CPU", 1, False)]))
            self.assertEqual(hosting.run(host.Job({"rank": 1}, {}, complete=(out / "merged").touch)), 0)
        return hosting.ticket, start.called

    def test_the_same_command_finishes_the_run_after_a_crash_at_each_transition(self):
        for context in (contextlib.redirect_stderr(io.StringIO()), contextlib.redirect_stdout(io.StringIO()),
                        mock.patch.dict(os.environ, GRADWIRE_CACHE=str(self.root / "cache"))):
            self.enterContext(context)
        order = ["preparing", "starting", "training", "saving", "collecting", "completing", "finished"]
        for (previous, phase), is_stored in itertools.product(itertools.pairwise(order), (False, True)):
            with self.subTest(phase=phase, is_stored=is_stored):
                out, found = self.root / f"{phase}-{is_stored}", phase if is_stored else previous
                first_ticket, _ = self.attempt(out, phase, is_stored)
                ticket, has_trained = self.attempt(out)
                self.assertEqual(ticket == first_ticket, found != "finished")
                self.assertEqual(has_trained, found not in ("collecting", "completing"))
                self.assertEqual((out / "weights").read_text(), "trained")
                self.assertTrue((out / "merged").exists())
                self.assertEqual(os.listdir(out / ".gradwire"), ["lock"])


if __name__ == "__main__":
    unittest.main()
