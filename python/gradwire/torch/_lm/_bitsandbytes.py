# SPDX-License-Identifier: MIT
"""Imports bitsandbytes only when it is needed, and without contacting the hub.

The import takes seconds. On a CPU with AVX512-BF16, it also downloads native code through the package `kernels`, for a
product that Gradwire never computes with bitsandbytes on a CPU.
"""

import contextlib
import functools
import importlib
import logging
import sys
import threading
from collections.abc import Iterator
from types import ModuleType

_NAME = "bitsandbytes"
_hiding = threading.RLock()


@contextlib.contextmanager
def _as_if_not_installed(name: str) -> Iterator[None]:
    with _hiding:
        imported = {name: sys.modules[name]} if name in sys.modules else {}
        sys.modules[name] = None  # type: ignore[assignment]  # Python's mark of an absent module
        try:
            yield
        finally:
            del sys.modules[name]
            sys.modules.update(imported)


@functools.cache
def load_bitsandbytes() -> ModuleType:
    logging.getLogger(f"{_NAME}.backends.cpu.ops").setLevel(logging.ERROR)  # it warns that the download failed
    with _as_if_not_installed("kernels"):
        importlib.import_module(f"{_NAME}.functional")
        return sys.modules[_NAME]


@contextlib.contextmanager
def hidden_from_peft() -> Iterator[None]:
    """PEFT would import bitsandbytes only to look for its layers, which cannot exist before it is imported.

    PEFT remembers whether the package is installed. That answer is cleared afterwards, for the user's own models.
    """
    from peft.import_utils import is_bnb_4bit_available, is_bnb_available

    with _hiding:
        if _NAME not in sys.modules:
            is_bnb_available.cache_clear()
            with _as_if_not_installed(_NAME):
                is_bnb_available()
        try:
            yield
        finally:
            is_bnb_available.cache_clear()
            is_bnb_4bit_available.cache_clear()
