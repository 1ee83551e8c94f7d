# SPDX-License-Identifier: MIT
"""Decides which of the files that a script has written on a joiner go to the host. It reads none of them.

DESIGN: nothing marks a file as a result, so *data* is recognized by when and where it was written. That can be wrong.
Small files therefore travel whatever they seem to be, and the host is told of everything that stays.
"""

import collections
import json
import os
import posixpath
import re
import urllib.parse
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from .._hosting.files._manifest import FILES_MAX, name_problem
from .._hosting.net._messages import MESSAGE_MAX
from .._terminal import counted, plain, size_text
from ._outputs import looks_like_weights

NOTE = "gradwire-not-sent.txt"
_ARCHIVE_SUFFIXES = (".tar", ".tgz", ".gz", ".bz2", ".xz", ".zst", ".zip", ".7z")
_DATA_DIRECTORY = re.compile(r"(?i)(^|[-_./])(data|datasets?|corpus|cache|downloads?)([-_.][^/]*)?/")
_RESULT_WORD = re.compile(
    r"(?i)(^|[-_./])(out|output|result|runs|exp|experiment|logs|checkpoint|ckpt|saved?|pred|prediction|submission"
    r"|generated|history|metric)s?[-_./\d]"
)
_SMALL_COUNT, _SMALL_BYTES = 200, 4 << 20  # This much data travels, since it delays nothing.
_ENTRY_BYTES = 100  # A manifest's entry takes at most this much besides its name.
_MANIFEST_BYTES = MESSAGE_MAX - 4096
_LINES_MAX = 20


class Written(NamedTuple):
    size: int
    changed_ns: int  # It was written here at this time.
    modified_ns: int  # A program that unpacks or downloads it may have set an earlier time.
    is_readable: bool = True


class Timeline(NamedTuple):
    set_up: Sequence[range]
    finished_ns: float  # The training ended then. It is infinite if that has not happened here.


class Division(NamedTuple):
    sent: dict[str, str]  # It maps each name on the host to the name here.
    data: list[str]
    withheld: list[str]  # These may be results, but cannot travel.


def _top_level(name: str) -> str:
    top, slash, _ = name.partition("/")
    return top + slash


def _grouped(names: Sequence[str], key: Callable[[str], object]) -> list[list[str]]:
    groups = collections.defaultdict(list)
    for name in names:
        groups[key(name)].append(name)
    return list(groups.values())


def _kinds(names: Sequence[str]) -> list[list[str]]:
    """Groups the files that have the same top-level directory, depth and suffix, as the samples of a data set do."""
    return _grouped(
        names, lambda name: (posixpath.dirname(_top_level(name)), name.count("/"), posixpath.splitext(name)[1])
    )


def _is_in_data_directory(name: str, *, is_numerous: bool) -> bool:
    """runs/full-data/ and data/predictions/ hold results. The name of one sample among many proves nothing."""
    described = f"{posixpath.dirname(name)}/" if is_numerous else name
    is_hidden = "/." in f"/{name}"
    return bool(_DATA_DIRECTORY.search(name)) and (is_hidden or not _RESULT_WORD.search(described))


def _is_from_set_up(file: Written, timeline: Timeline, start_ns: int) -> bool:
    """A script that starts again may rename or link what it has saved, which changes only `changed_ns`."""
    times_ns = [file.changed_ns]
    if start_ns <= file.modified_ns < file.changed_ns:
        times_ns.append(file.modified_ns)
    return all(any(time_ns in period for period in timeline.set_up) for time_ns in times_ns)


def _find_data(files: Mapping[str, Written], timeline: Timeline) -> set[str]:
    start_ns = min((period.start for period in timeline.set_up), default=0)
    early = {name for name, file in files.items() if _is_from_set_up(file, timeline, start_ns)}
    weights = {name for name in files.keys() - early if looks_like_weights(name)}
    model_directories = set(map(posixpath.dirname, weights)) - {""}
    numerous = {name for kind in _kinds(list(files)) if len(kind) > _SMALL_COUNT for name in kind}

    def is_data(name: str, file: Written) -> bool:
        is_in_data_directory = _is_in_data_directory(name, is_numerous=name in numerous)
        if name in weights:
            return is_in_data_directory and name in numerous
        if posixpath.dirname(name) in model_directories and not (is_in_data_directory or name in numerous):
            return False  # A tokenizer may be saved long before its model.
        looks_unpacked = file.changed_ns < timeline.finished_ns or name in numerous or name.endswith(_ARCHIVE_SUFFIXES)
        is_backdated = file.modified_ns < start_ns <= file.changed_ns
        return name in early or is_backdated or (is_in_data_directory and looks_unpacked)

    return {name for name, file in files.items() if is_data(name, file)}


def _smallest(groups: list[list[str]], size_of: Callable[[str], int], count: int, size: int) -> list[str]:
    """Takes whole groups, the smallest first, that have up to `count` files and `size` bytes together."""
    taken: list[str] = []
    for group in sorted(groups, key=lambda group: (len(group), sum(map(size_of, group)))):
        group_size = sum(map(size_of, group))
        if len(taken) + len(group) <= count and group_size <= size:
            taken += group
            size -= group_size
    return taken


def _name_on_host(name: str) -> str:
    if name.isprintable():
        return name
    return "".join(char if char.isprintable() else urllib.parse.quote(os.fsencode(char)) for char in name)


def _sendable(names: Sequence[str]) -> dict[str, str]:
    """Returns the valid names on the host. An escaped name must not collide with a different file or directory."""
    sendable: dict[str, str] = {}
    used_files, used_directories = {NOTE}, set[str]()
    for name in sorted(names, key=lambda name: not name.isprintable()):
        on_host = _name_on_host(name)
        parents = {on_host[: slash.start()] for slash in re.finditer("/", on_host)}
        is_free = on_host not in used_files and on_host not in used_directories and parents.isdisjoint(used_files)
        if is_free and not name_problem(on_host, allows_code=True):
            sendable[name] = on_host
            used_files.add(on_host)
            used_directories |= parents
    return sendable


def _families(names: Sequence[str]) -> list[list[str]]:
    """Splits off from a kind the few files whose names differ in more than their numbers, as model.pt among 1.pt."""
    families = []
    for kind in _kinds(names):
        patterns = _grouped(kind, lambda name: re.sub(r"[0-9a-f]*[0-9][0-9a-f]*", "0", posixpath.basename(name)))
        families += patterns if len(patterns) <= _SMALL_COUNT else [kind]
    return families


def divide(files: Mapping[str, Written], timeline: Timeline) -> Division:
    data = _find_data(files, timeline)
    small_data = _smallest(_families(sorted(data)), lambda name: files[name].size, _SMALL_COUNT, _SMALL_BYTES)
    results = sorted(files.keys() - data)
    on_host = _sendable([name for name in results + small_data if files[name].is_readable])

    def entry_bytes(name: str) -> int:
        return len(json.dumps(on_host[name])) + _ENTRY_BYTES

    # What is written after the training is never crowded out by what was written before.
    sent: list[str] = []
    final = [name for name in results if files[name].changed_ns >= timeline.finished_ns]
    intermediate = [name for name in results if files[name].changed_ns < timeline.finished_ns]
    for names in (final, intermediate, small_data):
        families = _families([name for name in names if name in on_host])
        free_bytes = _MANIFEST_BYTES - sum(map(entry_bytes, sent))
        sent += _smallest(families, entry_bytes, FILES_MAX - 1 - len(sent), free_bytes)  # The note takes one place.
    return Division(
        {on_host[name]: name for name in sent}, sorted(data.difference(sent)), sorted(set(results).difference(sent))
    )


def _summary(names: Sequence[str], files: Mapping[str, Written]) -> list[str]:
    sized = [(sum(files[name].size for name in group), group) for group in _grouped(names, _top_level)]
    sized.sort(reverse=True)
    lines = []
    for size, group in sized[:_LINES_MAX]:
        label = group[0] if len(group) == 1 else f"{counted(len(group), 'file')} in {_top_level(group[0])}"
        lines.append(f"  {size_text(size):>10}  {plain(label)}")
    if rest := sum(len(group) for _, group in sized[_LINES_MAX:]):
        lines.append(f"  and {counted(rest, 'more file')}")
    return lines


def note_text(division: Division, files: Mapping[str, Written], folder: str) -> str:
    """Says what stays. It is empty if nothing does."""
    lines = []
    if division.withheld:
        lines.append(
            f"These are hidden, unreadable, outside the script's folder, too long in name, or beyond {FILES_MAX} "
            f"files. Copy what you need from {plain(folder)}:"
        )
        lines += _summary(division.withheld, files)
    if division.data:
        lines.append(f"These seem to be the script's data. They stay in {plain(folder)} until the cache is cleaned:")
        lines += _summary(division.data, files)
    return "\n".join(lines)
