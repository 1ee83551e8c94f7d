# SPDX-License-Identifier: MIT
"""The peak memory of a member of Elastic beyond that of a plain AdamW loop, in copies of the trainable weights."""
import collections
import ctypes
import re
import sys
import unittest
from pathlib import Path

import torch
from children import Child
from elastic_case import GroupCase, wait_for
from gradwire.torch import Elastic
from torch import nn

torch.set_num_threads(1)
torch.optim.SGD([torch.zeros(1)]).step()  # loads, once for all members, what optimizers import on first use
WIDTH, LAYERS = 1000, 20
COPY_BYTES = 4 * LAYERS * WIDTH * (WIDTH + 1)
DATA, BATCH, MICRO_BATCH = torch.randn(64, WIDTH), 16, 4
JOINING, STEADY = 4, 6  # micro-batches of each member in either phase, once there are two
COPIES_MAX = {"sync": 2, "local": 3.5}
JOIN_COPIES_MAX = 1  # more, on either side
UNEVEN_SHARE = 3  # of 4 micro-batches, as on a busy machine. The fixed order then needs a further sum.
M_MMAP_THRESHOLD = -3


def resident_bytes(field):
    return 1024 * int(re.search(rf"{field}:\s*(\d+) kB", Path("/proc/self/status").read_text())[1])


class Peaks:
    """In copies, without the pages of shared libraries that the process has come to use."""

    def __init__(self):
        ctypes.CDLL(None).mallopt(M_MMAP_THRESHOLD, 1 << 17)  # then glibc returns every freed tensor to the system
        self._before, self.copies = resident_bytes("VmRSS") - resident_bytes("RssFile"), []

    def end_phase(self):
        self.copies.append((resident_bytes("VmHWM") - resident_bytes("RssFile") - self._before) / COPY_BYTES)
        Path("/proc/self/clear_refs").write_text("5")  # resets the peak


def network():
    torch.manual_seed(1)
    model = nn.Sequential(*(nn.Linear(WIDTH, WIDTH) for _ in range(LAYERS)))
    return model, torch.optim.AdamW(model.parameters(), 1e-4, fused=True)


def plain():
    peaks, (model, optimizer) = Peaks(), network()
    for _ in range(2):
        for inputs in DATA[:2 * MICRO_BATCH].split(MICRO_BATCH):
            model(inputs).square().mean().backward()
        optimizer.step()
        optimizer.zero_grad()
    peaks.end_phase()
    return peaks.copies[0]


def member(mode, address, name):
    """Returns its peaks until the second member has joined and from then on, and whether it had an uneven share."""
    peaks, (model, optimizer), together = Peaks(), network(), 0
    shares = collections.Counter()
    with Elastic(model, optimizer, mode=mode, join=address, name=name, checkpoint=False) as run:
        for inputs in run.batches(DATA, batch=BATCH, micro_batch=MICRO_BATCH, steps=10000):
            model(inputs).square().mean().backward()
            shares[run.steps] += 1
            if run.step():  # so the optimizer has its state
                Path("started").touch()
            together += run.members == 2
            if together >= JOINING and not peaks.copies:
                peaks.end_phase()
            if together >= JOINING + STEADY:
                Path(name).touch()
            if Path("first").exists() and Path("second").exists():
                run.stop()
    peaks.end_phase()
    return peaks.copies, UNEVEN_SHARE in shares.values()


@unittest.skipUnless(hasattr(ctypes.CDLL(None), "gnu_get_libc_version"), "needs glibc")
class Memory(GroupCase):
    def check(self, mode):
        address, baseline = self.coordinator(1), Child(self, plain)
        first = Child(self, member, mode, address, "first")
        wait_for("started")
        second = Child(self, member, mode, address, "second")
        self.assertAlmostEqual(baseline.result(), 4, delta=0.5)  # weights, gradients and two moments
        is_uneven = mode == "sync" and any(child.result()[1] for child in (first, second))
        steady_max = COPIES_MAX[mode] + is_uneven
        for name, child in (("serving", first), ("joining", second)):
            at_join, steady = (peak - baseline.result() for peak in child.result()[0])
            print(f"{mode}: {at_join:.2f} copies while {name}, then {steady:.2f}", file=sys.stderr)
            with self.subTest(name):
                self.assertLessEqual(steady, steady_max)
                self.assertLess(at_join, COPIES_MAX[mode] + JOIN_COPIES_MAX)
        self.assertIn("took the group's state", second.log())

    def test_sync(self):
        self.check("sync")

    def test_local(self):
        self.check("local")


if __name__ == "__main__":
    unittest.main()
