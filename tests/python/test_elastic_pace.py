# SPDX-License-Identifier: MIT
"""Newcomers and deadlines, as a script sees them. tests/elastic/sim_pace.c covers the protocol."""
import time
import unittest
from pathlib import Path

from children import Child
from ports import free_port
from elastic_case import wait_for
from gradwire import InputError
from test_elastic import DATA, SAMPLES, Case, train

COMPUTE_S, LOAD_S, WORKERS = 0.04, 0.2, 6


class SlowToLoad:
    def __len__(self):
        return SAMPLES

    def __getitem__(self, index):
        time.sleep(LOAD_S if Path("started").exists() else 0)
        return DATA[index]


class Pace(Case):
    def test_a_newcomer_whose_workers_hide_its_loading_gets_a_share(self):
        def until_both_work(run, loss):
            time.sleep(COMPUTE_S)
            if run.steps >= 3:
                Path("started").touch()
            if run.members == 2:
                run.stop()
            return loss

        def member():
            loop = {"batch": 4, "micro_batch": 1, "epochs": 1, "steps": steps, "num_workers": WORKERS, "data_id": "1"}
            return Child(self, train, until_both_work, SlowToLoad(), loop=loop, join=address, checkpoint=False)

        steps = int(45 / (4 * COMPUTE_S))  # 45 s for one member
        address = self.coordinator(1, use_all=False)
        first = member()
        wait_for("started")
        second = member()
        self.assertLess(first.result()["steps"], steps, second.log())
        self.assert_same(first.result(), second.result())

    def test_a_launcher_can_wait_for_every_member(self):
        def pause(run, loss):
            if run.steps >= 10 and not Path("paused").exists():
                Path("paused").touch()
                time.sleep(4)
            return loss

        def rank(number, use_all, *arguments):
            launcher = {"RANK": str(number), "WORLD_SIZE": "2", "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": port,
                        "GRADWIRE_USE_ALL_NODES": use_all}
            return Child(self, train, *arguments, checkpoint=False, environment=launcher)

        port = str(free_port())
        self.assertRaisesRegex(InputError, "GRADWIRE_USE_ALL_NODES is 'yes'", rank(1, "yes").result)
        main, late = rank(0, "1"), rank(1, "1", pause)
        self.assert_same(main.result(), late.result())
        self.assertTrue(Path("paused").exists())
        self.assertNotIn("standby", late.log())


if __name__ == "__main__":
    unittest.main()
