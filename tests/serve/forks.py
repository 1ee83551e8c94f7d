# SPDX-License-Identifier: MIT
"""What forked children see of the results of gradwire.Cluster."""

import contextlib
import multiprocessing
import re
import signal
from pathlib import Path

import numpy as np
from service import Service, e2e, main

# isort: split
import gradwire

ONES = np.ones((400, 400), "f4")


@contextlib.contextmanager
def child_expecting(array, value):
    """Forks at once. After the body, the child checks the values of the array and overwrites them."""
    context = multiprocessing.get_context("fork")
    body_has_run = context.Event()

    def run(array):
        assert body_has_run.wait(e2e.PATIENCE)
        assert (array == value).all(), array
        array[...] = -1

    child = context.Process(target=run, args=(array,), daemon=True)
    child.start()
    del array
    yield
    body_has_run.set()
    child.join(e2e.PATIENCE)
    assert child.exitcode == 0


def anonymous_bytes():
    return int(re.search(r"RssAnon:\s+(\d+)", Path("/proc/self/status").read_text())[1]) << 10


def writes_stay_private(cluster):
    result = cluster.add(ONES, ONES)
    result += 1
    with child_expecting(result, 3), child_expecting(result, 3):
        result += 1
        assert (cluster.add(result, ONES) == 5).all()
        cluster.matmul(ONES, ONES, out=result)
    assert (result == 400).all()


def inherited_memory_is_not_reused(cluster):
    for allocate in (lambda: None, lambda: cluster.empty(ONES.shape)):
        held = [cluster.add(ONES, ONES, out=allocate())]
        with child_expecting(held.pop(), 2):
            later = [cluster.sub(ONES, ONES) for _ in range(4)]
        assert not np.any(later)


def empty_stays_shared(cluster):
    shared = cluster.empty(ONES.shape)
    with child_expecting(shared, 7):
        shared[...] = 7
    assert not cluster.add(shared, ONES).any()


def pending_results_arrive(cluster, node):
    frame = cluster.add(ONES, ONES)
    node.send_signal(signal.SIGSTOP)
    whole = cluster.matmul_async(ONES, ONES, distribute=True)
    part = cluster.matmul_async(ONES[:7], ONES, out=frame[:7], distribute=True)
    with child_expecting(frame, 2):
        frame[7:] = 400
        node.send_signal(signal.SIGCONT)
        assert (whole.result() == 400).all()
        part.result()
    assert (frame == 400).all()


def nothing_is_copied(cluster):
    column = np.ones((3000, 1), "f4")
    before = anonymous_bytes()
    result = cluster.matmul(column, column.T)
    result += 1
    with child_expecting(result, 2):
        assert result.min() == 2
        assert anonymous_bytes() - before < result.nbytes / 4


def forked_workers():
    with e2e.Place(1, 1) as place:
        service = Service(place)
        node = service.node("a")
        with gradwire.Cluster(service.socket) as cluster:
            writes_stay_private(cluster)
            inherited_memory_is_not_reused(cluster)
            empty_stays_shared(cluster)
            pending_results_arrive(cluster, node)
            nothing_is_copied(cluster)
            result = cluster.add(ONES, ONES)
        with child_expecting(result, 2):
            result += 1
        assert (result == 3).all()
        service.stop()


main(forked_workers)
