# SPDX-License-Identifier: MIT
"""Finds and removes what runs have left in the cache, for `gradwire clean` and `join --stay`.

DESIGN: a slot is in use while it is locked, also by the members of a killed command. Slots are locked and removed only
under the cache's lock, so one that was found unused stays so until it is gone.
"""

import contextlib
import functools
import json
import os
import re
import stat
from collections.abc import Callable, Collection, Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from ..._cache import cache_directory
from ..._eviction import Evictable, cached_files, evict, exclusively, is_locked
from ..._terminal import counted, log, plain, size_text
from ...errors import InputError
from .._phase import JoinerPhase
from ..local import _control, _records
from ..local._members import member_roles
from ..local._processes import write_private
from ._slot import read_phase, slot_format

_UNDELIVERED = "undelivered.json"
_DISPOSABLE = "disposable"
# Without such a list, everything else in the directory of a job that has reached its end may be a result.
_NO_RESULT = re.compile(r"settings\.json|state/.*|(.*/)?(__pycache__/.*|finished-step-\d+\.\w+)")
_CHECKPOINT = re.compile(r"(.*/)?(finished-)?step-\d+(\.safetensors|\.pt|-[0-9a-f]{8}/.*)")
# The host of a job that keeps its checkpoints in `state` need not train, and that of a split model has only its part.
_CHECKPOINT_THAT_HOST_MAY_LACK = re.compile(r"state/.*|(.*/)?step-\d+-[0-9a-f]{8}/.*")
# The folders of node/disk/panel_cache.c and nn/src/readers/loader/image_cache.c, whose files may go at any time.
_COPIES_OF_INPUTS = {
    "panels": ("parts of matrices", re.compile(r"[0-9a-f]{16}(-[0-9a-f]+){4}|partial|usage")),
    "images": ("decoded images", re.compile(r"[0-9a-f]{32}\.pixels|\.gradwire-\d+-\d+\.tmp")),
}


def note_undelivered(job: Path, names: Iterable[str] | None) -> None:
    """Lets a kind of job say exactly which files of its directory must be kept. None withdraws the list."""
    path = job.with_name(_UNDELIVERED)
    path.unlink(missing_ok=True)
    if names is not None:
        with contextlib.suppress(OSError):  # On a full disk, more is then kept.
            write_private(path, json.dumps(sorted(names)))


def note_disposable(slot: Path) -> None:
    """The slot will hold nothing that a later command needs. A pool may have thousands of such runs."""
    (slot / _DISPOSABLE).touch()


def _statuses(directory: Path) -> dict[str, os.stat_result]:
    """Returns everything below the directory, without following links."""
    statuses = {}
    for parent, directories, files in os.walk(directory):
        for path in (os.path.join(parent, name) for name in directories + files):
            with contextlib.suppress(OSError):
                statuses[path] = os.lstat(path)
    return statuses


def _remove(path: str, kept: Collection[str]) -> None:
    if path in kept:
        return
    if os.path.islink(path) or not os.path.isdir(path):
        os.unlink(path)
        return
    if not os.access(path, os.R_OK | os.W_OK | os.X_OK):  # Archives may hold read-only directories.
        os.chmod(path, stat.S_IRWXU)
    for name in sorted(os.listdir(path), key=lambda name: name != "job"):  # The records outlast what they describe.
        _remove(os.path.join(path, name), kept)
    if not os.listdir(path):
        os.rmdir(path)


class _UnusedSlot:
    def __init__(self, directory: Path, is_named: bool) -> None:
        """A slot `is_named` by a command that waits for its next run, and still writes its output there."""
        self.directory, self._is_named = directory, is_named
        self.run = directory.parent.name
        self._statuses = _statuses(directory)
        self._records = {str(path) for path in directory.iterdir() if path.name != "job"}
        self.used_ns = max(os.lstat(path).st_mtime_ns for path in self._records)
        try:
            self._phase = read_phase(directory)
        except InputError:
            self._phase = JoinerPhase.HOLDING
        self.undelivered = self._find_undelivered()
        self.is_unfinished = not _records.has_finished(self.run) and (directory / "job").exists()
        names = (path.removeprefix(f"{directory}/job/") for path in self._statuses)
        self.checkpoints = list(filter(_CHECKPOINT.fullmatch, names)) if self.is_unfinished else []

    def _find_undelivered(self) -> set[str]:
        # A command that was killed while its members saved has not recorded their success.
        has_reached_end = self._phase in (JoinerPhase.HOLDING, JoinerPhase.DELIVERED) or member_roles(self.directory)
        if not has_reached_end:
            return set()
        job = f"{self.directory}/job/"
        files = [path for path, status in self._statuses.items() if stat.S_ISREG(status.st_mode)]
        names = {path.removeprefix(job) for path in files if path.startswith(job)}
        try:
            names &= set(json.loads((self.directory / _UNDELIVERED).read_text()))
        except (OSError, ValueError, TypeError):
            names = {name for name in names if not _NO_RESULT.fullmatch(name)}
        return {job + name for name in names}

    def _kept(self, removes_results: bool) -> set[str]:
        if removes_results or not self.undelivered:
            return self._records if self._is_named else set()
        if self._phase is JoinerPhase.HOLDING:  # The same `join` can still deliver it.
            return set(self._statuses)
        return self._records | self.undelivered

    def size_of(self, paths: Iterable[str]) -> int:
        statuses = (self._statuses[path] for path in paths)
        return sum(status.st_size for status in statuses if stat.S_ISREG(status.st_mode))

    def removable_bytes(self, removes_results: bool = False) -> int:
        return self.size_of(self._statuses.keys() - self._kept(removes_results))

    def remove(self, removes_results: bool = False) -> None:
        _remove(str(self.directory), self._kept(removes_results))
        _remove_bare_run(self.directory.parent)


def _remove_bare_run(directory: Path) -> None:
    if set(os.listdir(directory)) <= {"finished"}:
        _remove(str(directory), ())


def _run_directories() -> list[Path]:
    return sorted(path for path in cache_directory().glob("runs/*") if path.is_dir() and not path.is_symlink())


def _slot_directories() -> list[Path]:
    """GRADWIRE_CACHE may name a directory that also has the user's own `runs`, so only what `join` makes counts."""
    slots = (lock.parent for run in _run_directories() for lock in sorted(run.glob("*/lock")))
    return [slot for slot in slots if slot.name.isdecimal() and not slot.is_symlink()]


def _why_untouchable(slot: Path) -> str:
    try:
        slot_format(slot)
    except (InputError, OSError) as error:
        return str(error)
    return f"{slot}: a running command uses it" if is_locked(slot / "lock") else ""


def _unused_slots() -> list[_UnusedSlot]:
    unused = [slot for slot in _slot_directories() if not _why_untouchable(slot)]
    named = {command["directory"] for command in _control.running().values()} if unused else set()
    return [_UnusedSlot(slot, os.path.realpath(slot) in named) for slot in unused]


def _latest_run(slots: Iterable[_UnusedSlot]) -> str | None:
    latest = max(slots, key=lambda slot: slot.used_ns, default=None)
    return latest.run if latest else None


# ---------- join --stay ----------


def evictable_slots() -> list[Evictable]:
    """The latest unfinished run is spared, and so is the latest with a checkpoint, which may be its only one."""
    slots = _unused_slots()
    unfinished = [slot for slot in slots if slot.is_unfinished]
    spared_runs = {_latest_run(unfinished), _latest_run(slot for slot in unfinished if slot.checkpoints)}
    return [
        Evictable(slot.used_ns, size, "old run", None if slot.run in spared_runs else slot.remove)
        for slot in slots
        if (size := slot.removable_bytes())
    ]


def trim_cache() -> None:
    """Is called between runs. It also frees as much of the disk as the largest run has left, for the next one."""
    try:
        with exclusively():
            for unused in _unused_slots():
                if (unused.directory / _DISPOSABLE).exists():
                    unused.remove()
            slots = evictable_slots()
            evict(cached_files() + slots, wanted_free_bytes=max((slot.size for slot in slots), default=0))
    except OSError as error:
        log(f"warning: cannot remove old runs from the cache: {error}")


# ---------- gradwire clean ----------


class _Finding(NamedTuple):
    text: str
    size: int | None
    removals: list[Callable[[], None]]  # Without any, it stays.


def _slot_findings(removes_results: bool) -> Iterator[_Finding]:
    slots = _unused_slots()
    for directory in sorted(set(_slot_directories()) - {slot.directory for slot in slots}):
        yield _Finding(_why_untouchable(directory) or f"{directory}: a command has just used it", None, [])
    latest_run = _latest_run(slot for slot in slots if slot.checkpoints)  # Its host may have been killed without one.
    for slot in slots:
        may_have_only_checkpoint = any(
            slot.run == latest_run or _CHECKPOINT_THAT_HOST_MAY_LACK.fullmatch(name) for name in slot.checkpoints
        )
        text = "a finished run" if _records.has_finished(slot.run) else "an unfinished run, with its checkpoints"
        if slot.undelivered and removes_results:
            text = "a run with an undelivered result"
        elif slot.undelivered:
            text = "the rest of that run"
            result = f"an undelivered result of {counted(len(slot.undelivered), 'file')}; --results removes it"
            yield _Finding(f"{slot.directory / 'job'}: {result}", slot.size_of(slot.undelivered), [])
        size = slot.removable_bytes(removes_results)
        if size and may_have_only_checkpoint and not removes_results:
            text = "an unfinished run, with what may be its only checkpoint; --results removes it"
            yield _Finding(f"{slot.directory}: {text}", size, [])
        elif size:
            yield _Finding(f"{slot.directory}: {text}", size, [functools.partial(slot.remove, removes_results)])


def _input_findings() -> Iterator[_Finding]:
    for folder, (text, pattern) in _COPIES_OF_INPUTS.items():
        directory = cache_directory() / folder
        sizes = {}
        for path in directory.glob("*"):
            if pattern.fullmatch(path.name):
                with contextlib.suppress(FileNotFoundError):  # A running node has removed it.
                    sizes[path] = path.lstat().st_size
        if sizes:
            removals: list[Callable[[], None]] = [functools.partial(path.unlink, missing_ok=True) for path in sizes]
            yield _Finding(f"{directory}: {text}", sum(sizes.values()), removals)


def _other_findings() -> Iterator[_Finding]:
    files = cached_files()
    if used := [file.size for file in files if not file.remove]:
        yield _Finding(f"{counted(len(used), 'cached file')} of running commands", sum(used), [])
    if removals := [file.remove for file in files if file.remove]:
        yield _Finding(counted(len(removals), "cached file"), sum(file.size for file in files) - sum(used), removals)
    if bare := [run for run in _run_directories() if os.listdir(run) == ["finished"]]:
        removals = [functools.partial(_remove_bare_run, run) for run in bare]
        yield _Finding(f"{counted(len(bare), 'record')} of finished runs", None, removals)
    if sockets := _control.stale_sockets():
        yield _Finding(f"{counted(len(sockets), 'socket')} of killed commands", None, [path.unlink for path in sockets])
    for directory in _control.stale_directories():
        removal = functools.partial(_remove, str(directory), ())
        yield _Finding(f"{directory}: the output or status of a job with --hosts", None, [removal])


def _clean_findings(findings: Iterable[_Finding], is_dry_run: bool) -> int:
    verb = "would remove" if is_dry_run else "removed"
    code = removed_bytes = 0
    for text, size, removals in findings:
        try:
            for remove in [] if is_dry_run else removals:
                remove()
        except OSError as error:
            log(f"error: cannot remove {error.filename}: {error.strerror}")
            code = 1
            continue
        shown_size = "" if size is None else size_text(size)
        print(f"{verb if removals else 'kept':<{len(verb)}}  {shown_size:>10}  {plain(text)}")
        removed_bytes += size if size and removals else 0
    print(f"{verb} {size_text(removed_bytes)} from {plain(str(cache_directory()))}")
    return code


def clean(*, is_dry_run: bool, removes_results: bool) -> int:
    """Prints what it removes and what stays. Returns the exit code."""
    if not cache_directory().exists():
        return _clean_findings([], is_dry_run)
    with exclusively():
        return _clean_findings([*_slot_findings(removes_results), *_input_findings(), *_other_findings()], is_dry_run)
