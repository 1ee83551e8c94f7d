# SPDX-License-Identifier: MIT
"""Products in float32 against PyTorch without TF32, from RAM to RAM or from files to a file."""

import functools
import sys
from collections.abc import Callable

import gradwire
import numpy as np
import torch
from numpy.typing import NDArray
from racing import Race, run_python

Array = NDArray[np.float32]
_TRIAL_ORDER = 96
_TOLERANCE = 1e-4  # This is a share of the largest value in the row that is checked.
_FILE_PEER = """
import sys, numpy, torch
*files, out, device = sys.argv[1:]
a, b = (torch.from_numpy(numpy.load(file)).to(device) for file in files)
numpy.save(out, (a @ b).cpu().numpy())
"""


def matrices(race: Race, order: int, count: int) -> list[Array]:
    order = _TRIAL_ORDER if race.is_trial else order
    return [np.random.default_rng(seed).random((order, order), np.float32) - np.float32(0.5) for seed in range(count)]


def _check(side: str, result: Array, expected_last_row: Array) -> None:
    error = np.abs(result[-1] - expected_last_row).max() / np.abs(expected_last_row).max()
    if not error <= _TOLERANCE:
        sys.exit(f"the product of {side} is off by {error:.1e}; the tolerance is {_TOLERANCE}")


def _seconds(race: Race, side: str, multiply: Callable[[], Array], expected_last_row: Array) -> float:
    _check(side, multiply(), expected_last_row)
    return race.seconds(multiply)


def arrays(race: Race, order: int) -> None:
    a, b = matrices(race, order, 2)
    device, expected = race.torch_device, a[-1] @ b
    pins = device == "cuda"

    def plain() -> Array:
        return (torch.from_numpy(a).to(device) @ torch.from_numpy(b).to(device)).cpu().numpy()

    def pinned() -> Array:
        """PyTorch keeps the pinned buffers for the next call."""
        staged = (torch.empty(x.shape, pin_memory=pins).copy_(torch.from_numpy(x)) for x in (a, b))
        left, right = (x.to(device, non_blocking=True) for x in staged)
        return torch.empty(a.shape, pin_memory=pins).copy_(left @ right).numpy()

    own_s = _seconds(race, "Gradwire", functools.partial(gradwire.matmul, a, b, device=race.device), expected)
    for peer, multiply, target in ("PyTorch", plain, 3), ("PyTorch, pinned", pinned, 1.2):
        race.report(own_s, peer, _seconds(race, peer, multiply, expected), target)


def cached(race: Race, order: int) -> None:
    [matrix] = matrices(race, order, 1)
    resident = torch.from_numpy(matrix).to(race.torch_device)

    def with_pytorch(vectors: Array) -> Array:
        return (torch.from_numpy(vectors).to(resident.device) @ resident).cpu().numpy()

    with gradwire.Cluster.start(device=race.device, progress=False) as cluster:
        handle = cluster.cache(matrix)
        for vectors in matrix[:1].copy(), matrix[:256].copy():
            expected = vectors[-1] @ matrix
            own_s = _seconds(race, "Gradwire", functools.partial(cluster.matmul, vectors, handle), expected)
            peer_s = _seconds(race, "PyTorch", functools.partial(with_pytorch, vectors), expected)
            race.report(own_s, "PyTorch", peer_s, 0.9, f"{len(vectors)} x {len(matrix):,} times the cached matrix")


def files(race: Race, order: int) -> None:
    a, b = matrices(race, order, 2)
    left, right, first, own, peer = (race.directory / f"{name}.npy" for name in ("a", "b", "first", "own", "peer"))
    np.save(left, a)
    np.save(right, b)
    command = ["-m", "gradwire", "matmul", left, right, "--standalone", 0, "--device", race.device, "-o"]
    run_python(*command, first)  # This fills the driver's cache.
    own_s = run_python(*command, own)
    peer_s = run_python("-c", _FILE_PEER, left, right, peer, race.torch_device)
    for side, path in ("Gradwire", own), ("PyTorch", peer):
        _check(side, np.load(path, mmap_mode="r"), a[-1] @ b)
    race.report(own_s, "PyTorch", peer_s, None, "whole commands")
