# SPDX-License-Identifier: MIT
"""Cached matrices in SciPy's solvers, against NumPy's direct methods; and the operands of other libraries."""
import functools
import itertools
import operator
import unittest
from pathlib import Path

import numpy as np
import pandas as pd
import scipy.sparse
import torch
from scipy.sparse import linalg
from service import Service, e2e, main

# isort: split
import gradwire

rng = np.random.default_rng(1)
raises = unittest.TestCase().assertRaisesRegex


def close(have, want, tolerance):
    assert have.shape == want.shape and np.abs(have - want).max() <= tolerance * np.abs(want).max(), have - want


def solve(cluster, dtype):
    """With float64 vectors, a float32 matrix must reach a precision that float32 arithmetic cannot."""
    a, b = rng.standard_normal((300, 20)).astype(dtype), rng.standard_normal(300)
    gram = a.T @ a
    kept, kept_gram = cluster.cache(a), cluster.cache(gram)
    a, gram = a.astype("f8"), gram.astype("f8")
    for solver in (linalg.lsqr, linalg.lsmr):
        close(solver(kept, b, atol=1e-14, btol=1e-14)[0], np.linalg.lstsq(a, b, rcond=None)[0], 1e-10)
        assert cluster.last_report.remote_blocks > 0 and cluster.last_report.bytes_sent <= b.nbytes
    close(linalg.cg(kept_gram, b[:20], rtol=1e-13)[0], np.linalg.solve(gram, b[:20]), 1e-10)
    tolerance = 1000 * np.finfo(dtype).eps
    for matrix in (kept, kept.T):
        close(np.sort(linalg.svds(matrix, 3, v0=b[:20])[1]), np.linalg.svd(a)[1][2::-1], tolerance)
    close(linalg.eigsh(kept_gram, 3, v0=b[:20])[0], np.linalg.eigvalsh(gram)[-3:], tolerance)
    wrapped = linalg.aslinearoperator(kept)
    assert (wrapped.shape, wrapped.dtype) == (a.shape, dtype)
    close(wrapped.T @ (wrapped @ gram), a.T @ a @ gram, 1e-12)


def spellings(cluster):
    a, v, out = rng.standard_normal((3, 3)), rng.standard_normal(3), np.empty(3)
    kept = cluster.cache(a)
    assert np.matmul(kept, v, out=out) is out
    for found in (out, kept.dot(v), np.matmul(kept, v), np.matmul(v, kept.T), v @ kept.T):
        close(found, a @ v, 1e-12)
    for call in ((operator.matmul, pd.DataFrame(a), kept), (kept.dot, np.ones((3, 3, 3)))):
        raises(gradwire.InputError, "A @ v", *call)
    raises(TypeError, "A @ v", np.multiply, v, kept)


def scipy_solvers():
    with e2e.Place(1, 1) as place:
        service = Service(place, "--distribute", "--standalone", 1)
        cluster = gradwire.Cluster(service.socket)
        for dtype in ("f4", "f8"):
            solve(cluster, dtype)
        spellings(cluster)
        eye = np.eye(3)
        kept = cluster.cache(torch.eye(3))
        for text, value in (("sparse", scipy.sparse.csr_matrix(eye)), ("sparse", scipy.sparse.dok_array(eye)),
                            ("sparse", torch.eye(3).to_sparse()), ("complex", (torch.eye(3) * 1j).conj())):
            for call in ((cluster.matmul, eye, value), (cluster.add, value, eye), (cluster.cache, value),
                         (cluster.average, value), (operator.matmul, kept, value), (operator.matmul, value, kept)):
                raises(gradwire.InputError, text, *call)
        service.stop()


def randomized_singular_values(a, count):
    basis = np.random.default_rng(2).standard_normal((a.shape[1], count + 20), "f4")
    for _ in range(3):
        basis = np.linalg.qr(a.T @ (a @ basis))[0]
    left = np.linalg.qr(a @ basis)[0]
    return np.linalg.svd(a.T @ left, compute_uv=False)[:count]


def resident_pages(process):
    return int(Path(f"/proc/{process.pid}/statm").read_text().split()[1])


def with_a_death(cluster, kept, nodes):
    """An operator that kills a node during its fourth product. The one with the most memory has a band."""
    calls = itertools.count(1)

    def times(matrix, vectors):
        future = cluster.matmul_async(matrix, vectors)
        if next(calls) == 4:
            victim = max(nodes, key=resident_pages)
            victim.kill()
            nodes.remove(victim)
        result = future.result()
        assert cluster.last_report.remote_blocks == cluster.last_report.blocks
        return result

    forward, backward = functools.partial(times, kept), functools.partial(times, kept.T)
    return linalg.LinearOperator(kept.shape, forward, backward, forward, kept.dtype, backward)


def solvers_on_eight_nodes():
    """Each solver loses a different node, and a new one has joined before the next."""
    with e2e.Place(1, 1) as place:
        rows, columns, rank = 6000, 1500, 12
        signal = rng.standard_normal((rows, rank)) * np.linspace(3, 1, rank) @ rng.standard_normal((rank, columns))
        np.save(place.path / "a.npy", (signal + 3 * rng.standard_normal((rows, columns))).astype("f4"))
        a, b = np.load(place.path / "a.npy", mmap_mode="r"), rng.standard_normal(rows)
        service = Service(place, "--distribute")
        throttle = ("--threads", 1, "--cpu-limit", 20, "--impair", "rate=200mbit")
        nodes = [service.node(f"n{i}", *throttle) for i in range(8)]
        cluster = gradwire.Cluster(service.socket)
        kept = cluster.cache(a)
        solvers = [(lambda m: np.sort(linalg.svds(m, 5, v0=b[:columns].astype("f4"))[1]), 1e-5),
                   (lambda m: linalg.lsqr(m, b, atol=1e-10, btol=1e-10)[0], 1e-7),
                   (lambda m: randomized_singular_values(m, 5)[::-1], 1e-5)]
        wide = a.astype("f8")
        values = np.sort(linalg.svds(wide, 5, v0=b[:columns])[1])
        expected = [values, linalg.lsqr(wide, b, atol=1e-10, btol=1e-10)[0], values]
        for i, (solver, tolerance) in enumerate(solvers):
            close(solver(with_a_death(cluster, kept, nodes)), expected[i], tolerance)
            assert len(nodes) == 7
            nodes.append(service.node(f"n{8 + i}", *throttle))
        close(solvers[0][0](kept), values, 1e-5)
        service.stop()


main(scipy_solvers, solvers_on_eight_nodes)
