# SPDX-License-Identifier: MIT
"""The service under `ulimit -v`."""

import re
import resource
import unittest
from pathlib import Path

import numpy as np
from service import e2e, main

# isort: split
import gradwire

LIMIT = 4_000_000_000
raises = unittest.TestCase().assertRaisesRegex


def mapped_len(pid: int) -> int:
    return int(re.findall(r"VmSize:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) << 10


def operands_under_ulimit() -> None:
    """Threads leave space for operands, and a refusal names the limit and harms nothing."""
    operand = np.ones((20_000, 1000), "f4")
    for threads, free_min in ((2, 2.3e9), (64, 1.6e9)):
        with e2e.Place(1, 1) as place:
            words = ("serve", "--socket", "s", "--listen", "127.0.0.1:0", "--threads", threads)
            service = place.start("prlimit", f"--as={LIMIT}", e2e.COORDINATOR, *words)
            e2e.wait_for(service, "listening at")
            with gradwire.Cluster(place.path / "s") as cluster:
                idle_len = mapped_len(service.pid)
                assert LIMIT - idle_len >= free_min, idle_len
                for action, spare_len in (("share", operand.nbytes // 2), ("cache", operand.nbytes * 7 // 4)):
                    limit = idle_len + spare_len
                    resource.prlimit(service.pid, resource.RLIMIT_AS, (limit, LIMIT))
                    raises(gradwire.Error, f"cannot {action}.*ulimit -v or -d allows {limit}", cluster.cache, operand)
                resource.prlimit(service.pid, resource.RLIMIT_AS, (LIMIT, LIMIT))
                assert (cluster.cache(operand) @ operand[0] == 1000).all()
            service.terminate()
            e2e.finish(service)


main(operands_under_ulimit)
