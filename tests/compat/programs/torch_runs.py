# SPDX-License-Identifier: MIT
"""What the programs for Elastic and Split share: exact inputs, forked processes and comparison with a tolerance."""
import multiprocessing
import pathlib
import shutil
import sys
import tempfile
from concurrent.futures import ProcessPoolExecutor

import torch

RELEASE = pathlib.Path(sys.argv[1])  # the folder of its fixtures
# PyTorch's kernels round differently on other CPUs and in other builds.  A step changes a weight by about 1e-2.
TOLERANCE = {"rtol": 1e-4, "atol": 2e-5}
# With Adam's default epsilon, rounding would decide the sign of a whole step where a gradient is nearly 0.
ADAM = {"lr": 0.02, "eps": 1e-3}


def values(seed, *shape):
    """The same bits on every CPU, because a checkpoint holds hashes of the data and of frozen parameters."""
    index = torch.arange(torch.Size(shape).numel())
    return ((index * index * 31 + index * 7919 + seed * 104729) % 2003 - 1001).reshape(shape) / 1024


@torch.no_grad()
def initialized(model):
    for seed, parameter in enumerate(model.parameters()):
        parameter.copy_(values(seed, *parameter.shape) / 2)
    return model


def forked(*calls):
    """Runs each (function, *arguments) in a process of its own, all at once.  The parent must run no backward pass."""
    with ProcessPoolExecutor(len(calls), multiprocessing.get_context("fork")) as pool:
        return [future.result() for future in [pool.submit(*call) for call in calls]]


def scratch(source=None):
    """A new directory, empty or with the contents of `source`."""
    directory = pathlib.Path(tempfile.mkdtemp(dir="."))
    if source:
        shutil.copytree(source, directory, dirs_exist_ok=True)
    return directory


def assert_close(what, got, released):
    torch.testing.assert_close(got, released, **TOLERANCE, msg=lambda text: f"{what} differs from the release: {text}")


# The first optimizer imports more of PyTorch; doing that once, before the forks, saves seconds.
torch.optim.SGD([torch.zeros(1)])
