# SPDX-License-Identifier: MIT
"""One rank of all_reduce.py: DIRECTORY [RANK]. Reads the job from DIRECTORY/job, and writes DIRECTORY/RANK.json."""
import contextlib
import ctypes
import functools
import json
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

LOSS_WARMUP = 20
# Every sum of two ranks doubles the values. They start so small that 230 sums stay exact.
PATTERN = np.ldexp(np.arange(1, 65522, dtype=np.float32), -125)


def pieces(values: Values) -> list[Values]:
    return np.split(values, range(PATTERN.size, values.size, PATTERN.size))


def milliseconds(call: Call) -> float:
    start = time.perf_counter()
    call()
    return 1000 * (time.perf_counter() - start)


class Rank:
    def __init__(self) -> None:
        self.directory = Path(sys.argv[1])
        self.rank = int(sys.argv[2] if sys.argv[2:] else os.environ["OMPI_COMM_WORLD_RANK"])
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
        return lambda values: functools.partial(torch.distributed.all_reduce, torch.from_numpy(values))

    def mpi(self) -> Library:
        mpi = ctypes.CDLL("libmpi.so.40", ctypes.RTLD_GLOBAL)
        mpi.MPI_Init(None, None)
        self.cleanup.callback(mpi.MPI_Finalize)
        in_place = ctypes.c_void_p(1)
        return lambda values: functools.partial(mpi.MPI_Allreduce, in_place, ctypes.c_void_p(values.ctypes.data),
                                                values.size, mpi.ompi_mpi_float, mpi.ompi_mpi_op_sum,
                                                mpi.ompi_mpi_comm_world)

    def loss(self, library: Library) -> list[float]:
        values = np.zeros(self.job["bytes"] // 4, np.float32)
        all_reduce, times = library(values), []
        for call in range(LOSS_WARMUP + self.job["calls"]):
            values.fill(call)
            times.append(milliseconds(all_reduce))
            if (values[::256] != call * self.ranks).any():
                sys.exit(f"rank {self.rank}: wrong sum in call {call}")
        return times[LOSS_WARMUP:]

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

    def run(self) -> None:
        if cores := self.job.get("cores"):
            os.sched_setaffinity(0, cores[self.rank])
        library = {"libgradwire": self.libgradwire, "mpi": self.mpi}.get(self.job["library"], self.torch_backend)()
        result = self.sweep(library) if "plan" in self.job else self.loss(library)
        (self.directory / f"{self.rank}.tmp").write_text(json.dumps(result))
        (self.directory / f"{self.rank}.tmp").rename(self.directory / f"{self.rank}.json")
        while len(list(self.directory.glob("*.json"))) < self.ranks:  # the others may still need retransmissions
            time.sleep(0.05)


if __name__ == "__main__":
    rank = Rank()
    with rank.cleanup:
        rank.run()
