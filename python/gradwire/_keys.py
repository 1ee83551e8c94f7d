# SPDX-License-Identifier: MIT
"""Key files are passed to C by path, so a key never enters Python's memory or PyTorch's Store."""
import contextlib
import os
import stat
import warnings

KeyFile = str | os.PathLike[str] | None


def _warn_if_shared(path: str | os.PathLike[str]) -> None:
    """As rdt_key_warning. The library reports a file that is missing or open to all users."""
    with contextlib.suppress(OSError, ValueError):
        mode = os.stat(path).st_mode
        if stat.S_ISREG(mode) and mode & (stat.S_IRGRP | stat.S_IWGRP) and not mode & (stat.S_IROTH | stat.S_IWOTH):
            warnings.warn(f"{path}: mode {stat.S_IMODE(mode):04o} gives its group access; run chmod 600 on it",
                          stacklevel=3)


def key_path(key_file: KeyFile) -> bytes | None:
    """An empty path stays a path and fails to open, so that a mistake does not turn encryption off."""
    path = os.environ.get("GRADWIRE_KEY_FILE") if key_file is None else key_file
    if path is None:
        return None
    _warn_if_shared(path)
    return os.fsencode(path)


def warn_if_exposed(bind: bytes | None, key_file: bytes | None,
                    loopback_advice: str = "set GRADWIRE_BIND to 127.0.0.1:0") -> None:
    if key_file is None and not (bind or b"").startswith((b"127.", b"[::1]:", b"localhost:")):
        warnings.warn("gradwire is listening beyond loopback without a key: any host can connect, and data can be read "
                      "and altered in transit. Set GRADWIRE_KEY_FILE to a file from `gradwire-coordinator keygen`, "
                      f"or on a single machine {loopback_advice}",
                      stacklevel=2)
