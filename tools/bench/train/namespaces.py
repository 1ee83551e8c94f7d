# SPDX-License-Identifier: MIT
"""Prepares the network namespaces and forked processes that stand in for machines."""

import ctypes
import os
from pathlib import Path

import launch
import network
import torch
from training import TUNE_TCP

COORDINATOR = "10.77.0.1:7171"
CLONE_NEWNET, PR_SET_PDEATHSIG, SIGKILL = 0x40000000, 1, 9
M_TRIM_THRESHOLD, M_MMAP_THRESHOLD = -1, -3
libc = ctypes.CDLL(None, use_errno=True)


def become_machine(namespace: str, log: Path) -> None:
    with log.open("a") as file:
        os.dup2(file.fileno(), 1)
        os.dup2(file.fileno(), 2)
    with open(namespace) as file:
        if libc.setns(file.fileno(), CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), f"cannot enter {namespace}; run this as root")
    libc.prctl(PR_SET_PDEATHSIG, SIGKILL)
    libc.mallopt(M_TRIM_THRESHOLD, 1 << 30)  # Otherwise every step faults its activations in again.
    libc.mallopt(M_MMAP_THRESHOLD, 32 << 20)
    os.environ.update(GRADWIRE_JOIN=COORDINATOR, GLOO_SOCKET_IFNAME="link0")
    torch.set_flush_denormal(True)


def tune_tcp(net: network.Network, directory: Path) -> None:
    commands = [[*net.node(rank), "sh", "-c", TUNE_TCP] for rank in range(len(net.state["nodes"]))]
    launch.run_together(commands, directory, waits_for_all=True)
