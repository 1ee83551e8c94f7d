# SPDX-License-Identifier: MIT
"""Split as a job of `gradwire-coordinator group`: ranks come and go, and the result is that of a plain loop."""
import functools
import json
import os
import re
import signal
import subprocess
import time
import unittest
from pathlib import Path
from unittest import mock

from children import LIMIT_S, Child, free_port
from test_split import ADAM, MODELS, WINDOWS, Case, in_directory, plain_loop, pretrained, train  # isort: skip
from gradwire import MismatchError, PeerError
from gradwire._native import program
from gradwire.torch import Split
from gradwire.torch.split import _run, _saving, _training


def wait_for(condition):
    deadline = time.monotonic() + LIMIT_S
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def die():
    os.kill(os.getpid(), signal.SIGKILL)


class Changes(Case):
    def setUp(self):
        super().setUp()
        self.address, self.events = f"127.0.0.1:{free_port()}", Path("group/events.log").absolute()
        self.oracle = Child(self, lambda: plain_loop(pretrained(MODELS / "llama"), WINDOWS, ADAM))

    def coordinator(self, nodes, *options):
        process = subprocess.Popen([program("coordinator"), "group", "--listen", self.address, "--out", "group",
                                    "--nodes", str(nodes), *options], stdout=subprocess.DEVNULL,
                                   stderr=subprocess.DEVNULL)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def rank(self, name, function=train, **options):
        return Child(self, in_directory, name, functools.partial(function, name=name), MODELS / "llama", WINDOWS,
                     optimizer=ADAM, checkpoint="saved", join=self.address, **options)

    def use_all_ranks(self):
        """Tiny layers are never worth a link."""
        placement = functools.partial(_run.Placement, is_elastic=True, stands_by=False)
        self.enterContext(mock.patch.object(_run, "Placement", lambda *given, **_: placement(*given)))

    def has_logged(self, pattern):
        return self.events.exists() and re.search(pattern, self.events.read_text())

    def test_the_others_continue_after_kills_in_a_step_and_while_saving(self):
        def after(run):
            run.evaluate(WINDOWS)
            if run.steps == 1:
                run.checkpoint()
            if run.steps == 3 and run._group.rank == 1 and run._group.size == 3:
                die()
            if run.steps == 4 and run.is_main:
                _saving.write = lambda *_: die()

        self.use_all_ranks()
        coordinator, ranks = self.coordinator(3), {name: self.rank(name, after=after) for name in "abc"}
        (name,) = [name for name, rank in ranks.items() if rank.exit_code() != -signal.SIGKILL]
        result = ranks[name].result()
        self.assertEqual(len(result["losses"]), 4)
        self.assert_like([result], self.oracle.result(), pretrained(f"{name}/out").state_dict())
        self.assertEqual(coordinator.wait(LIMIT_S), 0)
        self.assertTrue(self.has_logged("rewound step=1 from="))
        self.assertFalse(Path(name, "saved").exists())

    def test_the_others_continue_after_a_drain_a_restart_of_the_coordinator_and_a_hang(self):
        def after(run):
            if run.steps <= 2 and run.is_main:
                Path(f"../step-{run.steps}").write_text(os.path.basename(os.getcwd()))
            if run.steps <= 2:
                wait_for(Path(f"../go-{run.steps}").exists)
            if run.steps == 1 and Path("drained").exists():
                wait_for(run._membership.is_asked_to_stop)
            if run.steps == 3 and not run.is_main:
                time.sleep(LIMIT_S)

        self.use_all_ranks()
        self.enterContext(mock.patch.object(_training, "_SLOWEST", 1))  # one step lasts through the restart
        coordinator, ranks = self.coordinator(3), {name: self.rank(name, after=after) for name in "abc"}
        wait_for(lambda: Path("step-1").exists() and Path("step-1").read_text())
        main = Path("step-1").read_text()
        drained = min(set(ranks) - {main})
        Path(drained, "drained").touch()
        Path("go-1").touch()
        subprocess.run([program("coordinator"), "drain", "group", drained], check=True, capture_output=True)
        self.assertEqual(ranks[drained].exit_code(), 4)
        wait_for(Path("step-2").exists)
        coordinator.kill()
        coordinator.wait()
        self.coordinator(2, "--grace", "2")
        Path("go-2").touch()
        self.assert_like([ranks[main].result()], self.oracle.result(), pretrained(f"{main}/out").state_dict())
        self.assertTrue(self.has_logged("held up the other ranks"))

    def test_a_rank_lost_after_the_last_step_leaves_no_partial_result(self):
        def unsaved(model, data, optimizer, **options):
            with Split(model, **options) as run:
                for _ in run.train(data, optimizer=optimizer, batch=len(data)):
                    run.checkpoint()
                if not run.is_main:
                    wait_for(Path("../ended").exists)
                    die()
                Path("../ended").touch()
                return list(run.state_dict())

        self.use_all_ranks()
        self.coordinator(2)
        ranks = {name: self.rank(name, unsaved) for name in "ab"}
        (name,) = [name for name, rank in ranks.items() if rank.exit_code() != -signal.SIGKILL]
        self.assertRaisesRegex(PeerError, "not the whole model.*resume after step 1", ranks[name].result)
        self.assertEqual([path.name for path in Path(name).glob("saved/step-*/finished")], [])

    def test_a_newcomer_takes_layers_and_no_step_is_lost(self):
        def paced(run):
            run.evaluate(WINDOWS)
            if run.steps == 1 and run.is_main:
                Path("../stepped").touch()
                wait_for(lambda: run._membership.status().is_halting)
            if run.steps == 2 and run.is_main:  # the newcomer has the files, and asks for a step next
                run.checkpoint()
                wait_for(lambda: run._membership.status().is_halting)
            elif run.steps == 2:
                run.checkpoint()

        self.use_all_ranks()
        coordinator, first = self.coordinator(1), self.rank("first", after=paced)
        wait_for(Path("stepped").exists)
        second = self.rank("second", after=paced)
        results = [first.result(), second.result()]
        self.assert_like(results, self.oracle.result(), pretrained("first/out").state_dict())
        self.assert_divided(results)
        self.assertEqual([len(result["losses"]) for result in results], [4, 2])
        self.assertTrue(all(result["held"] for result in results))
        self.assertEqual(coordinator.wait(LIMIT_S), 0)
        self.assertFalse(self.has_logged("rewound"))

    def test_a_newcomer_whose_calls_differ_gets_the_error(self):
        def counting(run):
            if run.steps == 1:
                Path("../stepped").touch()
            if run.steps == 2:
                run.checkpoint()
            if run.steps <= 2 and run.is_main:
                wait_for(lambda: run._membership.status().is_halting)
            if run.steps > 2 and not run.is_main:
                run.evaluate(WINDOWS)

        self.use_all_ranks()
        self.coordinator(1)
        first = self.rank("first", after=counting)
        wait_for(Path("stepped").exists)
        self.assertRaisesRegex(MismatchError, "decide by run.steps", self.rank("second", after=counting).result)
        self.assert_like([first.result()], self.oracle.result(), pretrained("first/out").state_dict())

    def test_ranks_wait_for_memory_through_a_restart_and_turn_a_different_run_away(self):
        def status():
            return json.loads(subprocess.run([program("coordinator"), "status", "group", "--json"],
                                             capture_output=True).stdout or "{}")

        coordinator, small = self.coordinator(1), self.rank("small", memory=1)
        wait_for(lambda: status().get("missing_bytes"))
        self.assertIn("of memory is missing", status()["bottleneck"]["text"])
        self.assertRaisesRegex(MismatchError, "'seed: 1', but the run has 'seed: 0'", self.rank("odd", seed=1).result)
        coordinator.kill()
        coordinator.wait()
        coordinator = self.coordinator(1)
        results = [self.rank("large").result(), small.result()]
        self.assert_like(results, self.oracle.result(), pretrained("small/out").state_dict())
        self.assertEqual(results[1]["held"], {})
        self.assertIn("waiting for a further machine", small.log())
        self.assertEqual(coordinator.wait(LIMIT_S), 0)


if __name__ == "__main__":
    unittest.main()
