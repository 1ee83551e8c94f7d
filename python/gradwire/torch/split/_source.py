# SPDX-License-Identifier: MIT
"""Finds a model's files on some rank, or has one rank download them. Gives the others the config and tokenizer."""
import functools
import json
import os
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from ..._cache import cache_path
from ..._shares import settled_status
from ...errors import InputError
from .._common._hashing import checksum
from .._common._safetensors import Spec, Stored, file_pieces, read_header, write
from .._lm._files import COMPANIONS, CONFIG, INDEX, VOCABULARIES, WEIGHTS, Check, ModelFiles, read_object
from .._lm._packed import SAMPLED_BYTES, read_shard
from .._lm._scaled import with_scales_applied
from ._catalog import Catalog, digest_of, is_cached
from ._group import Group


class Source(NamedTuple):
    directory: Path  # on this rank; it may hold no weights
    catalog: Catalog
    fingerprint: str
    file_ids: list[list[int]]  # of its files on all ranks

    def holds(self, path: Path) -> bool:
        """Whether this is one of the model's files, under any name."""
        return _file_id(path) in self.file_ids


class _Copy(NamedTuple):
    """A model's files on this rank."""

    directory: Path
    tensors: dict[str, Stored]


def _file_id(path: Path) -> list[int] | None:
    """Without the device, whose number differs among the machines that mount a file system."""
    try:
        # stat alone fails on "a/new/..", which mkdir would create.
        status = settled_status(Path(os.path.realpath(path)))
    except OSError:
        return None
    return [status.st_ino, status.st_size, status.st_mtime_ns]


def _tensors(files: ModelFiles) -> dict[str, Stored]:
    tensors = {}
    for name, path in files.find_weights().items():
        if name != INDEX:
            tensors.update(read_shard(path))
    return tensors


def _open(files: ModelFiles, check: Check) -> _Copy:
    directory = files.find_config(check).parent
    files.find_companions()
    return _Copy(directory, _tensors(files))


def _open_local(name: str, is_path: bool, check: Check | None) -> _Copy:
    path = Path(name)
    if not check and path.is_file():
        return _Copy(path.parent, read_header(path))
    if path.is_dir():
        files = ModelFiles(name)
        return _open(files, check) if check else _Copy(path, _tensors(files))
    if is_path or not check:
        raise InputError(f"{name} is not a directory" if check else f"{name} does not exist")
    files = ModelFiles(name, downloads=False)
    if not any(map(files.find, VOCABULARIES)):
        raise InputError(f"{name} is not in the hub's cache with its tokenizer")
    return _open(files, check)


def _attempt(group: Group, open_copy: Callable[[], _Copy] | None) -> tuple[_Copy | None, list[str | None]]:
    """Also returns why each rank has no copy, or None for one that has."""
    copy, reason = None, ""
    try:
        copy = open_copy() if open_copy else None
    except (OSError, ValueError) as error:
        reason = str(error)
    return copy, group.gather(None if copy else reason)


def _find_copy(group: Group, name: str, check: Check | None) -> _Copy | None:
    """Raises unless some rank has one."""
    is_path = any(group.gather(not check or os.path.exists(name) or name.startswith(("/", "."))))
    open_local = functools.partial(_open_local, name, is_path, check)
    copy, reasons = _attempt(group, open_local)
    if None in reasons:
        return copy
    if check and not is_path:
        for rank in range(group.size):
            download = functools.partial(_open, ModelFiles(name), check)
            copy, latest = _attempt(group, download if rank == group.rank else None)
            reasons[rank] = latest[rank]
            if None in reasons:
                return _attempt(group, open_local)[0] or copy  # other ranks may share that cache
    distinct = {reason: f"rank {reasons.index(reason)}: {reason}" for reason in reasons}
    raise InputError(reasons[0] if len(distinct) == 1 else "; ".join(distinct.values()))


def _fingerprint(copy: _Copy, has_config: bool) -> str:
    crc = checksum(json.dumps(read_object(copy.directory / CONFIG), sort_keys=True) if has_config else "")
    for name, stored in sorted(copy.tensors.items()):
        start = file_pieces(stored.path, min(stored.spec.nbytes, SAMPLED_BYTES), stored.offset)
        crc = checksum([name, stored.spec, list(start)], crc)
    return f"model files: {len(copy.tensors)} tensors, hash {crc:08x}"


def _share_small_files(group: Group, copy: _Copy | None) -> Path:
    """From the rank that has the most. They are cached together, because transformers reads a directory."""
    own = {}
    for path in map(ModelFiles(str(copy.directory)).find, (CONFIG, *COMPANIONS)) if copy else ():
        if path:
            own[path.name] = Stored(Spec("U8", [path.stat().st_size]), path)
    offers = group.gather({name: [file.spec.nbytes, digest_of(file.pieces())] for name, file in own.items()})
    sender = max(range(group.size), key=lambda rank: len(offers[rank]))
    files = {name: offers[sender][name] for name in (CONFIG, *COMPANIONS) if name in offers[sender]}
    is_complete = copy and len(own) == len(files)
    directory = copy.directory if copy and is_complete else cache_path(f"{checksum(files):08x}")
    lacking = [name for name, (size, digest) in files.items()
               if not is_complete and not is_cached(Stored(Spec("U8", [size]), directory / name), digest)]
    failures = []
    for target, names in enumerate(group.gather(lacking)):
        for name in names:
            if group.rank == sender:
                group.send(own[name].pieces(), target)
            elif group.rank == target:
                failures += write(directory / name, group.receive(files[name][0], sender))
    with group.together():
        if failures:
            raise InputError(f"{failures[0]}; GRADWIRE_CACHE chooses a different directory")
    return directory


def find_source(group: Group, name: str, check: Check | None) -> Source:
    """Without `check`, `name` is the path of bare weights, which have no config and are not on a hub."""
    copy = _find_copy(group, name, check)
    fingerprint = _fingerprint(copy, check is not None) if copy else None
    group.check_same(fingerprint)
    paths = {stored.path for stored in copy.tensors.values()} if copy else set()
    if not os.path.isfile(name):  # without a copy too: the directory may hold the model in a form that was refused
        own_directory = copy.directory if copy else Path(name)
        paths.update(own_directory / file for file in (WEIGHTS, INDEX, *((CONFIG, *COMPANIONS) if check else ())))
    file_ids = [own for ids in group.gather(list(map(_file_id, paths))) for own in ids if own]
    directory = _share_small_files(group, copy) if check else Path(name)
    with group.together():
        if check:  # the config may have come from a peer
            check(read_object(directory / CONFIG))
        tensors = with_scales_applied(copy.tensors) if copy else {}
    return Source(directory, Catalog(group, tensors, caches=True),
                  next(filter(None, group.gather(fingerprint))), file_ids)
