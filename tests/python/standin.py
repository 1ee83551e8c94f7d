# SPDX-License-Identifier: MIT
"""Importing this adds the accelerator "standin" of standin.cpp to PyTorch. Import it before any backward pass.

It has one card, unless standin_cards.py has described others. The functions here act on the current card.
The first import with each release of PyTorch compiles it.
"""
import contextlib
import ctypes
import fcntl
import itertools
import os
import subprocess
import sys
import types
import zlib
from pathlib import Path

import torch
from standin_cards import visible_cards
from standin_imports import after_import
from torch.optim.optimizer import register_optimizer_step_post_hook

_HERE = Path(__file__).resolve().parent
_SOURCES = [_HERE / name for name in ("standin.h", "standin.cpp", "standin_kernels.cpp")]


def _compiled():
    build = Path(os.environ.get("GRADWIRE_BIN") or _HERE.parents[1] / "build/bin").parent
    checksum = zlib.crc32(b"".join(source.read_bytes() for source in _SOURCES))
    library = build / f"standin-{torch.__version__}-{checksum:08x}.so"
    package = Path(torch.__file__).parent
    with _SOURCES[0].open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not library.exists():
            build.mkdir(exist_ok=True)
            # In one unit, PyTorch's headers are parsed once. pip keeps them in the package, and conda in its prefix.
            unit = "".join(f'#include "{source}"\n' for source in _SOURCES)
            subprocess.run(["g++", "-std=c++20", "-shared", "-fPIC", "-isystem", package / "include", "-isystem",
                            f"{sys.prefix}/include", "-x", "c++", "-", "-L", package / "lib", "-ltorch_cpu", "-lc10",
                            "-o", library.with_suffix(".new")], input=unit, text=True, check=True)
            library.with_suffix(".new").rename(library)
    return library


class _State(ctypes.Structure):
    """The `Card` of standin.h."""

    _fields_ = (*((name, ctypes.c_size_t) for name in ("limit", "used", "peak", "failing_allocation")),
                ("has_bfloat16", ctypes.c_bool), ("has_kernels", ctypes.c_bool), ("is_behind", ctypes.c_bool),
                ("lock_fd", ctypes.c_int))


class _Gpu:
    def __init__(self, card):
        self.card, self.state = card, _library.standin_add_card().contents
        self.state.has_bfloat16, self.state.has_kernels = card.has_bfloat16, card.has_kernels
        if card.exclusive_lock:
            self.state.lock_fd = os.open(card.exclusive_lock, os.O_RDWR | os.O_CREAT, 0o600)
        self._allowed = sys.maxsize
        self.set_available(None)

    def set_available(self, size):
        self._available = self.card.memory - self.card.taken if size is None else int(size)
        self.state.limit = min(self._available, self._allowed)

    def set_fraction(self, fraction):
        """As in CUDA, this limits the allocator, but does not change the free memory that the card reports."""
        if not isinstance(fraction, float) or not 0 <= fraction <= 1:
            raise ValueError(f"the fraction is {fraction!r}; expected a float from 0 to 1")
        self._allowed = int(fraction * self.card.memory)
        self.set_available(self._available)

    def memory_info(self):
        if not self.card.reports_free_memory:
            raise RuntimeError("the device does not support querying the available free memory")
        return max(0, self._available - self.state.used), self.card.memory

    def capability(self):
        if not self.state.has_kernels:
            return 6, 1
        return (8, 6) if self.state.has_bfloat16 else (7, 5)

    def properties(self):
        major, minor = self.capability()
        return types.SimpleNamespace(name=self.card.name, total_memory=self.card.memory, major=major, minor=minor,
                                     uuid=self.card.uuid)


def _index(device):
    index = device if device is None or isinstance(device, int) else torch.device(device).index
    return torch.accelerator.current_device_index() if index is None else index


def _gpu(device=None):
    return _gpus[_index(device)]


def set_limit(size):
    """Leaves this process so many bytes in all, as if a different program held the rest. None undoes that."""
    _gpu().set_available(size)


def used(device=None):
    return _gpu(device).state.used


def peak(device=None):
    return _gpu(device).state.peak


def reset_peak(device=None):
    _gpu(device).state.peak = used(device)


def fail_allocation(number=1):
    """Makes one allocation run out of memory: the next for 1, the one after that for 2, and none for 0."""
    _gpu().state.failing_allocation = number


@contextlib.contextmanager
def without_bfloat16():
    """Makes the card one like the T4. It refuses products in bfloat16, which a real one may emulate slowly."""
    state = _gpu().state
    before, state.has_bfloat16 = state.has_bfloat16, False
    try:
        yield
    finally:
        state.has_bfloat16 = before


@contextlib.contextmanager
def behind():
    """Makes the card lag behind the host: an event is complete only once the host has waited for it."""
    state = _gpu().state
    state.is_behind = True
    try:
        yield
    finally:
        state.is_behind = False


def _after_step(optimizer, *_):
    device = optimizer.param_groups[0]["params"][0].device
    if device.type != "standin":
        return
    card = _gpu().card
    if next(_steps) == card.trouble_step:
        fail_allocation(card.failing_allocation)
        if card.spare_bytes is not None:
            set_limit(used() + card.spare_bytes)


def _memory_functions():
    return {"memory_allocated": used, "memory_reserved": used, "max_memory_allocated": peak,
            "max_memory_reserved": peak, "reset_peak_memory_stats": reset_peak, "empty_cache": lambda: None}


def _module():
    """What torch.cuda is to CUDA."""
    module = types.ModuleType("standin")
    vars(module).update(
        _memory_functions(),
        is_available=lambda: bool(_gpus), is_initialized=lambda: True, _is_in_bad_fork=lambda: False,
        device_count=lambda: len(_gpus), current_device=torch.accelerator.current_device_index,
        set_device=torch.accelerator.set_device_index,
        device=lambda device: torch.accelerator.device_index(_index(device)),
        manual_seed_all=lambda _: None,
        get_rng_state=lambda *_: torch.zeros(1, dtype=torch.uint8), set_rng_state=lambda *_: None,
        get_amp_supported_dtype=lambda: [torch.float16, *[torch.bfloat16] * _gpu().state.has_bfloat16],
        is_bf16_supported=lambda including_emulation=True: including_emulation or _gpu().state.has_bfloat16,
        get_arch_list=lambda: ["sm_75", "sm_80"],
        get_device_properties=lambda device=None: _gpu(device).properties(),
        mem_get_info=lambda device=None: _gpu(device).memory_info(),
        set_per_process_memory_fraction=lambda fraction, device=None: _gpu(device).set_fraction(fraction),
        Stream=lambda *_, **__: torch.Stream("standin"), Event=lambda **_: torch.Event("standin"),
        stream=lambda stream: stream or contextlib.nullcontext(),
        current_stream=torch.accelerator.current_stream, synchronize=torch.accelerator.synchronize)
    return module


def _pass_for_cuda(hub_kernels):
    """Makes transformers look for the kernels that it would fetch for an NVIDIA card."""
    if device_type := getattr(hub_kernels, "get_device_type", None):
        hub_kernels.get_device_type = lambda *device: device_type(*device).replace("standin", "cuda")
        torch.cuda.get_device_capability = lambda device=None: _gpu(device).capability()


def _counter(name):
    function = getattr(_library, f"standin_{name}")
    function.restype = ctypes.c_size_t
    return function


# PyTorch rebuilds its thread pool after a fork, in 2.10 without a lock. Do it before the device's thread can race.
torch.set_num_threads(torch.get_num_threads())
_library = ctypes.CDLL(str(_compiled()))
_library.standin_add_card.restype = ctypes.POINTER(_State)
_gpus = [_Gpu(card) for card in visible_cards()]
torch.utils.rename_privateuse1_backend("standin")
torch._register_device_module("standin", _module())
torch.utils.generate_methods_for_privateuse1_backend()
vars(torch.accelerator).update(_memory_functions(), get_memory_info=torch.standin.mem_get_info)

_other_operators = torch.library.Library("_", "IMPL")
with contextlib.suppress(RuntimeError):  # PyTorch may have registered this itself
    _other_operators.fallback(torch.library.fallthrough_kernel, "AutocastPrivateUse1")

# Mixtures of experts count their tokens with it. Unlike the CPU's, CUDA's kernel takes integers.
_aten = torch.library.Library("aten", "IMPL")
_aten.impl("histc", lambda values, *rest: values.cpu().double().histc(*rest).to(values), "PrivateUse1")

after_import("transformers.integrations.hub_kernels", _pass_for_cuda)
_steps = itertools.count(1)
if any(gpu.card.trouble_step for gpu in _gpus):
    register_optimizer_step_post_hook(_after_step)

DEVICE = torch.device("standin", 0)
kernels = _counter("kernels")  # how many have run, on all cards
pinned_buffers = _counter("pinned_buffers")  # how many are allocated now
pageable_copies = _counter("pageable_copies")  # how many copies between host and device were not pinned
blocking_copies = _counter("blocking_copies")  # how often the host has waited for a copy, an event or a stream
downloaded_len = _counter("downloaded_len")  # bytes that have been copied to the host
uploaded_len = _counter("uploaded_len")  # and to the device
