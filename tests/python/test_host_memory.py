# SPDX-License-Identifier: MIT
"""The limits that the package plans its memory with, on an invented machine."""

import tempfile
import unittest
from pathlib import Path

from gradwire import _host_memory

FILES = {
    "proc/sys/kernel/random/boot_id": "a",
    "proc/sys/vm/admin_reserve_kbytes": "500",
    "proc/sys/vm/user_reserve_kbytes": "1000",
    "proc/meminfo": "MemAvailable: 8000 kB\nCommitLimit: 5000 kB\nCommitted_AS: 2000 kB\n",
    "proc/self/status": "VmSize:\t3200 kB\nVmData:\t2 kB\n",
}


def shared_limits(mode: int) -> dict[str, int]:
    with tempfile.TemporaryDirectory() as root:
        for name, text in {**FILES, "proc/sys/vm/overcommit_memory": f"{mode}\n"}.items():
            Path(root, name).parent.mkdir(parents=True, exist_ok=True)
            Path(root, name).write_text(text)
        return {limit.name: limit.free >> 10 for limit in _host_memory.host_limits(Path(root)) if limit.pool}


class CommitLimit(unittest.TestCase):
    def test_it_counts_only_in_mode_2(self) -> None:
        self.assertEqual(shared_limits(0), {"RAM": 8000})
        self.assertEqual(shared_limits(2), {"RAM": 8000, "vm.overcommit_memory=2": 3000 - 500 - 100})


if __name__ == "__main__":
    unittest.main()
