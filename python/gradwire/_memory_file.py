# SPDX-License-Identifier: MIT
"""Anonymous files in memory."""

import ctypes
import os

_LIBC = ctypes.CDLL(None, use_errno=True)
_MFD_CLOEXEC = 1


def memory_file(name: str) -> int:
    """Returns the descriptor of a new, empty file, which child processes do not inherit.

    It calls the C library, because a Python that was built for an old glibc, such as conda's, lacks `os.memfd_create`.
    """
    descriptor: int = _LIBC.memfd_create(name.encode(), _MFD_CLOEXEC)
    if descriptor < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return descriptor
