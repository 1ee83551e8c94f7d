# SPDX-License-Identifier: MIT
"""The cache's size limit."""
import contextlib
import io
import os
import shutil
import unittest
from pathlib import Path
from unittest import mock

from gradwire import InputError
from gradwire._eviction import Lease
from gradwire._hosting.local._processes import try_lock
from join_case import JoinCase

A, B, C, D, NEW = (digit * 64 for digit in "dcba0")  # from the oldest to the newest


class Eviction(JoinCase):
    def setUp(self):
        super().setUp()
        self.cache = self.root / "cache"
        self.enterContext(mock.patch.dict(os.environ, GRADWIRE_CACHE=str(self.cache), GRADWIRE_CACHE_LIMIT="400"))
        self.log = self.enterContext(contextlib.redirect_stderr(io.StringIO()))
        self.paths = {A: self.cache / A, B: self.cache / f"{B}.partial", C: self.cache / C, D: self.cache / D}
        for age, path in enumerate(self.paths.values()):
            self.write({path.name: bytes(100)}, "cache")
            os.utime(path, (age, age))

    def left_after(self, sizes):
        with contextlib.closing(Lease()) as lease:
            lease.reserve(sizes)
        return [digest for digest, path in self.paths.items() if path.exists()]

    def test_the_least_recently_used_files_go_until_the_new_ones_fit(self):
        self.assertEqual(self.left_after({A: 100}), [A, B, C, D])
        self.assertEqual(self.left_after({NEW: 101}), [A, D])
        self.assertIn("2 unused files of 200 B", self.log.getvalue())

    def test_a_partial_file_needs_space_only_for_its_rest(self):
        self.assertEqual(self.left_after({B: 200}), [B, C, D])

    def test_files_in_use_stay_even_above_the_limit(self):
        self.write({"killed.lease": D, "runs/r/0/key": "", f"runs/r/0/offered/{C}": ""}, "cache")
        with contextlib.closing(Lease()) as running, try_lock(self.cache / "runs/r/0"):  # the latter as in 0.3.0
            running.keep([A, B])
            self.assertEqual(self.left_after({NEW: 1000}), [A, B, C])
        self.assertEqual(self.left_after({NEW: 1000}), [])
        self.assertEqual(list(self.cache.glob("*.lease")), [])

    def test_checkpoints_results_and_foreign_files_stay(self):
        names = ["runs/r/0/job/state/step-3.safetensors", "runs/r/0/job/result/report.json", f"runs/r/0/job/files/{A}",
                 f"images/{A}", f"{'e' * 64}/config.json", "notes.txt", "../blob"]
        self.write(dict.fromkeys(names, "precious"), "cache")
        link = "f" * 64
        (self.cache / link).symlink_to(self.root / "blob")
        self.assertEqual(self.left_after({NEW: 1000}), [])
        self.assertEqual({Path(self.cache, name).read_text() for name in (*names, link)}, {"precious"})

    def test_a_full_disk_evicts_only_if_that_helps(self):
        os.environ["GRADWIRE_CACHE_LIMIT"] = "1G"
        with mock.patch.object(shutil, "disk_usage", return_value=mock.Mock(free=50)):
            self.assertEqual(self.left_after({NEW: 451}), [A, B, C, D])
            self.assertEqual(self.left_after({NEW: 150}), [B, C, D])

    def test_a_bad_limit_is_named(self):
        os.environ["GRADWIRE_CACHE_LIMIT"] = "much"
        self.assertRaisesRegex(InputError, "GRADWIRE_CACHE_LIMIT: 'much' is not a size", self.left_after, {})


if __name__ == "__main__":
    unittest.main()
