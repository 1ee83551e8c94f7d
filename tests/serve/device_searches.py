# SPDX-License-Identifier: MIT
"""The Python calls of a search on a device. Each result must equal the CPU's."""

import os
import unittest
import warnings

import numpy as np
from service import Service, e2e, main

# isort: split
import gradwire

expect = unittest.TestCase()
rows = np.random.default_rng(1).standard_normal((2700, 40), "f4")  # With fewer, the tiles would stay on the CPU.


def same(found, expected):
    for one, other in zip(found, expected, strict=True):
        np.testing.assert_array_equal(one, other)


def searches_on_a_device():
    warnings.simplefilter("error")
    best = gradwire.nearest(rows, top=4)
    same(gradwire.nearest(rows, top=4, device="gpu"), best)
    with gradwire.Cluster.start(device="gpu") as cluster:
        same(cluster.nearest(rows, top=4), best)
        corpus = cluster.cache(rows)
        for queries in (rows[:3], rows[:900] + 1):
            same(cluster.nearest(queries, corpus, top=4), gradwire.nearest(queries, rows, top=4))

    many = np.random.default_rng(2).standard_normal((9000, 40), "f4")
    with e2e.Place(1, 1) as place:
        service = Service(place, "--distribute")
        service.node("cpu", "--device", "cpu")
        with gradwire.Cluster(service.socket) as cluster:
            best = cluster.nearest(many, top=4)
            cpu_tiles = cluster.last_report.blocks
            service.node("card", "--device", "gpu")
            same(cluster.nearest(many, top=4), best)
            assert 2 * cluster.last_report.blocks < cpu_tiles, (cluster.last_report, cpu_tiles)


def searches_without_their_device():
    best = gradwire.nearest(rows, top=4)
    with expect.assertRaisesRegex(gradwire.InputError, "device"):
        gradwire.nearest(rows, top=4, device="tpu")
    os.environ["STAND_IN_BUSY"] = "1"
    with expect.assertRaisesRegex(gradwire.InputError, "is busy"):
        gradwire.nearest(rows, top=4, device="gpu")
    del os.environ["STAND_IN_BUSY"]
    same(gradwire.nearest(rows, top=4, device="gpu"), best)

    if (child := os.fork()) == 0:
        with warnings.catch_warnings(record=True) as caught:
            same(gradwire.nearest(rows, top=4, device="gpu"), best)
        os._exit(0 if "forked" in str(caught[0].message) else 1)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0


if __name__ == "__main__":
    main(searches_on_a_device, searches_without_their_device)
