# SPDX-License-Identifier: MIT
"""Key files are passed to C by path, so a key never enters Python's memory or PyTorch's Store."""
import os
import warnings

KeyFile = str | os.PathLike[str] | None


def key_path(key_file: KeyFile) -> bytes | None:
    """An empty path stays a path and fails to open, so that a mistake does not turn encryption off."""
    path = os.environ.get("GRADWIRE_KEY_FILE") if key_file is None else key_file
    return None if path is None else os.fsencode(path)


def warn_if_exposed(bind: bytes | None, key_file: bytes | None) -> None:
    if key_file is None and not (bind or b"").startswith((b"127.", b"[::1]:", b"localhost:")):
        warnings.warn("gradwire is listening beyond loopback without a key: any host can connect, and data can be read "
                      "and altered in transit. Set GRADWIRE_KEY_FILE to a file from `gradwire-coordinator keygen`",
                      stacklevel=2)
