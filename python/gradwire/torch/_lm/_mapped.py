# SPDX-License-Identifier: MIT
"""Tensors in mapped temporary files. The kernel caches them while the host has memory to spare."""
import ctypes
import functools
import mmap
import tempfile
from collections.abc import Iterable
from pathlib import Path

import torch
from torch import Tensor

from ..._shares import is_on_smb
from ...errors import InputError
from .._common._pieces import is_dense
from .._common._safetensors import write_from_start


def mapped_tensor(pieces: Iterable[Tensor], like: Tensor, directory: Path | None) -> Tensor:
    """Writes the pieces of bytes to a file without a name, which lasts as long as the result."""
    needs_name = is_on_smb(directory or Path(tempfile.gettempdir()))  # It cannot open a deleted file again.
    try:
        with (tempfile.NamedTemporaryFile if needs_name else tempfile.TemporaryFile)(dir=directory) as file:
            write_from_start(file.fileno(), pieces)
            flat = torch.from_file(f"/proc/self/fd/{file.fileno()}", shared=True, size=like.numel(), dtype=like.dtype)
    except OSError as error:
        raise InputError(f"cannot write the streamed weights to {directory or tempfile.gettempdir()}: "
                         f"{error.strerror}; free some space there") from None
    return flat.view(like.shape)


def is_mapped(tensor: Tensor) -> bool:
    return is_dense(tensor) and tensor.is_cpu and tensor.untyped_storage().filename is not None


@functools.cache
def _libc() -> ctypes.CDLL:
    return ctypes.CDLL(None)


def release_pages(tensor: Tensor) -> None:
    """Takes a mapped tensor out of this process's resident memory. Its values stay, since the mapping is shared."""
    if is_mapped(tensor):
        storage = tensor.untyped_storage()
        _libc().madvise(ctypes.c_void_p(storage.data_ptr()), ctypes.c_size_t(storage.nbytes()), mmap.MADV_DONTNEED)
