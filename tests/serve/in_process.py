# SPDX-License-Identifier: MIT
"""gradwire.matmul, gradwire.average and gradwire.nearest, which compute in the caller's process."""

import collections
import ctypes
import itertools
import multiprocessing
import os
import resource
import signal
import subprocess
import sys
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import numpy as np
from service import Service, e2e, main

# isort: split
import gradwire

expect = unittest.TestCase()
rng = np.random.default_rng(1)
same = np.testing.assert_array_equal


def integers(shape, dtype="f4"):
    """Their sums are exact in any order."""
    return rng.integers(-9, 10, shape).astype(dtype)


def has_children():
    return any(path.read_text() for path in Path("/proc/self/task").glob("*/children"))


def thread_count():
    return len(os.listdir("/proc/self/task"))


def thin_shapes():
    """Every kernel, with its edges, in each orientation. The test runs once for each instruction set."""
    sides, depths = (1, 2, 3, 5, 8, 9, 17, 33, 70, 131, 530), (1, 7, 37, 270, 1100)
    for dtype, m, n in itertools.product(("f4", "f8"), sides, sides):
        for orders in itertools.product("CF", repeat=2):
            k = rng.choice(depths)
            a, b = integers((m, k), dtype), integers((k, n), dtype)
            same(gradwire.matmul(a.copy(orders[0]), b.copy(orders[1])), a @ b, f"{m} {n} {k} {orders}")
        same(gradwire.matmul(b.T, b), b.T @ b)
    for left, right in (
        ((40000,), (40000,)),
        ((3, 20000), (20000, 2)),
        ((75,), (75, 9001)),
        ((500, 3, 3), (500, 3, 3)),
        ((9, 40), (7, 40, 1)),
    ):
        a, b = integers(left), integers(right)
        same(gradwire.matmul(a, b), a @ b)
    for dtype, vectors in itertools.product(("f4", "f8"), (1, 3)):
        a, b = integers((75, 9001), dtype).T, integers((75, vectors), dtype)
        same(gradwire.matmul(a, b), a @ b)
    a, b = np.ones((20, 21), "f4"), np.ones((21, 3), "f4")
    a[4, 0], a[7] = np.inf, 1e-42
    same(gradwire.matmul(a, b), a @ b, "an infinity stays in its row, and denormals are kept")


def bits_of_the_command():
    """Few vectors have other tiles in this process. 16,899 rows leave the command a last tile of only 3."""
    shapes = [(64, 64, 64), (600, 40, 1100), (30, 30, 40000), (1030, 700, 600), (1300, 1, 1500), (1, 1300, 1501)]
    shapes += [(1300, 5, 1500), (16899, 4, 520)]
    cases = [(shape, False) for shape in shapes] + [((1300, 1, 1501), True), ((2100, 3, 600), True)]
    with e2e.Place(1, 1) as place, gradwire.Cluster.start(threads=3) as three, gradwire.Cluster.start(threads=1) as one:
        for number, ((m, n, k), transposes) in enumerate(cases):
            stored, b = rng.random((k, m) if transposes else (m, k), "f4") - 0.5, rng.random((k, n), "f4") - 0.5
            paths = [place.path / f"{name}{number}.npy" for name in "abc"]
            np.save(paths[0], stored)
            np.save(paths[1], b)
            options = ["--transpose-a"] if transposes else []
            e2e.finish(place.coordinator("matmul", *paths[:2], "-o", paths[2], "--standalone", 2, *options))
            wider = np.pad(stored, ((0, 0), (0, 3)))
            expected = np.load(paths[2])
            mapped = [np.load(path, mmap_mode="r") for path in paths[:2]]
            for left, right in ((stored, b), (wider[:, :-3], b), mapped):
                for multiply in (gradwire.matmul, one.matmul, three.matmul):
                    same(multiply(left.T if transposes else left, right), expected, f"{m} {n} {k}")
            for path in paths:
                path.unlink()


def few_rows():
    """A third of the rows is too few for that kernel, and goes through the filter."""
    for metric, dtype, (n, k, top) in itertools.product(
        ("cosine", "dot", "euclidean"), ("f4", "f8"), ((16, 8, 1), (5, 53, 5), (40, 17, 3))
    ):
        a, b = rng.standard_normal((150, k)).astype(dtype), rng.standard_normal((n, k)).astype(dtype)
        b[3], a[9] = b[1], b[1]
        found = gradwire.nearest(a, b, top=top, metric=metric)
        filtered = [gradwire.nearest(part, b, top=top, metric=metric) for part in np.split(a, 3)]
        same(found.indices, np.concatenate([part.indices for part in filtered]))
        same(found.scores, np.concatenate([part.scores for part in filtered]))
    a, b = integers((9000, 4)), integers((16, 4))
    distances = np.sqrt(((a[:, None].astype("f8") - b) ** 2).sum(axis=2))
    found = gradwire.nearest(a, b, top=2, metric="euclidean")
    same(found.indices, np.argsort(distances, kind="stable")[:, :2])
    same(found.scores, np.sort(distances)[:, :2])
    near = gradwire.nearest(a, b, top=2, within=6, metric="euclidean")
    same(near.indices, np.where(found.scores <= 6, found.indices, -1))
    a[77, 2] = np.nan
    expect.assertRaisesRegex(gradwire.InputError, r"a\[77, 2\] is nan", gradwire.nearest, a, b, top=1, metric="dot")


def bad_values_among_few_rows():
    """Their scores reveal them."""
    b = integers((16, 20))
    b[:, 2] = 0
    for metric, top, rows, value in itertools.product(
        ("cosine", "dot", "euclidean"), (1, 3), (100, 9000), (np.nan, np.inf, -np.inf)
    ):
        for row in (40, rows - 1):
            a = integers((rows, 20))
            a[row, 2] = value
            message = rf"a\[{row}, 2\] is {value}"
            expect.assertRaisesRegex(gradwire.InputError, message, gradwire.nearest, a, b, top=top, metric=metric)


def bad_values_for_few_queries():
    """The tiles reveal them, and the zero rows. Rows far from the origin take a different method."""
    for metric, (m, n, top), (dtype, offset) in itertools.product(
        ("cosine", "dot", "euclidean"),
        ((1, 50, 3), (9, 9000, 1), (2, 9000, 600)),
        (("f4", 0), ("f2", 0), ("f4", 1000)),
    ):
        a, b = integers((m, 33), dtype) + offset, integers((n, 33), dtype) + offset
        for row, value in ((0, np.inf), (n // 2, -np.inf), (n - 1, np.nan)):
            bad = b.copy()
            bad[row, 32] = value
            message = rf"b\[{row}, 32\] is {value}"
            expect.assertRaisesRegex(gradwire.InputError, message, gradwire.nearest, a, bad, top=top, metric=metric)
        b[n - 2] = 0
        with expect.assertWarnsRegex(RuntimeWarning, rf"1 in b \(the first is row {n - 2}\)"):
            gradwire.nearest(a, b, top=top)
        products = a.astype("f8") @ b.astype("f8").T
        same(gradwire.nearest(a, b, top=top, metric="dot").indices, np.argsort(-products, kind="stable")[:, :top])


def refused_search_keeps_out():
    a, b = integers((9000, 20)), integers((16, 20))
    with e2e.Place(1, 1) as place, gradwire.Cluster(Service(place, "--standalone", 0).socket) as cluster:
        for nearest in (gradwire.nearest, cluster.nearest):
            a[-1, 2] = 0
            earlier = nearest(-a, b, top=1, metric="dot")
            expected = [array.copy() for array in earlier]
            a[-1, 2] = np.nan
            with expect.assertRaisesRegex(gradwire.InputError, r"a\[8999, 2\] is nan"):
                nearest(a, b, top=1, metric="dot", out=earlier)
            same(earlier, expected)
            for rows in (50, 9000):
                query, corpus = integers((1, 40)), integers((rows, 40))
                earlier = nearest(-query, corpus, top=1)
                expected = [array.copy() for array in earlier]
                corpus[-1, 2] = np.nan
                with expect.assertRaisesRegex(gradwire.InputError, rf"b\[{rows - 1}, 2\] is nan"):
                    nearest(query, corpus, top=1, out=earlier)
                same(earlier, expected)


def best_of_few_rows():
    """Float32 cannot order the near ties. A search for two matches scores every pair in float64."""
    places = ((1, 0), (1, 1e4), (1e-22, 0), (1e-41, 0), (1e19, 0), (1e37, 0))
    for metric, (scale, offset), (n, k), gap in itertools.product(
        ("cosine", "dot", "euclidean"), places, ((16, 128), (7, 19), (40, 33)), (0, 1e-7, 1e-5, 1)
    ):
        a, b = rng.standard_normal((650, k)), rng.standard_normal((n, k))
        b[5] = b[2] + gap * rng.standard_normal(k)
        a[::50] = (b[0] + b[1]) / 2
        a[300:340] *= 1e18 if scale <= 1 else 1e-18
        a, b = ((rows * scale + offset).astype("f4") for rows in (a, b))
        one, two = (gradwire.nearest(a, b, top=top, metric=metric) for top in (1, 2))
        same(one.indices, two.indices[:, :1], f"{metric} {scale} {offset} {n} {gap}")
        same(one.scores, two.scores[:, :1])


def no_copy_and_no_process():
    gradwire.matmul([1.0], [1.0])
    a, x = np.ones((4096, 8192), "f4"), np.ones(8192, "f4")
    before_kib = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    assert (gradwire.matmul(a, x) == 8192).all()
    assert (gradwire.matmul(a[:, :8000], x[:8000]) == 8000).all()
    assert (gradwire.average(a.reshape(64, -1)) == 1).all()
    assert (gradwire.nearest(a.reshape(-1, 128), a[:2, :128], top=1).indices == 0).all()
    grown = (resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - before_kib) << 10
    assert grown < a.nbytes / 3, grown
    assert not has_children()
    unaligned = np.ones(4 * 12 + 1, "u1")[1:].view("f4").reshape(3, 4)
    unaligned[...] = integers((3, 4))
    same(gradwire.matmul(unaligned, unaligned.T), unaligned @ unaligned.T)
    same(gradwire.average([unaligned, unaligned]), unaligned)


def other_blas_is_left_alone():
    """The system's OpenBLAS is loaded first and globally, as by conda's PyTorch."""
    os.environ["OPENBLAS_NUM_THREADS"] = "2"
    theirs = ctypes.CDLL("libopenblas.so.0", os.RTLD_GLOBAL)
    theirs.openblas_set_num_threads(2)
    a = integers((600, 600))
    same(gradwire.matmul(a, a.T.copy().T), a @ a)
    assert theirs.openblas_get_num_threads() == 2
    assert subprocess.check_output(["printenv", "OPENBLAS_NUM_THREADS"]) == b"2\n"


def check_product(factor):
    """It does not call NumPy's BLAS, whose locks a fork in a different thread would copy."""
    a = np.full((600, 600), factor, "f4")
    assert (gradwire.matmul(a, a + 1) == 600 * factor * (factor + 1)).all()


def threads_and_forks():
    before = thread_count()
    os.environ["OMP_NUM_THREADS"] = "1"
    check_product(1)
    assert thread_count() == before
    del os.environ["OMP_NUM_THREADS"]
    check_product(1)
    assert thread_count() > before or len(os.sched_getaffinity(0)) == 1
    with ThreadPoolExecutor(4) as threads:
        busy = threads.map(check_product, range(24))
        for _ in range(3):
            with multiprocessing.get_context("fork").Pool(2) as pool:
                pool.map_async(check_product, range(4)).get(e2e.PATIENCE)
        list(busy)


def small_stack():
    rows = integers((300, 300))
    threading.stack_size(64 << 10)  # Sorting many matches needs more, as do products of bytes.
    with ThreadPoolExecutor(1) as thread:
        same(thread.submit(gradwire.nearest, rows, top=299).result(), gradwire.nearest(rows, top=299))
        same(thread.submit(gradwire.matmul, rows.astype("i1"), rows.astype("i1")).result(), rows @ rows)


def fork_during_the_first_use():
    is_importing, may_finish = threading.Event(), threading.Event()

    def hold_the_import(event, arguments):
        if event == "import" and arguments[0] == "gradwire._matrices._in_process":
            is_importing.set()
            may_finish.wait(e2e.PATIENCE)

    sys.addaudithook(hold_the_import)
    with ThreadPoolExecutor(1) as threads:
        first = threads.submit(check_product, 1)
        assert is_importing.wait(e2e.PATIENCE)
        with multiprocessing.get_context("fork").Pool(1) as pool:
            may_finish.set()
            with expect.assertRaisesRegex(gradwire.Error, "forked while a different thread"):
                pool.apply_async(check_product, [2]).get(e2e.PATIENCE)
        first.result()
    with multiprocessing.get_context("fork").Pool(1) as pool:
        pool.apply_async(check_product, [2]).get(e2e.PATIENCE)


def ctrl_c():
    """The thread that sends it runs only because the call has released the GIL."""

    def interrupt_when_busy(start):
        e2e.wait_until(lambda: time.process_time() > start + 0.2, "the call computes")
        os.kill(os.getpid(), signal.SIGINT)

    signal.signal(signal.SIGINT, signal.default_int_handler)
    endless = np.broadcast_to(np.ones(2048, "f4"), (1 << 30, 2048))
    rows = rng.random((600_000, 32), "f4")
    for call in (lambda: gradwire.matmul(endless.T, endless), lambda: gradwire.nearest(rows, top=1)):
        thread = threading.Thread(target=interrupt_when_busy, args=[time.process_time()])
        thread.start()
        expect.assertRaises(KeyboardInterrupt, call)
        thread.join()
        check_product(2)


def whole_models():
    def new_model():
        layers = [rng.standard_normal((8, 4), "f4").T, (rng.standard_normal(4, "f4"), rng.standard_normal(3))]
        return {"layers": layers, "steps": rng.integers(0, 9, 2), "empty": np.ones((0, 2), "f4")}

    def entries(model):
        return [model["layers"][0], *model["layers"][1], model["steps"], model["empty"]]

    models, weights = [new_model() for _ in range(3)], [1, 2, 3]
    models[1] = dict(reversed(models[1].items()))
    assert gradwire.average([collections.Counter(a=2), collections.Counter(a=4)]) == {"a": 3}
    local = gradwire.average(models, weights)
    assert list(local) == list(models[0]) and type(local["layers"][1]) is tuple
    for mean, *terms in zip(*map(entries, [local, *models]), strict=True):
        expected = sum(weight * term.astype("f8") for weight, term in zip(weights, terms, strict=True)) / 6
        np.testing.assert_allclose(mean, expected, rtol=1e-6)
        assert mean.dtype == ("f4" if terms[0].dtype == "f4" else "f8")
    with e2e.Place(1, 1) as place:
        service = Service(place, "--standalone", 1)
        with gradwire.Cluster(service.socket, distribute=True) as cluster:
            for remote in (cluster.average_async(models, weights).result(), cluster.average(models, weights)):
                for mean, expected in zip(entries(remote), entries(local), strict=True):
                    same(mean, expected, strict=True)
            assert cluster.last_report.remote_blocks == 1 and cluster.last_report.block_columns == 8 * 4 + 4
            for average in (gradwire.average, cluster.average):
                for copies, text in (
                    ([np.ones(10), np.ones((10, 1))], r"shape \(10, 1\) in operand 1"),
                    ([[np.ones(10)], [np.ones((10, 1))]], r"entry \[0\] has the shape \(10, 1\) in model 1"),
                    ([{"w": 1.0}, {"v": 1.0}], r"entry \['w'\] is missing in model 1"),
                    ([{"w": "text"}] * 2, r"entry \['w'\]: expected real"),
                    (models[0], "not one dict"),
                    ([], "at least one"),
                ):
                    expect.assertRaisesRegex(gradwire.InputError, text, average, copies)
                expect.assertRaisesRegex(gradwire.InputError, "other than 0", average, models, [1, 1, -2])
                expect.assertRaisesRegex(gradwire.InputError, "out is for", average, models, out=np.ones(3))
        service.stop()


def entries_of_any_layout():
    """Only the last model has the unusual entry."""
    first, last = integers((6, 4)), integers((6, 4))
    read_only = last.copy()
    read_only.flags.writeable = False
    unaligned = np.frombuffer(bytearray(b"0" + last.tobytes()), "f4", offset=1).reshape(6, 4)
    forms = [last, read_only, unaligned, np.asfortranarray(last), last.repeat(2, axis=1)[:, ::2], last.tolist()]
    forms += [last.astype(dtype) for dtype in (">f4", "f8", "f2", "i4")]
    means = gradwire.average([dict.fromkeys(range(len(forms)), first), dict(enumerate(forms))], [1, 3])
    same(list(means.values()), [(first + 3 * last) / 4] * len(forms))
    with expect.assertRaisesRegex(gradwire.InputError, r"entry \['v'\] has the shape \(6, 4\) in model 1"):
        gradwire.average([{"w": first}, {"w": last, "v": last}])
    with expect.assertRaisesRegex(gradwire.InputError, "masked"):
        gradwire.average([{"w": first}, {"w": np.ma.masked_less(last, 0)}])

    with gradwire.Cluster.start(threads=1) as cluster:
        for form in forms:
            same(cluster.add(first, form), first + last)
            same(cluster.sub(first, form), first - last)

    # The means of a large model lie in one allocation.
    entries = [((3,), "f4"), ((700, 1001), "f8"), ((), "f4"), ((0, 2), "f4"), ((5,), "i4"), ((7, 1), "f8")]
    models = [[np.asarray(integers(*entry)) for entry in entries] for _ in range(2)]
    for mean, a, b in zip(gradwire.average(models, [1, 3]), *models, strict=True):
        same(mean, (a + 3 * b) / 4)
        assert (mean.shape, mean.dtype) == (a.shape, "f8" if a.dtype.kind == "i" else a.dtype)
        assert mean.flags.carray


def numpy_functions_and_restarts():
    a, x, stack = integers((30, 20)), integers(20), integers((2, 3, 4))
    with e2e.Place(1, 1) as place:
        service = Service(place, "--standalone", 0)
        with gradwire.Cluster(service.socket) as cluster:
            kept = cluster.cache(a)
            for product in (np.dot(kept, x), kept.dot(x), np.dot(x, np.transpose(kept)), np.dot(x, kept.transpose())):
                same(product, a @ x)
            same(np.dot(kept, x, out=np.empty(30, "f4")), a @ x)
            assert np.shape(kept) == a.shape
            expect.assertRaisesRegex(gradwire.InputError, r"instead of `v.dot\(A\)`, write `v @ A`", x.dot, kept.T)
            for axes in (None, (1, 0, -1)):
                same(cluster.add(np.transpose(cluster.cache(stack), axes), 0), np.transpose(stack, axes))
            expect.assertRaisesRegex(gradwire.InputError, "cannot transpose", np.transpose, kept, (0, 0))

            service.stop()
            expect.assertRaisesRegex(gradwire.PeerError, "cannot connect", cluster.matmul, a, x)
            service = Service(place, "--standalone", 0)
            with expect.assertWarnsRegex(
                RuntimeWarning, r"restarted.*gone: Cached\(shape=\(30, 20\), dtype=float32\);"
            ):
                same(cluster.matmul(a, x), a @ x)
            fresh = cluster.cache(2 * a)  # It gets the number that the lost one had.
            expect.assertRaisesRegex(gradwire.PeerError, r"Cached\(shape=\(30, 20\).* is gone", np.dot, kept, x)
            kept.release()
            same(fresh @ x, 2 * a @ x)
        expect.assertRaisesRegex(gradwire.PeerError, "closed", cluster.matmul, a, x)
        service.stop()


def thin_shapes_with_each_kernel():
    flags = Path("/proc/cpuinfo").read_text().split()
    kernels = [kernel for kernel, flag in (("Haswell", "avx2"), ("SkylakeX", "avx512vl")) if flag in flags]
    for kernel in kernels or [""]:
        variables = os.environ | {"OPENBLAS_CORETYPE": kernel, "OMP_NUM_THREADS": "1"}
        subprocess.run([sys.executable, "-B", __file__, "thin_shapes"], env=variables, check=True)


if __name__ == "__main__":
    main(
        thin_shapes,
        thin_shapes_with_each_kernel,
        bits_of_the_command,
        few_rows,
        bad_values_among_few_rows,
        bad_values_for_few_queries,
        refused_search_keeps_out,
        best_of_few_rows,
        no_copy_and_no_process,
        other_blas_is_left_alone,
        threads_and_forks,
        small_stack,
        fork_during_the_first_use,
        ctrl_c,
        whole_models,
        entries_of_any_layout,
        numpy_functions_and_restarts,
    )
