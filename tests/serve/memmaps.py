# SPDX-License-Identifier: MIT
"""Memmaps as operands and results of gradwire.Cluster. The values are small integers, so every result is exact."""
import itertools
import os
import re
import resource
import signal
import unittest
import warnings
from pathlib import Path
from types import SimpleNamespace

import numpy as np
from numpy.lib.format import open_memmap
from service import Service, e2e, main

# isort: split
import gradwire
import gradwire._matrices._values

rng = np.random.default_rng(1)
raises = unittest.TestCase().assertRaisesRegex
names = itertools.count()
warnings.simplefilter("error", RuntimeWarning)


def stored(place, *shape, dtype="f4", order="C", mode="r"):
    path = place.path / f"{next(names)}.npy"
    np.save(path, rng.integers(0 if "u" in dtype else -9, 9, shape).astype(dtype, order=order))
    return np.load(path, mmap_mode=mode)


def same(have, want):
    assert (have.dtype, have.shape) == (want.dtype, want.shape), (have.dtype, have.shape, want.dtype, want.shape)
    assert np.array_equal(have, want)


def connect(place, *words):
    """Starts a service with two nodes, to which even the smallest memmap goes as a file."""
    gradwire._matrices._values._FILE_BYTES = 1
    service = Service(place, "--distribute", *words)
    nodes = [service.node("a"), service.node("b")]
    return service, nodes, gradwire.Cluster(service.socket)


def layouts_and_types(place, cluster):
    x, fortran = stored(place, 300, 270), stored(place, 300, 270, order="F")
    unaligned = np.memmap(place.path / "raw", "f4", "w+", offset=5001, shape=(30, 20))
    unaligned[:] = x[:30, :20]
    for view in (x, fortran, x[100:130], x[:, 7:40], fortran[5:50, 9:30], x[::-9, ::-7], x[:, 3], np.asarray(x)[290:],
                 unaligned):
        same(cluster.matmul(view.T, view), view.T @ view)
        same(cluster.sub(view, np.array(view[0])), view - view[0])
        same(cluster.add(cluster.cache(view), view), view + view)
    stack = stored(place, 3, 1, 8, 9)[..., 2:7]
    same(cluster.matmul(stack, stack[:, 0].swapaxes(1, 2)), stack @ stack[:, 0].swapaxes(1, 2))
    for dtype in ("f2", "f8", "?", "i1", "u1", "i2", "u2", "i4", "u4", "i8", "u8", ">f2", ">f4", ">f8", ">i4"):
        other = stored(place, 270, 5, dtype=dtype)
        same(cluster.matmul(x[:9], other), x[:9] @ other)
    wide = rng.integers(0, 1 << 40, x.shape).astype("f8")
    same(cluster.average([x, wide, fortran, cluster.cache(x)], [1, 4, 2, 1]), (x + 2 * wide + fortran) / 4)


def results(place, cluster):
    a, b = stored(place, 270, 40), stored(place, 40, 260)
    for order in "CF":
        frame = stored(place, 280, 300, order=order, mode="r+")
        want, out = np.array(frame), frame[3:273, 20:280]
        want[3:273, 20:280] = a @ b
        assert cluster.matmul(a, b, out=out) is out
        same(np.load(frame.filename), want)
        term = stored(place, 270, 260, order=order)
        assert cluster.add_async(term, 1, out=out).result() is out
        same(out, term + 1)
    private = stored(place, 270, 260, mode="c")
    before = np.array(private)
    for out in (private, np.empty((270, 260), "f4"), np.empty((260, 270), "f4").T, cluster.empty((270, 260))):
        cluster.matmul(a, b, out=out)
        same(out, a @ b)
    same(np.load(private.filename), before)


def memmap_layouts():
    with e2e.Place(1, 1) as place:
        service, _, cluster = connect(place)
        for cluster.distribute in (False, True):
            layouts_and_types(place, cluster)
            results(place, cluster)
        for order in "CF":  # several slices, segments, and panels of a copy
            tall = stored(place, 9000, 130, dtype="i1", order=order)
            want = tall.T.astype("f8") @ tall[:, :3]
            same(cluster.matmul(tall.T, tall[:, :3], out=stored(place, 130, 3, dtype="f8", mode="r+")), want)
            same(cluster.cache(tall).T @ tall[:, :3], want)
        x = stored(place, 9, 9, mode="r+")
        for text, out in (("overlaps", x), ("overlaps", np.load(x.filename, mmap_mode="r+")), ("not list", []),
                          ("read-only", stored(place, 9, 9)), ("result is float32", np.empty((9, 9)))):
            raises(gradwire.InputError, text, cluster.matmul, x, x, out=out)
        column = np.broadcast_to(np.float32(1), (1 << 23, 1))
        raises(MemoryError, "open_memmap", cluster.matmul, column, column.T)
        # Zero strides make the result larger than any disk, and its file small.
        huge = np.lib.stride_tricks.as_strided(x, (len(column), len(column)), (0, 0))
        raises(gradwire.Error, "not enough disk space", cluster.matmul, column, column.T, out=huge)
        service.stop()


def memmaps_that_change():
    with e2e.Place(1, 1) as place:
        service, nodes, cluster = connect(place, "--check")
        descriptors = Path(f"/proc/{service.process.pid}/fd")
        idle_count = len(list(descriptors.iterdir()))
        replaced, deleted, private, shared = (stored(place, 40, 30, mode=mode) for mode in ("r", "r", "c", "r+"))
        os.replace(stored(place, 40, 30).filename, replaced.filename)
        os.unlink(deleted.filename)
        before, kept = np.array(shared), cluster.cache(shared)
        for _ in range(2):
            for x in (replaced, deleted, private, private[::-2, 1:], shared):
                same(cluster.matmul(x.T, x), x.T @ x)
            private[39, 1] += 1
            shared[39, 1] += 1
        os.truncate(shared.filename, 200)
        raises(gradwire.InputError, "its file has 200", cluster.add, shared, 1)
        same(kept.T @ kept, before.T @ before)
        kept.release()

        x, out = stored(place, 300, 300, mode="r+"), stored(place, 300, 300, mode="r+")
        want = x @ x
        for node in nodes:
            node.send_signal(signal.SIGSTOP)
        future = cluster.matmul_async(x, x, out=out)
        cluster.add_async(1, 1, distribute=False).result()  # requests are taken in order, so that one was accepted
        x += 1
        for node in nodes:
            node.send_signal(signal.SIGCONT)
        same(future.result(), want)
        e2e.wait_until(lambda: len(list(descriptors.iterdir())) <= idle_count, "closed files")

        resource.prlimit(service.process.pid, resource.RLIMIT_NOFILE, (128, 128))
        with unittest.TestCase().assertWarnsRegex(RuntimeWarning, "copied into memory.*Too many open files"):
            same(cluster.average(x[:128]), x[:128].mean(axis=0))
        limits = resource.prlimit(service.process.pid, resource.RLIMIT_FSIZE)
        resource.prlimit(service.process.pid, resource.RLIMIT_FSIZE, (100000, limits[1]))
        raises(gradwire.Error, "cannot write the result: File too large", cluster.add, x, x, out=out)
        resource.prlimit(service.process.pid, resource.RLIMIT_FSIZE, limits)
        assert "wrong node" not in service.stop()


def peak_bytes(pid):
    return int(re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) << 10


def memmaps_stay_on_disk():
    with e2e.Place(1, 1) as place:
        service = Service(place, "--standalone", 0, "--threads", 1)
        cluster = gradwire.Cluster(service.socket)
        x, out = (open_memmap(place.path / name, "w+", "f4", (8192, 4096)) for name in "xy")
        x[-1, -1] = 3
        private, ones = np.load(x.filename, mmap_mode="c"), np.ones(4096, "f4")
        os.unlink(x.filename)
        before = {pid: peak_bytes(pid) for pid in (os.getpid(), service.process.pid)}
        assert cluster.matmul(private[:, 1:], ones[1:]).sum() == 3
        assert (cluster.cache(x) @ ones.astype("f8")).sum() == 3
        assert cluster.sub(x, ones, out=out)[-1, -2:].tolist() == [-1, 2]
        growth = [peak_bytes(pid) - peak for pid, peak in before.items()]
        assert max(growth) < x.nbytes * 0.75, growth
        service.stop()


def reads_of(service):
    """Its system calls, and their bytes."""
    counts = dict(line.split(": ") for line in Path(f"/proc/{service.process.pid}/io").read_text().splitlines())
    return np.array([int(counts["syscr"]), int(counts["rchar"])])


def memmaps_in_long_runs():
    with e2e.Place(1, 1) as place:
        service = Service(place, "--standalone", 0, "--threads", 1)
        cluster = gradwire.Cluster(service.socket)

        def reads(operand, a, vectors, dtype="f4"):
            """Those of A x or of A'y, whichever has more."""
            counts = []
            for given, values in ((operand, a), (operand.T, a.T)):
                x = rng.integers(-3, 4, (values.shape[1], vectors)).astype(dtype)
                before = reads_of(service)
                same(cluster.matmul(given, x), values @ x)
                counts.append(reads_of(service) - before)
            return np.max(counts, axis=0)

        tall, wide = stored(place, 1100, 4000), stored(place, 130, 20000)
        for a, vectors, dtype in ((tall, 1, "f4"), (tall, 30, "f4"), (tall, 2, "f8"), (tall[3:, 100:], 1, "f4"),
                                  (wide, 1, "f4"), (wide, 128, "f4"), (stored(place, 4000, 1100, order="F"), 3, "f4"),
                                  (stored(place, 300, 20000, dtype="i1"), 1, "f4")):
            calls, read_len = reads(a, a, vectors, dtype)
            assert calls < a.nbytes / 8192 and read_len < 1.1 * a.nbytes, (a.shape, vectors, calls, read_len)
        kept = cluster.cache(tall)
        assert reads(kept, tall, 1)[1] < tall.nbytes / 100 and reads(kept, tall, 30)[1] < tall.nbytes / 100

        # Under a limit on the address space, the copy is read like any other file.
        resource.prlimit(service.process.pid, resource.RLIMIT_AS, (1 << 46, 1 << 46))
        calls, read_len = reads(cluster.cache(tall), tall, 1)
        assert calls < tall.nbytes / 65536 and read_len >= tall.nbytes, (calls, read_len)
        service.stop()


def panels_for_nodes_in_long_runs():
    with e2e.Place(1, 1) as place:
        service = Service(place, "--standalone", 1, "--threads", 1, "--distribute")
        cluster = gradwire.Cluster(service.socket)
        # It has enough rows for tiles of several slices, and more tiles than there are strips.
        a = open_memmap(place.path / "a.npy", "w+", "i1", (1 << 15, 2048))
        a[::999, ::7] = 1
        before = reads_of(service)
        same(cluster.matmul(a, np.ones((2048, 7), "f4"))[:, 0], a.sum(axis=1, dtype="i2").astype("f4"))
        calls, read_len = reads_of(service) - before
        assert calls < len(a) and read_len < 1.2 * a.nbytes, (calls, read_len)

        b = stored(place, 1000, 3000)
        kept = cluster.cache(b)
        before = reads_of(service)
        same(kept @ np.ones(3000, "f4"), b.sum(axis=1))
        assert (reads_of(service) - before)[1] < b.nbytes / 10
        service.stop()


def nodes_read_in_long_runs():
    """The node has the file, and the service reads it too, to verify the node's panels."""
    with e2e.Place(1, 1) as place:
        service = Service(place, "--distribute", "--threads", 1)
        node = SimpleNamespace(process=service.node("a", "--threads", 1))
        cluster = gradwire.Cluster(service.socket)
        for dtype, is_fortran, vectors in (("f4", False, 1), ("f8", True, 6), ("i1", False, 2)):
            values = rng.integers(-9, 9, (300, 9000)).astype(dtype)
            path = place.path / f"{dtype}.npy"
            np.save(path, values.T if is_fortran else values)
            a = np.load(path, mmap_mode="r")
            for view in (a, a.T):
                x = rng.integers(-3, 4, (view.shape[1], vectors)).astype("f8")
                before = reads_of(node), reads_of(service)
                same(cluster.matmul(view, x), view @ x)
                (calls, read_len), (own_calls, _) = reads_of(node) - before[0], reads_of(service) - before[1]
                assert read_len >= a.nbytes and max(calls, own_calls) < a.size / 1500, (dtype, calls, own_calls)
        service.stop()


def memmaps_that_shrink():
    with e2e.Place(1, 1) as place:
        service, _, cluster = connect(place)
        for is_transposed, vectors in itertools.product((False, True), (1, 30)):
            sparse = open_memmap(place.path / "sparse.npy", "w+", "f4", (1 << 18, 1 << 15))
            a = sparse.T if is_transposed else sparse
            before = reads_of(service)
            future = cluster.matmul_async(a, np.ones((a.shape[1], vectors), "f4"), distribute=False)
            e2e.wait_until(lambda start=before: (reads_of(service) - start)[1] > 1 << 20, "the first reads")
            os.truncate(sparse.filename, 200)
            raises(gradwire.InputError, "its file has become shorter", future.result)

        # To a mapping, a copy that has shrunk is the same as a disk that fails.
        x, ones = stored(place, 600, 2000), np.ones(2000, "f4")
        kept, spared = cluster.cache(x), cluster.cache(x[1:])
        copy, = (path for path in Path(f"/proc/{service.process.pid}/fd").iterdir() if path.stat().st_size == x.nbytes)
        os.truncate(copy, 1 << 20)
        raises(gradwire.Error, "cached copy has become unreadable", cluster.matmul, kept, ones, distribute=False)
        for cluster.distribute in (False, True):
            raises(gradwire.InputError, "its file has become shorter", cluster.matmul, kept, ones)
            same(spared @ ones, x[1:] @ ones)
        kept.release()
        same(cluster.matmul(cluster.cache(x), ones, distribute=False), x @ ones)
        service.stop()


main(memmap_layouts, memmaps_that_change, memmaps_stay_on_disk, memmaps_in_long_runs, memmaps_that_shrink,
     panels_for_nodes_in_long_runs, nodes_read_in_long_runs)
