# SPDX-License-Identifier: MIT
"""Importing this adds the accelerator "standin" of standin.cpp to PyTorch. Import it before any backward pass.

The build compiles it for GRADWIRE_PYTHON. With a different PyTorch, the first import does.
"""
import contextlib
import ctypes
import fcntl
import os
import subprocess
import sys
import types
import zlib
from pathlib import Path

import torch

_SOURCE = Path(__file__).resolve().with_suffix(".cpp")


def _compiled():
    build = Path(os.environ.get("GRADWIRE_BIN") or _SOURCE.parents[2] / "build/bin").parent
    library = build / f"standin-{torch.__version__}-{zlib.crc32(_SOURCE.read_bytes()):08x}.so"
    package = Path(torch.__file__).parent
    with _SOURCE.open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not library.exists():
            # pip keeps the headers in the package, and conda in its prefix.
            subprocess.run(["g++", "-std=c++20", "-shared", "-fPIC", "-isystem", package / "include", "-isystem",
                            f"{sys.prefix}/include", _SOURCE, "-L", package / "lib", "-ltorch_cpu", "-lc10",
                            "-o", library.with_suffix(".new")], check=True)
            library.with_suffix(".new").rename(library)
    return library


def _module():
    """What torch.cuda is to CUDA."""
    module = types.ModuleType("standin")
    vars(module).update(
        is_available=lambda: True, is_initialized=lambda: True, _is_in_bad_fork=lambda: False,
        device_count=lambda: 1, current_device=lambda: 0, set_device=lambda _: None, manual_seed_all=lambda _: None,
        get_rng_state=lambda *_: torch.zeros(1, dtype=torch.uint8), set_rng_state=lambda *_: None,
        get_amp_supported_dtype=lambda: [torch.float16],
        Stream=lambda *_, **__: torch.Stream("standin"), Event=lambda **_: torch.Event("standin"),
        stream=lambda stream: stream or contextlib.nullcontext(),
        current_stream=torch.accelerator.current_stream, synchronize=torch.accelerator.synchronize)
    return module


# PyTorch rebuilds its thread pool after a fork, in 2.10 without a lock. Do it before the device's thread can race.
torch.set_num_threads(torch.get_num_threads())
_library = ctypes.CDLL(str(_compiled()))
torch.utils.rename_privateuse1_backend("standin")
torch._register_device_module("standin", _module())
torch.utils.generate_methods_for_privateuse1_backend()

DEVICE = torch.device("standin", 0)
pinned_buffers = _library.standin_pinned_buffers  # how many are allocated now
pageable_copies = _library.standin_pageable_copies  # how many copies between host and device were not pinned
downloaded_len = _library.standin_downloaded_len  # bytes that have been copied to the host
uploaded_len = _library.standin_uploaded_len  # and to the device
