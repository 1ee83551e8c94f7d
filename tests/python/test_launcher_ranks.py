# SPDX-License-Identifier: MIT
"""How the ranks of `gradwire finetune` share a machine and fail together. tests/e2e/launchers.py has real launchers."""

import os
import unittest
from unittest import mock

from gradwire._devices import Device
from gradwire._hosting.launcher import _placement
from join_case import JoinCase, free_port


class ShareTest(unittest.TestCase):
    def test_ranks_take_different_gpus(self):
        slurm = {"SLURM_LOCALID": "1", "SLURM_GTIDS": "4,5"}
        for variables, expected in (
            ({"LOCAL_RANK": "2", "LOCAL_WORLD_SIZE": "4", "SLURM_GPUS_PER_TASK": "4"}, "c"),
            ({"OMPI_COMM_WORLD_LOCAL_RANK": "0", "OMPI_COMM_WORLD_LOCAL_SIZE": "1"}, "a,b,c,d"),
            (slurm, "b,d"),
            ({**slurm, "SLURM_GPUS_PER_TASK": "4"}, "a,b,c,d"),
        ):
            with (
                mock.patch.dict(os.environ, variables, CUDA_VISIBLE_DEVICES="a,b,c,d", clear=True),
                mock.patch.object(_placement, "usable_gpus", return_value=[Device("cuda", "GPU", 1, True)] * 4),
            ):
                _placement.take_share_of_machine()
                self.assertEqual(os.environ["CUDA_VISIBLE_DEVICES"], expected)


class FailureTest(JoinCase):
    def setUp(self):
        super().setUp()
        self.variables = {"WORLD_SIZE": "2", "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(free_port() - 1)}

    def rank(self, number, home="home"):
        return self.start(home, "finetune", "m", "./absent.txt", environment={**self.variables, "RANK": str(number)})

    def test_only_a_rank_with_the_key_learns_of_an_error_on_rank_0(self):
        other, stranger, first = self.rank(1), self.rank(1, "different-home"), self.rank(0)
        first.expect(2, "error:")
        other.expect(2)
        self.assertNotIn("error:", other.log())
        self.rank(0)
        stranger.expect(3, "set GRADWIRE_KEY_FILE")


if __name__ == "__main__":
    unittest.main()
