# SPDX-License-Identifier: MIT
"""One rank of all_reduce.py: LIBRARY DIRECTORY HOST BYTES CALLS RANKS [RANK]. Writes its times to DIRECTORY."""
import contextlib
import ctypes
import json
import os
import sys
import time
from collections.abc import Callable
from pathlib import Path

import numpy as np

WARMUP = 20


class Rank:
    def __init__(self) -> None:
        self.directory, self.host = Path(sys.argv[2]), sys.argv[3]
        length, self.calls, self.ranks = map(int, sys.argv[4:7])
        self.rank = int(sys.argv[7] if sys.argv[7:] else os.environ["OMPI_COMM_WORLD_RANK"])
        self.values = np.zeros(length // 4, np.float32)
        self.cleanup = contextlib.ExitStack()

    def gradwire(self) -> Callable[[], object]:
        import gradwire
        group = self.cleanup.enter_context(gradwire.Group(self.rank, self.ranks, f"{self.host}:7171"))
        return lambda: group.all_reduce(self.values)

    def gloo(self) -> Callable[[], object]:
        import torch
        os.environ["GLOO_SOCKET_IFNAME"] = "link0"
        torch.distributed.init_process_group("gloo", (self.directory / "store").as_uri(), rank=self.rank,
                                             world_size=self.ranks)
        self.cleanup.callback(torch.distributed.destroy_process_group)
        tensor = torch.from_numpy(self.values)
        return lambda: torch.distributed.all_reduce(tensor)

    def mpi(self) -> Callable[[], object]:
        mpi = ctypes.CDLL("libmpi.so.40", ctypes.RTLD_GLOBAL)
        mpi.MPI_Init(None, None)
        self.cleanup.callback(mpi.MPI_Finalize)
        in_place, values = ctypes.c_void_p(1), ctypes.c_void_p(self.values.ctypes.data)
        return lambda: mpi.MPI_Allreduce(in_place, values, self.values.size, mpi.ompi_mpi_float, mpi.ompi_mpi_op_sum,
                                         mpi.ompi_mpi_comm_world)

    def measure(self, all_reduce: Callable[[], object]) -> None:
        times = []
        for call in range(WARMUP + self.calls):
            self.values.fill(call)
            start = time.perf_counter()
            all_reduce()
            times.append(1000 * (time.perf_counter() - start))
            if (self.values[::256] != call * self.ranks).any():
                sys.exit(f"rank {self.rank}: wrong sum in call {call}")
        (self.directory / f"{self.rank}.tmp").write_text(json.dumps(times[WARMUP:]))
        (self.directory / f"{self.rank}.tmp").rename(self.directory / f"{self.rank}.json")
        while len(list(self.directory.glob("*.json"))) < self.ranks:  # the others may still need retransmissions
            time.sleep(0.05)


if __name__ == "__main__":
    rank = Rank()
    with rank.cleanup:
        rank.measure({"gradwire": rank.gradwire, "gloo": rank.gloo, "mpi": rank.mpi}[sys.argv[1]]())
