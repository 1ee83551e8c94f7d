# SPDX-License-Identifier: MIT
"""File operations that also work on an SMB share. coordinator/store/file_system.h lists what differs there."""

import contextlib
import ctypes
import errno
import fcntl
import hashlib
import os
import secrets
import shutil
import stat
import struct
import time
from pathlib import Path
from typing import IO, Any

_SMB_TYPES = (0xFF534D42, 0xFE534D42)  # of statfs(2)
_LOCKED_BYTE = 1 << 62
_READER_S, _POLL_S = 5, 0.01
_AT_FDCWD, _AT_STATX_FORCE_SYNC, _STATX_BASIC_STATS, _STATX_LEN = -100, 0x2000, 0x7FF, 256  # of statx(2)
_LIBC = ctypes.CDLL(None)


def is_on_smb(place: Path | int) -> bool:
    """Takes a descriptor, or a path that need not exist yet."""
    fields = (ctypes.c_ulong * 32)()  # This exceeds a struct statfs, which begins with the type.
    if isinstance(place, int):
        _LIBC.fstatfs(place, fields)
    else:
        for path in (place, *place.parents):
            if _LIBC.statfs(os.fsencode(path), fields) == 0:
                break
    return fields[0] & 0xFFFFFFFF in _SMB_TYPES


def settled_status(path: Path) -> os.stat_result:
    """Returns the server's status of the file. After a write or even a read, SMB's client reports a time of its own."""
    if is_on_smb(path) and hasattr(_LIBC, "statx"):
        # Without a flush, the server sets the time again when the client gets round to closing a written file.
        with contextlib.suppress(OSError), path.open("rb") as file:
            os.fsync(file)
        ignored = ctypes.create_string_buffer(_STATX_LEN)
        _LIBC.statx(_AT_FDCWD, os.fsencode(path), _AT_STATX_FORCE_SYNC, _STATX_BASIC_STATS, ignored)
    return path.stat()


def lock_file(file: IO[Any], *, is_shared: bool = False, waits: bool = False) -> bool:
    """Returns False if a different open file has the lock. It lasts until the file is closed, and hinders no reader."""
    if not is_on_smb(file.fileno()):
        try:
            fcntl.flock(file, (fcntl.LOCK_SH if is_shared else fcntl.LOCK_EX) | (0 if waits else fcntl.LOCK_NB))
        except BlockingIOError:
            return False
        return True
    # Locks are mandatory there, so this one covers a byte far beyond the end.
    request = struct.pack("hhqqi4x", fcntl.F_RDLCK if is_shared else fcntl.F_WRLCK, os.SEEK_SET, _LOCKED_BYTE, 1, 0)
    try:
        fcntl.fcntl(file, fcntl.F_OFD_SETLKW if waits else fcntl.F_OFD_SETLK, request)
    except (BlockingIOError, PermissionError):
        if waits:
            raise
        return False
    return True


def open_private(path: str, flags: int) -> int:
    """An opener for `open`. Only this user can read a file that it creates, unless the mount decides, as on SMB."""
    return os.open(path, flags, 0o600)


def hard_link(source: Path, target: Path) -> None:
    """SMB makes a link, but then refuses to open it while the other name is in use. So it counts as having none."""
    if is_on_smb(target):
        raise OSError(errno.EOPNOTSUPP, os.strerror(errno.EOPNOTSUPP), str(target))
    os.link(source, target)


def replace_record(source: Path, target: Path) -> None:
    """Atomically replaces a file that others read only briefly. SMB refuses while they do, so it waits for them."""
    deadline = time.monotonic() + _READER_S
    while True:
        try:
            source.replace(target)
            return
        except (PermissionError, FileNotFoundError):
            if not (is_on_smb(target) and source.exists()) or time.monotonic() > deadline:
                raise
        time.sleep(_POLL_S)


def _move_aside(path: Path) -> Path | None:
    """On SMB, a deleted file keeps its name for as long as a program has it open."""
    with contextlib.suppress(FileNotFoundError):
        if is_on_smb(path) and path.is_file():
            return path.rename(path.with_name(f".gradwire-{secrets.token_hex(4)}.old"))
    return None


def remove_file(path: Path) -> None:
    """Frees the name of a file that may be open, mapped or missing."""
    (_move_aside(path) or path).unlink(missing_ok=True)


def replace_file(source: Path, target: Path) -> None:
    """Replaces a file that may be open or mapped. On SMB, `target` does not exist for a moment."""
    aside = _move_aside(target)
    try:
        source.replace(target)
    except BaseException:
        if aside:
            aside.rename(target)
        raise
    if aside:
        aside.unlink()


def _stand_ins(directory: Path) -> tuple[Path, str]:
    """Returns their folder and prefix. It ignores TMPDIR, since all of a user's commands must find the same ones."""
    root = Path("/var/tmp" if os.access("/var/tmp", os.W_OK) else "/tmp", f"gradwire-{os.geteuid()}")
    root.mkdir(mode=0o700, exist_ok=True)
    status = root.lstat()
    if not stat.S_ISDIR(status.st_mode) or status.st_uid != os.geteuid() or status.st_mode & 0o077:
        raise PermissionError(errno.EACCES, f"{root} is not a private directory of this user; remove it")
    return root, hashlib.sha256(os.fsencode(directory.resolve())).hexdigest()[:16]


def posix_path(path: Path) -> Path:
    """Returns where to keep something that needs modes, symbolic links or sockets, and that each command makes anew.

    That is `path` itself, or on SMB a private stand-in on this machine.
    """
    if not is_on_smb(path.parent):
        return path
    root, prefix = _stand_ins(path.parent)
    return root / f"{prefix}-{path.name}"


def remove_stand_ins(directory: Path) -> None:
    """Removes those of the paths directly in it."""
    if not is_on_smb(directory):
        return
    root, prefix = _stand_ins(directory)
    for path in root.glob(f"{prefix}-*"):
        if path.is_dir():
            shutil.rmtree(path, ignore_errors=True)
        else:
            path.unlink(missing_ok=True)
