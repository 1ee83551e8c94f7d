# SPDX-License-Identifier: MIT
"""Which run a member belongs to, and how members leave and end. tests/elastic/sim_endings.c covers the protocol."""
import os
import signal
import subprocess
import time
import unittest
from pathlib import Path

import torch
from children import LIMIT_S, Child
from ports import free_port
from elastic_case import wait_for
from gradwire import InputError, MismatchError
from gradwire._native import program
from test_elastic import STEPS, Case, signal_at, train


def pause_at(step, name):
    """From that step on the member is slow, but not stalled, until the test creates the file `go`."""
    def before(run, loss):
        if run.steps >= step and not Path("go").exists():
            Path(name).touch()
            time.sleep(0.1)
        return loss
    return before


class Endings(Case):
    def setUp(self):
        super().setUp()
        self.address = f"127.0.0.1:{free_port()}"

    def start(self, *options, out="run"):
        process = subprocess.Popen([program("coordinator"), "group", "--listen", self.address, "--out", out, *options],
                                   stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
        self.enterContext(process)
        self.addCleanup(process.kill)
        return process

    def member(self, *arguments, **options):
        return Child(self, train, *arguments, join=self.address, **options)

    def test_a_checkpoint_of_a_different_run_is_refused_and_kept(self):
        loop = {"epochs": 40}
        stopped = Child(self, train, signal_at(200, signal.SIGTERM), checkpoint="other", loop=loop)
        self.assertEqual(stopped.exit_code(), 4)
        self.start()
        own = self.member(pause_at(2, "started"), checkpoint=False, loop=loop)
        wait_for("started")
        self.assertRaisesRegex(MismatchError, "step 200 of run", self.member(checkpoint="other", loop=loop).result)
        Path("go").touch()
        self.assertEqual(len(own.result()["seen"]), 40 * 43)
        self.assertEqual(sorted(os.listdir("other")), ["micro-batch.json", "step-200.pt", "step-200.safetensors"])

    def test_the_coordinator_can_be_told_which_run_to_resume(self):
        self.assertEqual(Child(self, train, signal_at(7, signal.SIGTERM), checkpoint="other").exit_code(), 4)
        coordinator = self.start("--run", "new")
        with self.assertRaisesRegex(MismatchError, "step 7 of run") as refusal:
            self.member(checkpoint="other").result()
        self.assertEqual(len(self.member(checkpoint=False).result()["seen"]), 4 * 43)
        self.assertEqual(coordinator.wait(LIMIT_S), 0)

        run = str(refusal.exception).split("of run ")[1][:16]
        self.start("--run", run, out="resumed")
        self.assertEqual(len(self.member(checkpoint="other").result()["seen"]), 3 * 43 - 8)
        self.assertIn(f"decision run={run} step=7", Path("resumed/events.log").read_text())
        self.assertIn("16 hexadecimal digits", self.start("--run", "7").communicate(timeout=LIMIT_S)[1])

    def test_a_default_run_names_only_a_run_that_starts_anew(self):
        first, second = "00000000000000a1", "00000000000000b2"
        coordinator = self.start("--default-run", first)
        self.assertEqual(self.member(signal_at(7, signal.SIGTERM), checkpoint="saved").exit_code(), 4)
        coordinator.terminate()
        coordinator.wait(LIMIT_S)
        Path("run/events.log").write_text("rotated\n")
        self.start("--default-run", second)
        self.member(checkpoint="saved").result()
        self.assertIn(f"decision run={first} step=7", Path("run/events.log").read_text())
        self.assertIn("16 hexadecimal digits", self.start("--default-run", "7").communicate(timeout=LIMIT_S)[1])

    def test_the_script_gets_a_result_that_no_member_can_write(self):
        os.makedirs("saved/final.pt")
        coordinator = self.start("--nodes", "2", "--use-all-nodes")
        results = [member.result() for member in [self.member(checkpoint="saved") for _ in range(2)]]
        self.assertEqual(sorted(result["is_main"] for result in results), [False, True])
        self.assertEqual(coordinator.wait(LIMIT_S), 0)
        self.assertIn("no member could write the result", Path("run/events.log").read_text())
        self.assertEqual(sorted(os.listdir("saved")), ["final.pt", f"step-{STEPS}.pt", f"step-{STEPS}.safetensors"])

    def test_a_launcher_sets_the_grace_and_a_straggler_exits_with_0(self):
        def hang(run, loss):
            if run.steps >= 2:
                wait_for("go")
            return loss

        def rank(number, grace, *arguments):
            launcher = {"RANK": str(number), "WORLD_SIZE": "2", "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": port}
            return Child(self, train, *arguments, checkpoint=False, environment={**launcher, "GRADWIRE_GRACE_S": grace})

        port = self.address.split(":")[1]
        self.assertRaisesRegex(InputError, "GRADWIRE_GRACE_S is '1m'", rank(1, "1m").result)
        main, straggler = rank(0, "1"), rank(1, "1", hang)
        self.assertTrue(main.result()["is_main"])
        Path("go").touch()
        self.assertEqual(straggler.exit_code(), 0)
        self.assertIn("the run has finished without this member", straggler.log())

    def test_only_the_same_directory_continues_a_group(self):
        first = self.start()
        member = self.member(pause_at(2, "started"), checkpoint="saved", loop={"epochs": 400})
        wait_for("started")
        first.kill()
        first.wait()
        restarted = self.start()
        while Path("run/events.log").read_text().count(" joined ") < 2:
            self.assertIsNone(restarted.poll())
            time.sleep(0.01)
        restarted.kill()
        restarted.wait()
        self.start(out="new")
        self.assertRaisesRegex(MismatchError, "left over", member.result)
        self.assertEqual(len(list(Path("saved").glob("step-*.safetensors"))), 1)

        Path("run/group.id").write_text("0123\n")
        self.assertIn("group.id is damaged", self.start().communicate(timeout=LIMIT_S)[1])

    def test_a_second_member_saves_if_the_first_dies(self):
        def member():
            save = torch.save

            def die_once(state, file):
                if "final.pt" not in file.name:
                    return save(state, file)
                if not Path("died").exists():
                    Path("died").touch()
                    os.kill(os.getpid(), signal.SIGKILL)
                self.assertTrue(list(Path("saved").glob("step-*.safetensors")))
                torch.save = save
                return save(state, file)

            torch.save = die_once
            return train(join=self.address, checkpoint="saved", checkpoint_every=0)

        coordinator = self.start("--nodes", "2", "--use-all-nodes")
        members = [Child(self, member) for _ in range(2)]
        self.assertEqual(sorted(each.exit_code() for each in members), [-signal.SIGKILL, 0],
                         [each.log() for each in members])
        self.assertTrue(next(each for each in members if each.exit_code() == 0).result()["is_main"])
        self.assertEqual((os.listdir("saved"), torch.load("saved/final.pt")["step"]), (["final.pt"], STEPS))
        self.assertEqual(coordinator.wait(LIMIT_S), 0)
        self.assertFalse(list(Path("run").glob("group.*")))

    def test_sigterm_hands_over_the_only_state(self):
        def slow(_, loss):
            if not Path("go").exists():
                time.sleep(0.3)
            return loss

        def leave_once_alone(run, loss):
            steps.append(run.steps if run.members == 1 else None)
            if None not in steps[-30:]:
                Path("go").touch()
                os.kill(os.getpid(), signal.SIGTERM)
            return loss

        steps, options = [None], {"checkpoint": False, "loop": {"epochs": 20}}
        self.start("--nodes", "2")
        leaver, taker = self.member(leave_once_alone, **options), self.member(slow, **options)
        self.assertEqual(leaver.exit_code(), 4, leaver.log())
        self.assert_same(taker.result(), Child(self, train, **options).result())
        self.assertIn("took the group's state", taker.log())
        self.assertNotIn("rewound", Path("run/events.log").read_text())


if __name__ == "__main__":
    unittest.main()
