# SPDX-License-Identifier: MIT
"""The ranks of one host of all_reduce.py: DIRECTORY HOST. Under mpirun, one rank: DIRECTORY.

Each reads the job from DIRECTORY/job, and writes DIRECTORY/RANK.json.
"""
import contextlib
import ctypes
import functools
import json
import multiprocessing
import os
import statistics
import sys
import time
from collections.abc import Callable
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

Values = NDArray[np.float32]
Call = Callable[[], object]
Library = Callable[[Values], Call]  # prepares the in-place sum of an array

WIRED_WARMUP, WIRED_CALLS, WIRED_SHAPE = 2, 9, (6400, 1024)  # 25 MiB
SHAPED_WARMUP, SHAPED_CALLS = 2, 5
# Every sum of two ranks doubles the values. They start so small that 230 sums stay exact.
PATTERN = np.ldexp(np.arange(1, 65522, dtype=np.float32), -125)


def pieces(values: Values) -> list[Values]:
    return np.split(values, range(PATTERN.size, values.size, PATTERN.size))


def milliseconds(call: Call) -> float:
    start = time.perf_counter()
    call()
    return 1000 * (time.perf_counter() - start)


def gradient_like(rank: int) -> Values:
    """Normal values, with a scale for each row."""
    random = np.random.default_rng(rank)
    scales = random.random((WIRED_SHAPE[0], 1), np.float32)
    return (random.standard_normal(WIRED_SHAPE, np.float32) * scales).ravel()


def sent_bytes() -> int:
    """On all links of this host."""
    lines = Path("/proc/self/net/dev").read_text().splitlines()
    return sum(int(line.partition(":")[2].split()[8]) for line in lines if line.strip().startswith("link"))


def wired_figures(prepare: Call, call: Call) -> dict[str, object]:
    times, lengths = [], []
    for _ in range(WIRED_WARMUP + WIRED_CALLS):
        prepare()
        before = sent_bytes()
        times.append(milliseconds(call))
        lengths.append(sent_bytes() - before)
    return {"ms": statistics.median(times[WIRED_WARMUP:]), "sent_mb": statistics.median(lengths[WIRED_WARMUP:]) / 1e6}


class Rank:
    def __init__(self, directory: Path, rank: int) -> None:
        self.directory, self.rank = directory, rank
        self.job = json.loads((self.directory / "job").read_text())
        self.ranks = self.job["ranks"]
        self.cleanup = contextlib.ExitStack()

    def libgradwire(self) -> Library:
        import gradwire
        group = self.cleanup.enter_context(gradwire.Group(self.rank, self.ranks, f"{self.job['host']}:7171"))
        return lambda values: functools.partial(group.all_reduce, values)

    def torch_backend(self) -> Library:
        import torch
        if self.job["library"] == "gradwire":
            import gradwire.torch  # noqa: F401 (registers the backend)
        torch.distributed.init_process_group(self.job["library"], (self.directory / "store").as_uri(), rank=self.rank,
                                             world_size=self.ranks)
        self.cleanup.callback(torch.distributed.destroy_process_group)
        calls_count = self.job.get("calls_per_vector", 1)
        if calls_count == 1:
            return lambda values: functools.partial(torch.distributed.all_reduce, torch.from_numpy(values))

        def sum_together(parts: tuple[torch.Tensor, ...]) -> None:
            for work in [torch.distributed.all_reduce(part, async_op=True) for part in parts]:
                work.wait()

        return lambda values: functools.partial(sum_together, torch.from_numpy(values).chunk(calls_count))

    def mpi(self) -> Library:
        mpi = ctypes.CDLL("libmpi.so.40", ctypes.RTLD_GLOBAL)
        mpi.MPI_Init(None, None)
        self.cleanup.callback(mpi.MPI_Finalize)
        in_place = ctypes.c_void_p(1)
        return lambda values: functools.partial(mpi.MPI_Allreduce, in_place, ctypes.c_void_p(values.ctypes.data),
                                                values.size, mpi.ompi_mpi_float, mpi.ompi_mpi_op_sum,
                                                mpi.ompi_mpi_comm_world)

    def loss(self, library: Library) -> list[float]:
        """The values are random, because packing would shrink a vector of equal ones to almost nothing."""
        inputs = np.random.default_rng(0).standard_normal((self.ranks, self.job["bytes"] // 4), np.float32)
        values, total = np.empty_like(inputs[0]), inputs.sum(axis=0)
        all_reduce, times = library(values), []
        for call in range(self.job["warmup"] + self.job["calls"]):
            np.multiply(inputs[self.rank], call + 1, out=values)
            if self.job["pause_s"]:
                time.sleep(self.job["pause_s"])
            times.append(milliseconds(all_reduce))
            if not np.allclose(values[::256] / (call + 1), total[::256], atol=1e-4):
                sys.exit(f"rank {self.rank}: wrong sum in call {call}")
        return times[self.job["warmup"]:]

    def sweep_size(self, library: Library, values: Values, calls: int) -> dict[str, float]:
        """Nothing runs between the calls. An error in any of them carries over to the final values."""
        for piece in pieces(values):
            np.multiply(PATTERN[:piece.size], self.rank + 1, out=piece)
        all_reduce, warmup = library(values), 1 + calls // 10
        for _ in range(warmup):
            all_reduce()
        start = time.process_time()
        times = [milliseconds(all_reduce) for _ in range(calls)]
        cpu_s = time.process_time() - start
        expected = np.ldexp(3 * PATTERN, warmup + calls - 1)
        if not all(np.array_equal(piece, expected[:piece.size]) for piece in pieces(values)):
            sys.exit(f"rank {self.rank}: wrong sum of {values.nbytes} bytes")
        return {"ms": statistics.median(times), "cpu_s": cpu_s}

    def sweep(self, library: Library) -> list[dict[str, float]]:
        values = np.empty(max(size for size, _ in self.job["plan"]) // 4, np.float32)
        return [self.sweep_size(library, values[:size // 4], calls) for size, calls in self.job["plan"]]

    def wired(self, library: Library) -> list[dict[str, object]]:
        terms = np.stack([gradient_like(rank) for rank in range(self.ranks)])
        values, barrier = np.empty_like(terms[0]), library(np.zeros(1, np.float32))

        def prepare() -> None:
            values[:] = terms[self.rank]
            barrier()

        results = []
        for kept_bits in (0xFFFFFFFF, 0xFFFF0000):  # of float32, and of bfloat16
            terms.view(np.uint32)[:] &= np.uint32(kept_bits)
            results.append(wired_figures(prepare, library(values)))
            if not np.array_equal(values, terms.sum(0)):
                sys.exit(f"rank {self.rank}: wrong sum")
        return results

    def shaped(self, library: Library) -> dict[str, object]:
        """The time of each call, and the bytes that this rank's host sends for one."""
        pattern = np.resize(PATTERN, self.job["bytes"] // 4)
        total = pattern * (self.ranks * (self.ranks + 1) // 2)
        values = np.empty_like(pattern)
        all_reduce, barrier = library(values), library(np.zeros(self.ranks, np.float32))
        times, lengths = [], []
        for _ in range(SHAPED_WARMUP + SHAPED_CALLS):
            np.multiply(pattern, self.rank + 1, out=values)
            before = sent_bytes()
            barrier()
            times.append(milliseconds(all_reduce))
            barrier()
            lengths.append(sent_bytes() - before)
            if not np.array_equal(values, total):
                sys.exit(f"rank {self.rank}: wrong sum")
        return {"ms": times[SHAPED_WARMUP:], "sent_bytes": statistics.median(lengths[SHAPED_WARMUP:])}

    def ddp(self, library: Library) -> list[dict[str, object]]:
        from all_reduce_model import Training
        barrier, results = library(np.zeros(1, np.float32)), []
        for uses_autocast in (False, True):
            training = Training(uses_autocast, self.job["uses_hook"])
            results.append(wired_figures(barrier, training.step) | {"weights": training.weights_hash()})
        return results

    def run(self) -> None:
        if cores := self.job.get("cores"):
            os.sched_setaffinity(0, cores[self.rank])
        library = {"libgradwire": self.libgradwire, "mpi": self.mpi}.get(self.job["library"], self.torch_backend)()
        result = getattr(self, self.job["suite"])(library)
        (self.directory / f"{self.rank}.tmp").write_text(json.dumps(result))
        (self.directory / f"{self.rank}.tmp").rename(self.directory / f"{self.rank}.json")
        while len(list(self.directory.glob("*.json"))) < self.ranks:  # the others may still need retransmissions
            time.sleep(0.05)


def run_rank(directory: Path, number: int) -> None:
    rank = Rank(directory, number)
    with rank.cleanup:
        rank.run()


def run_host(directory: Path, host: int) -> None:
    count = json.loads((directory / "job").read_text())["ranks_per_host"]
    if count > 1:
        import torch  # noqa: F401 (once for all ranks, because it takes seconds)
    fork = multiprocessing.get_context("fork")
    others = [fork.Process(target=run_rank, args=(directory, host * count + i), daemon=True) for i in range(1, count)]
    for process in others:
        process.start()
    run_rank(directory, host * count)
    for process in others:
        process.join()


if __name__ == "__main__":
    if sys.argv[2:]:
        run_host(Path(sys.argv[1]), int(sys.argv[2]))
    else:
        run_rank(Path(sys.argv[1]), int(os.environ["OMPI_COMM_WORLD_RANK"]))
